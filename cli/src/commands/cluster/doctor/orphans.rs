//! The check of `holdfast doctor` for records, amounts, keys and freezes that name something which the plan lacks.

use holdfast_ledger::Plan;
use holdfast_review::{describe_orphans, if_there};

use super::Observations;
use super::findings::Findings;
use super::findings::Level::{Unchecked, Warning};
use crate::calls;
use crate::failure::Outcome;
use crate::settings::Settings;

const ADVICE: &str = "See docs/reference/ledger-rules.md#names-that-a-plan-removes.";

/// Needs no quorum.
pub async fn find_orphans(settings: &Settings) -> Outcome<Vec<String>> {
    let client = calls::client(settings)?.with_stale_reads();
    let failed = |error| calls::failure("doctor", error);
    let stored = if_there(client.plan(None).await).map_err(failed)?;
    let Some(plan) = stored.and_then(|stored| Plan::parse(&stored.document).ok()) else {
        return Ok(Vec::new());
    };
    Ok(if_there(describe_orphans(&client, &plan).await).map_err(failed)?.unwrap_or_default())
}

pub fn check(observed: &Observations, findings: &mut Findings) {
    match &observed.orphans {
        Ok(orphans) => {
            for text in orphans {
                findings.add(Warning, format!("The plan {text}."), ADVICE);
            }
        }
        Err(failure) => findings.add(Unchecked, &failure.problem, ADVICE),
    }
}
