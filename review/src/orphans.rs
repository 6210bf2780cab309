//! Finds *orphans*: records, amounts, labels, keys and freezes that name something which a plan lacks. The ledger keeps them,
//! but they no longer do what they were made for.

use std::collections::BTreeMap;

use holdfast_client::{CallError, Client, v1};
use holdfast_proto::convert::labels::subject_flags;
use holdfast_proto::ledger::ids::RouteName;
use holdfast_proto::ledger::plan::{LabelSource, Plan};

use super::{NAMED_MAX, format_count, format_first_names, if_there};

/// A name of a plan, with the kind of thing that uses it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Reference {
    Tier(String),
    Limit(String),
    RouteOfAmount(String),
    RouteOfFreeze(String),
    LabelOfAmount(String),
    LabelOfTenant(String),
    LabelOfKey(String),
    ValueOfAmount(String, String),
    ValueOfTenant(String, String),
    ValueOfKey(String, String),
}

impl Reference {
    fn is_in(&self, plan: &Plan) -> bool {
        match self {
            Reference::Tier(name) => plan.tiers.keys().any(|tier| tier.as_str() == name),
            Reference::Limit(name) => plan.limits.iter().any(|limit| limit.id.as_str() == name),
            Reference::RouteOfAmount(name) | Reference::RouteOfFreeze(name) => {
                plan.routes.iter().any(|route| route.name.as_str() == name)
            }
            Reference::LabelOfAmount(name) => plan.source_of(name).is_some(),
            Reference::LabelOfTenant(name) => plan.source_of(name) == Some(LabelSource::Tenant),
            Reference::LabelOfKey(name) => plan.source_of(name) == Some(LabelSource::Credential),
            Reference::ValueOfAmount(name, value)
            | Reference::ValueOfTenant(name, value)
            | Reference::ValueOfKey(name, value) => plan
                .labels
                .get(name)
                .is_none_or(|label| label.values.is_empty() || label.values.contains(value)),
        }
    }

    fn describe(&self, plan: &Plan, users: &[String]) -> String {
        const AMOUNTS: &str =
            "They have no effect. If it has a new name, set them again with `holdfast limit set`";
        let instead = plan
            .default_tier
            .as_ref()
            .map_or("the limits' own amounts".to_owned(), |tier| format!("the tier {tier}"));
        let (name, kind, effect): (String, &str, &str) = match self {
            Reference::Tier(name) => (
                format!("the tier {name}"),
                "tenant",
                &format!("They get {instead} instead. Move each with `holdfast tenant set NAME --tier TIER`"),
            ),
            Reference::Limit(name) => (format!("the limit {name}"), "override", AMOUNTS),
            Reference::RouteOfAmount(name) => (format!("the route {name}"), "override", AMOUNTS),
            Reference::LabelOfAmount(name) => (format!("the label {name}"), "override", AMOUNTS),
            Reference::RouteOfFreeze(name) => (
                format!("the route {name}"),
                "freeze",
                "They stop nobody. Freeze the new route with `holdfast route freeze`",
            ),
            Reference::LabelOfTenant(name) => (
                format!("the label {name}"),
                "tenant",
                "They are in no such group. If it has a new name, set it with `holdfast tenant label`",
            ),
            Reference::LabelOfKey(name) => (
                format!("the label {name}"),
                "key",
                "Their requests lack it. Change their labels with `holdfast key rotate`",
            ),
            Reference::ValueOfAmount(name, value) => {
                (format!("the value {value} of the label {name}"), "override", AMOUNTS)
            }
            Reference::ValueOfTenant(name, value) => (
                format!("the value {value} of the label {name}"),
                "tenant",
                "The limits of that group no longer apply to them. Set a new value with `holdfast tenant label`",
            ),
            Reference::ValueOfKey(name, value) => (
                format!("the value {value} of the label {name}"),
                "key",
                "Their requests are refused. Allow the value, or change it with `holdfast key rotate`",
            ),
        };
        let names: Vec<&str> = users.iter().map(String::as_str).collect();
        format!(
            "lacks {name}, which is used by {}: {}. {effect}",
            format_count(users.len(), kind),
            format_first_names(&names)
        )
    }
}

/// Collects who uses the names that `plan` lacks.
struct Search<'a> {
    client: &'a Client,
    plan: &'a Plan,
    /// If set, only names that this earlier plan has count.
    earlier: Option<&'a Plan>,
    users: BTreeMap<Reference, Vec<String>>,
}

/// The orphans under the active plan. Each text continues a sentence that begins with "the plan".
///
/// # Errors
/// The ledger cannot be read.
pub async fn describe_orphans(client: &Client, plan: &Plan) -> Result<Vec<String>, CallError> {
    let mut search = Search { client, plan, earlier: None, users: BTreeMap::new() };
    search.read_records().await?;
    if_there(search.read_amounts().await)?;
    if_there(search.read_labels().await)?;
    let freezes = if_there(client.list_freezes(None).await)?.unwrap_or_default();
    for scope in
        freezes.into_iter().filter_map(|freeze| freeze.scope).filter(|scope| scope.route != RouteName::ALL)
    {
        search.note(Reference::RouteOfFreeze(scope.route), || scope.tenant);
    }
    Ok(search.describe())
}

/// The orphans that replacing `before` by `after` makes. It reads only the lists that can have some. `freezes.rs` warns of freezes.
pub(super) async fn describe_new_orphans(
    client: &Client,
    before: &Plan,
    after: &Plan,
) -> Result<Vec<String>, CallError> {
    let removes_tier = before.tiers.keys().any(|tier| !after.tiers.contains_key(tier));
    let removes_limit = before.limits.iter().any(|limit| after.limit(&limit.id).is_none());
    let removes_route = before.routes.iter().any(|route| after.route(&route.name).is_none());
    let changes_label = before.labels.iter().any(|(name, label)| after.labels.get(name) != Some(label));
    let mut search = Search { client, plan: after, earlier: Some(before), users: BTreeMap::new() };
    if removes_tier || removes_limit {
        search.read_records().await?;
    }
    if removes_limit || removes_route || changes_label {
        if_there(search.read_amounts().await)?;
    }
    if changes_label {
        if_there(search.read_labels().await)?;
    }
    Ok(search.describe())
}

impl Search<'_> {
    /// Returns whether the plan lacks the name.
    fn note(&mut self, reference: Reference, name_user: impl FnOnce() -> String) -> bool {
        let is_missing = !reference.is_in(self.plan);
        if is_missing && self.earlier.is_none_or(|earlier| reference.is_in(earlier)) {
            self.users.entry(reference).or_default().push(name_user());
        }
        is_missing
    }

    async fn read_records(&mut self) -> Result<(), CallError> {
        for v1::TenantEntry { tenant, record } in self.client.tenants().await?.tenants {
            let v1::TenantRecord { tier, overrides, users, .. } = record.unwrap_or_default();
            if let Some(tier) = tier {
                self.note(Reference::Tier(tier), || tenant.clone());
            }
            for amount in overrides {
                self.note(Reference::Limit(amount.limit), || format!("--tenant {tenant}"));
            }
            for user in users {
                for amount in user.overrides {
                    self.note(Reference::Limit(amount.limit), || {
                        format!("--tenant {tenant} --user {}", user.user)
                    });
                }
            }
        }
        Ok(())
    }

    async fn read_amounts(&mut self) -> Result<(), CallError> {
        for subject in self.client.list_matching_subjects(&v1::LimitSubject::default()).await? {
            let route = subject.route.clone().map(Reference::RouteOfAmount);
            let labels = subject.labels.iter().flat_map(|v1::Label { name, value }| {
                [
                    Reference::LabelOfAmount(name.clone()),
                    Reference::ValueOfAmount(name.clone(), value.clone()),
                ]
            });
            for reference in [Reference::Limit(subject.limit.clone())].into_iter().chain(route).chain(labels)
            {
                if self.note(reference, || subject_flags(&subject).trim().to_owned()) {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Reads the labels of tenants and of keys.
    async fn read_labels(&mut self) -> Result<(), CallError> {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = self.client.tenant_labels_page(None, &after).await?;
            for entry in page.tenants {
                for v1::Label { name, value } in entry.set {
                    if !self.note(Reference::LabelOfTenant(name.clone()), || entry.tenant.clone()) {
                        self.note(Reference::ValueOfTenant(name, value), || entry.tenant.clone());
                    }
                }
            }
            next = Some(page.next).filter(|next| !next.is_empty());
        }
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = self.client.credentials_page(&after).await?;
            for key in page.credentials {
                // Only its parent can change a child, so the warning names the parent.
                if self.client.has_expired(key.expires_at_ms) || key.parent.is_some() {
                    continue;
                }
                if let Some(name) = key.makes_keys {
                    self.note(Reference::LabelOfKey(name), || key.id.clone());
                }
                for v1::Label { name, value } in key.labels {
                    if !self.note(Reference::LabelOfKey(name.clone()), || key.id.clone()) {
                        self.note(Reference::ValueOfKey(name, value), || key.id.clone());
                    }
                }
            }
            next = Some(page.next).filter(|next| !next.is_empty());
        }
        Ok(())
    }

    fn describe(self) -> Vec<String> {
        let texts = self.users.iter().map(|(reference, users)| reference.describe(self.plan, users));
        let more = (self.users.len() > NAMED_MAX)
            .then(|| format!("lacks {} further names that are in use", self.users.len() - NAMED_MAX));
        texts.take(NAMED_MAX).chain(more).collect()
    }
}
