//! The gateway's copy of the active freezes. Normally the ledger checks freezes. The gateway checks them itself if a
//! request runs without the ledger, or with another model than the reserved one.
//!
//! A separate task reads the freezes. So a node that is busy with searches does not delay the reading of the plan.

use std::collections::{BTreeSet, HashMap};

use holdfast_proto::convert::labels::decode_labels;
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::UserId;
use holdfast_proto::ledger::plan::{LabelSource, Level, OnUnavailable};
use holdfast_proto::ledger::record::FreezeScope;
use parking_lot::{Mutex, RwLock};
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::{CredentialCache, LatestPolicy, ModelNames, Policy};
use crate::admission::engine::limits::{
    EVENTS_PAUSE, FREEZES_CHECK, TENANTS_CHANGED_MAX, TENANTS_READ_AT_ONCE,
};
use crate::{CallError, Client, Labels, Rejection, TenantId, Unit, v1};

/// A scope, and at most one label.
type Freeze = (FreezeScope, Labels);

/// The freezes of one tenant, by user.
type TenantFreezes = HashMap<Option<UserId>, Vec<Freeze>>;

/// What this gateway knows of the ledger's freezes.
pub(crate) struct Freezes {
    by_tenant: RwLock<HashMap<TenantId, TenantFreezes>>,
    outdated: Mutex<OutdatedEntries>,
    changed: Notify,
    count: Gauge,
}

/// What has to be read again.
#[derive(Default)]
struct OutdatedEntries {
    all_tenants: bool,
    tenants: BTreeSet<String>,
    people: BTreeSet<String>,
}

impl Freezes {
    pub(crate) fn new(count: Gauge) -> Freezes {
        Freezes { by_tenant: RwLock::default(), outdated: Mutex::default(), changed: Notify::new(), count }
    }

    /// Whether this caller is frozen specifically for a provider's model. A freeze that covers all models of the request
    /// does not count: the ledger checks it, and may have lifted it already.
    pub(crate) fn covers_model(&self, request: &Request, model: &str, policy: &Policy) -> bool {
        let by_tenant = self.by_tenant.read();
        let Some(freezes) = by_tenant.get(&request.tenant) else { return false };
        let names = policy.name_models(request, &[model], &[]).unwrap_or_default();
        let with_model = names.give_to(request.clone());
        let without_model = ModelNames::default().give_to(request.clone());
        list_callers_freezes(freezes, request)
            .any(|freeze| covers(freeze, &with_model, policy) && !covers(freeze, &without_model, policy))
    }

    /// The refusal of a request, if a freeze covers it.
    pub(crate) fn find_rejection(&self, request: &Request, policy: &Policy) -> Option<Rejection> {
        let by_tenant = self.by_tenant.read();
        let (scope, _) = list_callers_freezes(by_tenant.get(&request.tenant)?, request)
            .find(|freeze| covers(freeze, request, policy))?;
        Some(Rejection {
            generation: policy.generation(),
            limit: (&scope.route).into(),
            level: if scope.user.is_some() { Level::User } else { Level::Tenant },
            unit: Unit::Requests,
            reason: Reason::Frozen,
            reset_at_ms: None,
            retry_after_ms: None,
            may_degrade: false,
        })
    }

    /// Notes that events may have been missed.
    pub(super) fn mark_all_outdated(&self) {
        self.outdated.lock().all_tenants = true;
        self.changed.notify_one();
    }

    /// Notes the freezes in these events, and the people whose records have changed.
    pub(super) fn note_changes(&self, events: &[v1::Event], people: &BTreeSet<&str>) {
        let is_freeze = |event: &&v1::Event| {
            let kinds = ["FROZEN", "UNFROZEN", "BREACHED", "TENANT_CLOSED", "TENANT_REOPENED"];
            !event.shadow && kinds.contains(&event.kind.as_str())
        };
        let mut outdated = self.outdated.lock();
        outdated.tenants.extend(events.iter().filter(is_freeze).filter_map(|event| event.tenant.clone()));
        if outdated.tenants.len() > TENANTS_READ_AT_ONCE {
            outdated.all_tenants = true;
            outdated.tenants.clear();
        }
        if outdated.people.len() < TENANTS_CHANGED_MAX {
            outdated.people.extend(people.iter().map(ToString::to_string));
        }
        if outdated.all_tenants || !outdated.tenants.is_empty() || !outdated.people.is_empty() {
            self.changed.notify_one();
        }
    }

    /// Reloads outdated freezes in a loop. Pauses while the policy lets no request run without the ledger or with
    /// another model.
    pub(super) async fn follow(
        &self,
        client: &Client,
        mut policy: LatestPolicy,
        credentials: &dyn CredentialCache,
    ) -> ! {
        let mut check_at = Instant::now();
        loop {
            let uses_freezes = |policy: &Policy| needs_freezes(policy) || replaces_models(policy);
            drop(policy.wait_for(|policy| policy.as_deref().is_some_and(uses_freezes)).await);

            let mut due = std::mem::take(&mut *self.outdated.lock());
            if Instant::now() >= check_at {
                due.all_tenants = true;
                check_at = Instant::now() + FREEZES_CHECK;
            }

            // A person whose record cannot be read stays outdated for the next round.
            for user in std::mem::take(&mut due.people) {
                if !credentials.reload_person(&user).await {
                    self.outdated.lock().people.insert(user);
                    self.changed.notify_one();
                }
            }
            match self.reload(client, &due).await {
                Ok(()) => {}
                Err(CallError::Unavailable(_) | CallError::Unknown(_)) => self.mark_all_outdated(),
                Err(error) => tracing::debug!(%error, "the gateway may not read the freezes"),
            }
            // Changes that come close together share a round.
            sleep(EVENTS_PAUSE).await;
            let _ = timeout_at(check_at, self.changed.notified()).await;
        }
    }

    async fn reload(&self, client: &Client, due: &OutdatedEntries) -> Result<(), CallError> {
        if due.all_tenants {
            let all = read_freezes(client, None).await?;
            *self.by_tenant.write() = all;
        } else {
            for tenant in &due.tenants {
                let tenant_freezes = read_freezes(client, Some(tenant)).await?;
                let mut by_tenant = self.by_tenant.write();
                by_tenant.retain(|known, _| known.as_str() != tenant);
                by_tenant.extend(tenant_freezes);
            }
        }
        let count: usize = self.by_tenant.read().values().flat_map(HashMap::values).map(Vec::len).sum();
        self.count.set(count as i64);
        Ok(())
    }
}

/// The freezes of the whole tenant, and then those of the request's user.
fn list_callers_freezes<'a>(
    freezes: &'a TenantFreezes,
    request: &'a Request,
) -> impl Iterator<Item = &'a Freeze> {
    [&None, &request.user].into_iter().filter_map(|user| freezes.get(user)).flatten()
}

/// Whether a freeze of the request's caller covers the request.
fn covers((scope, frozen_labels): &Freeze, request: &Request, policy: &Policy) -> bool {
    // Only the ledger knows the labels of a tenant. If a freeze of this tenant names such a label, assume that the
    // tenant has it.
    let has_label = |label: (&str, &str)| {
        policy.plan().source_of(label.0) == Some(LabelSource::Tenant)
            || request.labels.all().iter().any(|sent_label| sent_label == label)
    };
    policy.route_for(request).is_some_and(|route| scope.only_route().is_none_or(|only| route.name == *only))
        && scope.model.as_ref().is_none_or(|frozen| request.model_names().any(|name| name == frozen))
        && (scope.region.is_none() || scope.region == request.region)
        && frozen_labels.iter().all(has_label)
}

fn needs_freezes(policy: &Policy) -> bool {
    policy.plan().routes.iter().any(|route| route.on_unavailable != OnUnavailable::Closed)
}

/// The freezes of one tenant, or of all.
async fn read_freezes(
    client: &Client,
    tenant: Option<&String>,
) -> Result<HashMap<TenantId, TenantFreezes>, CallError> {
    let mut by_tenant: HashMap<TenantId, TenantFreezes> = HashMap::new();
    for wire in
        client.list_freezes(tenant.map(String::as_str)).await?.into_iter().filter_map(|freeze| freeze.scope)
    {
        let scope = FreezeScope::try_from(&wire)?;
        let by_user = by_tenant.entry(scope.tenant.clone()).or_default();
        by_user.entry(scope.user.clone()).or_default().push((scope, decode_labels("labels", &wire.labels)?));
    }
    Ok(by_tenant)
}

/// Whether a request may run with a model that the ledger has not been asked about.
fn replaces_models(policy: &Policy) -> bool {
    let mut rewrites =
        policy.plan().routes.iter().flat_map(|route| [&route.degrade.light, &route.degrade.heavy]);
    policy.model_settings.has_aliases() || rewrites.any(|rewrite| !rewrite.models.is_empty())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The copy may still have a freeze of the caller that the ledger has lifted.
    #[test]
    fn a_freeze_of_the_caller_hides_no_freeze_of_a_model() {
        let plan = "schema: admissionBudget.v1\nroutes: [{ name: chat }]\nlimits: {}\n";
        let policy = Policy::from_plan_text(plan);
        let request = crate::Request::new("acme", "chat").check().unwrap();
        let of_caller = FreezeScope::of_route(request.tenant.clone(), None, "chat".parse().unwrap());
        let of_model = FreezeScope { model: Some("small".parse().unwrap()), ..of_caller.clone() };
        let scopes = vec![(of_caller, Labels::default()), (of_model, Labels::default())];
        let freezes = Freezes::new(Gauge::default());
        freezes.by_tenant.write().insert(request.tenant.clone(), [(None, scopes)].into());

        let covers = |model| freezes.covers_model(&request, model, &policy);
        assert_eq!([covers("small"), covers("large")], [true, false]);
    }
}
