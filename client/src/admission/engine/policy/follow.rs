//! Keeps the policy up to date. The ledger's events say what has changed, and one task then reads the changed parts, in
//! rounds.
//!
//! No change is missed, and none is undone:
//!
//! - An event comes after its change, and a read of the ledger has every change that was made before it. So a read after the event
//!   has the change or a later one.
//! - One task makes all reads, and each round begins after the last one has ended. So it reads nothing older than what it has.
//! - Changes that become known during a round are for the next one. So changes that come close together share a round.
//! - If events may have been missed, the next round reads everything. It begins after the gateway follows events again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use holdfast_proto::ledger::plan::Plan;
use holdfast_proto::ledger::rules::RULES_FLOOR;
use holdfast_proto::people::PERSON_EVENT;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::records::TenantRecords;
use super::{Freezes, ModelSettings, Policy, UnreadablePlan};
use crate::admission::engine::limits::{
    EVENTS_PAUSE, POLICY_CHECK, POLICY_RETRY_MAX, TENANTS_CHANGED_MAX, TENANTS_READ_AT_ONCE,
};
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::{CallError, Client, ErrorReason, v1};

/// First pause before the gateway tries again to read the policy.
const RETRY_MIN: Duration = Duration::from_millis(50);

/// What has changed in the ledger since the gateway read it.
#[derive(Debug, Default)]
struct Changes {
    /// Events may have been missed, so everything may have changed.
    everything: bool,
    plan: bool,
    tenants: BTreeSet<String>,
    /// The latest generation that an event has named.
    generation: u64,
}

impl Changes {
    fn is_none(&self) -> bool {
        !self.everything && !self.plan && self.tenants.is_empty()
    }

    /// Adds what an event tells. False: the event is about something else.
    fn add(&mut self, event: &v1::Event) -> bool {
        match (event.kind.as_str(), &event.tenant) {
            ("PLAN_PUBLISHED" | "ROLLED_BACK" | "RULES_RAISED", _) => self.plan = true,
            ("TENANT_SET", Some(tenant)) => {
                self.tenants.insert(tenant.clone());
            }
            // The gateway need not read these changes. It still notes their generations, so that they do not look like
            // missed changes.
            ("AMOUNT_SET" | "AMOUNT_REMOVED" | "TENANT_LABELS_SET", _) => {}
            _ => return false,
        }
        self.join(Changes { generation: event.generation.unwrap_or_default(), ..Changes::default() });
        true
    }

    fn join(&mut self, later: Changes) {
        self.everything |= later.everything;
        self.plan |= later.plan;
        self.tenants.extend(later.tenants);
        self.generation = self.generation.max(later.generation);
        if self.tenants.len() > TENANTS_CHANGED_MAX {
            self.everything = true;
            self.tenants.clear();
        }
    }
}

/// Detects changes that the gateway missed because no event reported them. Every change of the plan or of a record makes a
/// generation.
#[derive(Debug, Default)]
struct Generations {
    /// Every change up to this generation was read, or was reported by an event.
    complete_up_to: u64,
    /// The ledger's generation at the last check. By now, events should have reported every change up to this generation.
    expected: u64,
}

impl Generations {
    /// Notes that `read_policy` has returned `generation` for these changes.
    fn note_read(&mut self, due: &Changes, generation: u64) {
        self.complete_up_to = if due.everything { generation } else { self.complete_up_to.max(generation) };
    }

    /// Whether the gateway must read everything. `generation`: the ledger's present one.
    fn check(&mut self, generation: u64) -> bool {
        // A ledger that was replaced, for example by an earlier copy of its data, may have a smaller generation.
        let is_missing = self.complete_up_to < self.expected || generation < self.complete_up_to;
        self.expected = generation;
        is_missing
    }

    /// Expects no events for the latest generations of the last check.
    fn skip_quiet(&mut self, quiet_generations: u64) {
        self.expected = self.expected.saturating_sub(quiet_generations);
    }
}

/// The ledger's answers about credentials, which its events make stale.
pub trait CredentialCache: Send + Sync {
    /// Asks the ledger again for every credential. While it does not answer, the last answer stays valid.
    fn doubt_all(&self);

    /// Forgets the answers about the credentials with these names, and about these people.
    fn forget(&self, names: &BTreeSet<&str>, users: &BTreeSet<&str>);

    /// Reads the record of a person, so that a freeze also holds in an outage. False: it has to be tried again.
    fn reload_person<'a>(&'a self, _user: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async { true })
    }
}

/// Keeps the policy up to date until the future is dropped. The gateway supports rules versions up to `supports`.
pub(crate) async fn follow(
    client: Client,
    supports: u32,
    model_settings: watch::Receiver<Arc<ModelSettings>>,
    credentials: Arc<dyn CredentialCache>,
    metrics: Arc<AdmissionMetrics>,
    latest: watch::Sender<Option<Arc<Policy>>>,
    freezes: Arc<Freezes>,
) {
    let changes = watch::Sender::new(Changes::default());
    tokio::select! {
        never = freezes.follow(&client, latest.subscribe(), &*credentials) => match never {},
        () = reload_changes(&client, supports, &model_settings, &metrics, &latest, &changes) => {}
        () = listen(&client, &*credentials, &freezes, &changes) => {}
        never = follow_model_settings(model_settings.clone(), &latest) => match never {},
    }
}

/// Puts the settings of each reload into the policy, also while the ledger does not answer.
async fn follow_model_settings(
    mut model_settings: watch::Receiver<Arc<ModelSettings>>,
    latest: &watch::Sender<Option<Arc<Policy>>>,
) -> ! {
    while model_settings.changed().await.is_ok() {
        let model_settings = Arc::clone(&model_settings.borrow());
        latest.send_modify(|policy| {
            *policy = policy.take().map(|policy| policy.with_model_settings(&model_settings))
        });
    }
    std::future::pending().await
}

/// Reads what has changed, one round after the other.
async fn reload_changes(
    client: &Client,
    supports: u32,
    model_settings: &watch::Receiver<Arc<ModelSettings>>,
    metrics: &AdmissionMetrics,
    latest: &watch::Sender<Option<Arc<Policy>>>,
    changes: &watch::Sender<Changes>,
) {
    let mut change_receiver = changes.subscribe();
    // The first round reads everything. It waits until the gateway follows events, or a second round would have to do the same.
    // But a gateway also starts if it cannot follow them.
    let _ = timeout(EVENTS_PAUSE, change_receiver.changed()).await;
    let mut due = Changes { everything: true, ..Changes::default() };
    let mut generations = Generations::default();
    let mut check_at = Instant::now() + POLICY_CHECK;
    let mut pause = RETRY_MIN;
    loop {
        change_receiver.mark_unchanged();
        due.join(take_changes(changes));
        if !due.is_none() {
            let previous = latest.borrow().clone();
            match read_policy(client, supports, previous.as_deref(), &due).await {
                Ok((policy, generation)) => {
                    let policy = Arc::new(policy).with_model_settings(&model_settings.borrow());
                    publish(policy, previous.as_deref(), metrics, latest);
                    generations.note_read(&due, generation);
                    due = Changes::default();
                    pause = RETRY_MIN;
                }
                Err(error) => {
                    tracing::warn!(%error, "the gateway could not read the plan and the tenants' records and tries again");
                    // The pause ends on a new plan, or when the event stream resumes. Changed tenants do not end it, since there
                    // may be many.
                    let _ = timeout(
                        pause,
                        change_receiver.wait_for(|changes| changes.plan || changes.everything),
                    )
                    .await;
                    pause = (pause * 2).min(POLICY_RETRY_MAX);
                    continue;
                }
            }
        } else {
            generations.note_read(&due, due.generation);
        }
        tokio::select! {
            _ = change_receiver.changed() => {}
            () = sleep_until(check_at) => {
                check_at = Instant::now() + POLICY_CHECK;
                detect_missed_changes(client, supports, latest, &mut generations, &mut due).await;
            }
        }
    }
}

/// Compares the generation and the rules version with those of the ledger, and notes in `due` what must be read again.
async fn detect_missed_changes(
    client: &Client,
    supports: u32,
    latest: &watch::Sender<Option<Arc<Policy>>>,
    generations: &mut Generations,
    due: &mut Changes,
) {
    // Events may be missing: a member of an earlier release keeps its streams when it is cut off, and too many gateways
    // may have subscribed.
    let (plans, _) = tokio::join!(client.plans(), client.status(true));
    if let Ok(plans) = plans {
        due.everything = generations.check(plans.generation);
        generations.skip_quiet(plans.quiet_generations);
    }
    let cached_version = latest.borrow().as_ref().map(|policy| policy.rules_version);
    if let Some(cached_version) = cached_version.filter(|version| *version < supports) {
        due.plan |= read_rules_version(client).await.is_ok_and(|active| active > cached_version);
    }
}

fn take_changes(changes: &watch::Sender<Changes>) -> Changes {
    let mut taken = Changes::default();
    changes.send_if_modified(|changes| {
        taken = std::mem::take(changes);
        false
    });
    taken
}

/// The policy after these changes, and the generation up to which it has every change.
async fn read_policy(
    client: &Client,
    supports: u32,
    previous: Option<&Policy>,
    due: &Changes,
) -> Result<(Policy, u64), String> {
    let Some(previous) = previous.filter(|_| !due.everything) else {
        // The client learns the ledger's time from the status, so the ids of the first requests have it too.
        let (records, _) = tokio::join!(read_all_records(client), client.status(true));
        let (records, generation) = records?;
        // After the records, so that the plan has every change up to their generation.
        return Ok((read_plan(client, supports, previous, records).await?, generation));
    };
    let mut policy = previous.clone();
    if due.plan {
        policy = read_plan(client, supports, Some(previous), policy.records).await?;
    }
    let tenants: Vec<&String> = due.tenants.iter().collect();
    for batch in tenants.chunks(TENANTS_READ_AT_ONCE) {
        let reads: Vec<_> = batch.iter().map(|tenant| read_active_record(client, tenant)).collect();
        for entry in try_join_all(reads).await? {
            policy.records.set(&entry);
        }
    }
    Ok((policy, due.generation))
}

/// All records that commands have set, and the generation up to which they have every change.
async fn read_all_records(client: &Client) -> Result<(TenantRecords, u64), String> {
    let mut records = TenantRecords::default();
    let mut page = client.tenants_page("").await.map_err(|error| error.to_string())?;
    let generation = page.generation;
    loop {
        for entry in &page.tenants {
            records.set(entry);
        }
        if page.next.is_empty() {
            return Ok((records, generation));
        }
        let after = page.next;
        page = client.tenants_page(&after).await.map_err(|error| error.to_string())?;
    }
}

/// The record that a command has set for a tenant. The entry has no record if none was set, or if it was removed.
async fn read_active_record(client: &Client, tenant: &str) -> Result<v1::TenantEntry, String> {
    // 0 means the active generation. With a generation in the request, the answer never has a record that comes from
    // the plan.
    let entry = match client.tenant(tenant, Some(0)).await {
        Ok(answer) => answer.tenant,
        Err(error) if error.reason() == Some(ErrorReason::NotFound) => None,
        Err(error) => return Err(error.to_string()),
    };
    Ok(entry.unwrap_or_else(|| v1::TenantEntry { tenant: tenant.to_owned(), record: None }))
}

/// Reads the active plan. If this gateway cannot read it, keeps the plan that it has; if it has none, takes the newest
/// earlier plan that it can read. The ledger always decides by the active plan.
async fn read_plan(
    client: &Client,
    supports: u32,
    previous: Option<&Policy>,
    records: TenantRecords,
) -> Result<Policy, String> {
    let published = client.plan(None).await.map_err(|error| error.to_string())?;
    // Read this after the plan, since a new cluster gets its rules version only with its first command.
    let rules_version = read_rules_version(client).await?;
    let make_policy =
        |generation: u64, plan: Arc<Plan>, unreadable: Option<UnreadablePlan>, records: TenantRecords| {
            Policy { generation, unreadable, records, ..Policy::for_plan(plan, rules_version) }
        };
    let generation = published.head.as_ref().map_or(0, |head| head.generation);
    let problem = match parse(published.document, supports).await {
        Ok(plan) => return Ok(make_policy(generation, plan, None, records)),
        Err(problem) => problem,
    };

    // The active plan is unreadable. Keep the previous plan, or else look for an earlier one.
    let unreadable = Some(UnreadablePlan { generation, problem: problem.clone() });
    if let Some(previous) = previous {
        return Ok(Policy { unreadable, records, rules_version, ..previous.clone() });
    }
    let stored = client.plans().await.map_err(|error| error.to_string())?;
    for earlier in stored.plans.iter().filter(|plan| plan.generation < generation) {
        let document =
            client.plan(Some(earlier.generation)).await.map_err(|error| error.to_string())?.document;
        if let Ok(plan) = parse(document, supports).await {
            return Ok(make_policy(earlier.generation, plan, unreadable, records));
        }
    }
    Err(format!("this gateway can read none of the plans that the ledger keeps; the active plan: {problem}"))
}

/// The active rules version. Fails until a leader has raised it to the floor.
async fn read_rules_version(client: &Client) -> Result<u32, String> {
    match client.rules_in_force().await.map_err(|error| error.to_string())? {
        // 0: this member has applied no command yet.
        active @ 1..RULES_FLOOR => Err(format!(
            "the cluster follows rules version {active}, and this program needs {RULES_FLOOR}. Upgrade the nodes first"
        )),
        active => Ok(active),
    }
}

/// Parses a published plan on a blocking thread. A large plan takes too long for a thread that serves requests.
pub async fn parse_plan(document: String) -> Result<Arc<Plan>, String> {
    tokio::task::spawn_blocking(move || Plan::parse(&document).map(Arc::new))
        .await
        .map_err(|error| error.to_string())?
        .map_err(|problems| problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
}

/// Reads a plan. Fails if it needs a later rules version than `supports`.
async fn parse(document: String, supports: u32) -> Result<Arc<Plan>, String> {
    let plan = parse_plan(document).await?;
    match &plan.needs.0 {
        Some(need) if need.rules_version > supports => Err(need.to_string()),
        _ => Ok(plan),
    }
}

/// Hands the policy to the requests, and logs a new plan.
fn publish(
    policy: Arc<Policy>,
    before: Option<&Policy>,
    metrics: &AdmissionMetrics,
    latest: &watch::Sender<Option<Arc<Policy>>>,
) {
    metrics.plan_unreadable.set(policy.unreadable.is_some().into());
    match &policy.unreadable {
        Some(unreadable) => {
            if before.and_then(|before| before.unreadable.as_ref()) != Some(unreadable) {
                let UnreadablePlan { generation, problem } = unreadable;
                tracing::warn!(
                    generation, %problem,
                    "this gateway cannot read the active plan and uses an earlier one; start it with the program that the \
                     nodes run"
                );
            }
        }
        None => {
            if before.is_none_or(|before| before.generation != policy.generation) {
                tracing::info!(generation = policy.generation, "the gateway has read the active plan");
            }
        }
    }
    let generation = i64::try_from(policy.generation).unwrap_or(i64::MAX);
    latest.send_replace(Some(policy));
    metrics.plan_generation.set(generation);
}

/// Follows the events, and notes those that change the plan, tenants or credentials.
async fn listen(
    client: &Client,
    credentials: &dyn CredentialCache,
    freezes: &Freezes,
    changes: &watch::Sender<Changes>,
) {
    loop {
        let Err(error) = forward_events(client, credentials, freezes, changes).await;
        tracing::debug!(%error, "the gateway could not follow the events of the ledger and tries again");
        sleep(EVENTS_PAUSE).await;
    }
}

async fn forward_events(
    client: &Client,
    credentials: &dyn CredentialCache,
    freezes: &Freezes,
    changes: &watch::Sender<Changes>,
) -> Result<!, CallError> {
    let mut events = client.new_events(None).await?;
    // Changes before this point may have been missed. Known credentials stay valid while the ledger cannot be asked.
    credentials.doubt_all();
    freezes.mark_all_outdated();
    changes.send_modify(|changes| changes.everything = true);
    loop {
        let batch = events.next().await?.unwrap_or_default();
        // `add` must see every event, so this uses `count` and not `any`.
        changes.send_if_modified(|changes| batch.iter().filter(|event| changes.add(event)).count() > 0);
        let is_change =
            |event: &&v1::Event| matches!(event.kind.as_str(), "CREDENTIAL_SET" | "CREDENTIAL_REMOVED");
        let changed: BTreeSet<&str> =
            batch.iter().filter(is_change).filter_map(|event| event.credential.as_deref()).collect();
        let person_events = batch.iter().filter(|event| event.kind.starts_with(PERSON_EVENT));
        let people: BTreeSet<&str> = person_events.filter_map(|event| event.user.as_deref()).collect();
        if !(changed.is_empty() && people.is_empty()) {
            credentials.forget(&changed, &people);
        }
        freezes.note_changes(&batch, &people);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_and_labels_of_tenants_make_the_gateway_read_nothing() {
        let mut changes = Changes::default();
        for (generation, kind) in (6..).zip(["AMOUNT_SET", "AMOUNT_REMOVED", "TENANT_LABELS_SET"]) {
            assert!(changes.add(&v1::Event {
                kind: kind.into(),
                generation: Some(generation),
                ..Default::default()
            }));
            assert!(changes.is_none() && changes.generation == generation);
        }
    }

    #[test]
    fn a_check_finds_what_no_event_has_told() {
        let everything = Changes { everything: true, ..Changes::default() };
        let mut generations = Generations::default();
        generations.note_read(&everything, 5);
        assert!(!generations.check(5));
        // The event of generation 6 may still be on its way at the first check.
        assert!(!generations.check(6) && generations.check(6));
        generations.note_read(&everything, 6);
        assert!(!generations.check(7));
        generations.note_read(&Changes::default(), 7);
        // A member that lags sends an old event.
        generations.note_read(&Changes::default(), 4);
        assert!(!generations.check(7));
        // Another ledger has replaced this one.
        assert!(generations.check(3));
        generations.note_read(&everything, 3);
        assert!(!generations.check(3) && !generations.check(4) && generations.check(4));
    }

    #[test]
    fn changes_are_collected_for_the_next_round() {
        let event = |kind: &str, tenant: &str, generation| v1::Event {
            kind: kind.to_owned(),
            tenant: Some(tenant.to_owned()).filter(|tenant| !tenant.is_empty()),
            generation: Some(generation),
            ..Default::default()
        };
        let changes = watch::Sender::new(Changes::default());
        let tell = |event| changes.send_if_modified(|changes| changes.add(&event));
        assert!(!tell(event("WEBHOOK_SET", "acme", 9)) && take_changes(&changes).is_none());
        assert!(tell(event("TENANT_SET", "acme", 4)) && tell(event("TENANT_SET", "beta", 5)));
        assert!(tell(event("TENANT_SET", "acme", 6)));
        let mut due = take_changes(&changes);
        assert_eq!((due.tenants.len(), due.generation, due.plan), (2, 6, false));
        assert!(take_changes(&changes).is_none());
        assert!(tell(event("ROLLED_BACK", "", 7)));
        due.join(take_changes(&changes));
        assert_eq!((due.tenants.len(), due.generation, due.plan), (2, 7, true));
        for number in 0..TENANTS_CHANGED_MAX {
            due.add(&event("TENANT_SET", &format!("t{number}"), 8));
        }
        assert!(due.everything && due.tenants.len() < TENANTS_CHANGED_MAX);
    }
}
