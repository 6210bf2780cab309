//! The check of `holdfast doctor` for model names.
//!
//! Gateways count a model's requests under its listed name. So a freeze or an amount for another spelling has no effect
//! at gateways.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::plan::Plan;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_review::effects::find_counted_name;

use super::Observations;
use super::findings::Findings;
use super::findings::Level::{Unchecked, Warning};
use super::names::format_first_names;
use crate::calls;
use crate::commands::labels::if_there;
use crate::failure::Outcome;
use crate::settings::Settings;

const OF_SPELLINGS: &str =
    "Repeat each for the listed name. See docs/guides/prices.md#one-name-in-limits-and-reports.";

/// The freezes and amounts that use another spelling of a model than its listed name. Each entry is a text for people.
#[derive(Default)]
pub struct UnlistedModelSubjects {
    freezes: BTreeSet<String>,
    amounts: BTreeSet<String>,
}

/// Reads all freezes and amounts, and keeps those with an unlisted spelling. Needs no quorum.
pub async fn find_unlisted_model_subjects(settings: &Settings) -> Outcome<UnlistedModelSubjects> {
    read(&calls::client(settings)?.with_stale_reads()).await.map_err(|error| calls::failure("doctor", error))
}

async fn read(client: &Client) -> Result<UnlistedModelSubjects, CallError> {
    let document = if_there(client.plan(None).await)?.map(|answer| answer.document).unwrap_or_default();
    let Some(plan) = Plan::parse(&document).ok().filter(|plan| plan.prices.is_some()) else {
        return Ok(UnlistedModelSubjects::default());
    };
    // Use the newest rules version even if it is not active yet, so that an operator can act before `upgrade finish`.
    let policy = Policy::for_plan(Arc::new(plan), RULES_VERSION_MAX);
    let mut amounts = Vec::new();
    for limit in policy.plan().limits.iter().filter(|limit| limit.scope.model) {
        let filter = v1::LimitSubject { limit: limit.id.to_string(), ..Default::default() };
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = client.amounts_page(&filter, &after).await?;
            amounts.extend(page.amounts.into_iter().filter_map(|entry| entry.subject));
            next = Some(page.next).filter(|next| !next.is_empty());
        }
    }
    // Convert each freeze to a subject without a limit, so that one function checks both kinds.
    let as_subject = |freeze: v1::FreezeInForce| {
        let v1::FreezeScope { tenant, user, route, model, region, labels, .. } = freeze.scope?;
        Some(v1::LimitSubject {
            limit: String::new(),
            tenant: Some(tenant),
            user,
            route: Some(route),
            model,
            region,
            labels,
        })
    };
    let freezes: Vec<_> = client.list_freezes(None).await?.into_iter().filter_map(as_subject).collect();
    Ok(UnlistedModelSubjects {
        freezes: describe_unlisted(&policy, &freezes),
        amounts: describe_unlisted(&policy, &amounts),
    })
}

/// The subjects whose model is counted under another name, unless the same subject is there with that name too.
fn describe_unlisted(policy: &Policy, subjects: &[v1::LimitSubject]) -> BTreeSet<String> {
    let describe = |subject: &v1::LimitSubject| {
        let listed_name = find_counted_name(policy, subject)?;
        let is_covered =
            subjects.contains(&v1::LimitSubject { model: Some(listed_name.clone()), ..subject.clone() });
        let owner = subject.tenant.as_ref().unwrap_or(&subject.limit);
        (!is_covered).then(|| format!("{:?} of {owner:?} (listed as {listed_name:?})", subject.model()))
    };
    subjects.iter().filter_map(describe).collect()
}

pub fn check(observed: &Observations, findings: &mut Findings) {
    let UnlistedModelSubjects { freezes, amounts } = match &observed.spelt_subjects {
        Ok(subjects) => subjects,
        Err(failure) => return findings.add(Unchecked, &failure.problem, "See the check `quorum`."),
    };
    for (subjects, what, effect) in [
        (freezes, "freezes", "do not stop its other spellings"),
        (amounts, "amounts", "do not apply at gateways"),
    ] {
        if !subjects.is_empty() {
            let text = format!(
                "These {what} name only a spelling of a model, so they {effect}: {}.",
                format_first_names(subjects)
            );
            findings.add(Warning, text, OF_SPELLINGS);
        }
    }
}
