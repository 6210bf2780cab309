//! The task that follows the book's events, delivers them while this node leads, and stores the cursors in the book.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use holdfast_ledger::Command;
use holdfast_ledger::command::AdvanceWebhook;
use holdfast_ledger::event::{Event, EventKind};
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::limits::EVENTS_KEPT_MS;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::delivery::{Delivery, delivery, standard_body};
use super::post::{DeliveryFailure, Poster};
use super::schedule::{DueEvent, Schedule};
use super::slack;
use crate::events::EventEar;
use crate::limits::{WEBHOOK_POLL, WEBHOOK_RECORD_PAUSE};
use crate::on_tokio::{TokioNode, to_raft_instant};

/// Counts and problems of deliveries, for metrics and for the list of webhooks.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    pub(crate) delivered: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) missed: AtomicU64,
    /// Book time of the oldest event that waits for a webhook, ms. 0 if none waits.
    pub(crate) waiting_since_ms: AtomicU64,
    problems: Mutex<BTreeMap<TenantId, (u32, String)>>,
    last_ms: Mutex<BTreeMap<TenantId, u64>>,
}

impl Deliveries {
    /// The number of a tenant's failed deliveries in a row, and the last problem. `None` if the last delivery succeeded or
    /// this node does not lead.
    pub(crate) fn problem(&self, tenant: &TenantId) -> Option<(u32, String)> {
        self.problems.lock().get(tenant).cloned()
    }

    /// The time of the last event that this node has delivered to a tenant's webhook since it leads.
    pub(crate) fn last_ms(&self, tenant: &TenantId) -> Option<u64> {
        self.last_ms.lock().get(tenant).copied()
    }

    fn update(&self, problems: BTreeMap<TenantId, (u32, String)>, waiting_since_ms: u64) {
        *self.problems.lock() = problems;
        self.waiting_since_ms.store(waiting_since_ms, Ordering::Relaxed);
    }
}

/// The member whose events are sent.
pub(crate) struct Origin {
    pub(crate) node: TokioNode,
    pub(crate) cluster_id: String,
    pub(crate) events: EventEar,
    pub(crate) deliveries: Arc<Deliveries>,
    /// How long the book has to store a cursor.
    pub(crate) propose_within: Duration,
}

/// The result of a background task.
enum TaskResult {
    Delivery(DueEvent, Result<(), DeliveryFailure>),
    /// The cursors that the book has stored. `None` if that failed.
    Recorded(Option<Vec<(TenantId, u64)>>),
}

pub(crate) struct Sender {
    cx: Arc<Origin>,
    poster: Poster,
    /// The progress of all webhooks. `None` if this node does not lead.
    schedule: Option<Schedule>,
    under_way: JoinSet<TaskResult>,
    /// Whether a task is storing cursors now.
    recording: bool,
    /// The last index of the log when this node began to lead.
    inherited_index: Option<u64>,
    /// The earliest time to store cursors again.
    record_after: Instant,
    began: Instant,
}

impl Sender {
    pub(crate) fn new(cx: Arc<Origin>, deadline: Duration) -> Sender {
        let now = Instant::now();
        Sender {
            cx,
            poster: Poster::new(deadline),
            schedule: None,
            under_way: JoinSet::new(),
            recording: false,
            inherited_index: None,
            record_after: now,
            began: now,
        }
    }

    /// Sends events until `stop` becomes true. Then ends deliveries under way, which the next leader repeats.
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        let mut news = self.cx.events.listen();
        loop {
            self.follow_leadership();
            self.read_new_events();
            self.send();
            self.store_cursors();
            self.publish_status();
            let pause = self.pause();
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                Some(ended) = self.under_way.join_next() => {
                    if let Ok(ended) = ended {
                        self.on_ended(ended);
                    }
                }
                changed = news.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// A hint about leadership is enough here. If two nodes believe that they lead, both deliver the same events. That is
    /// allowed, and all of these events are committed.
    fn follow_leadership(&mut self) {
        match (self.cx.node.seems_to_lead(), self.schedule.is_some()) {
            (true, false) => {
                if self.has_caught_up() {
                    self.begin();
                }
            }
            (false, _) => self.end_if_begun(),
            (true, true) => {}
        }
    }

    /// Whether the book has all entries that the log had when this node began to lead. Until then, its cursors may be old.
    fn has_caught_up(&mut self) -> bool {
        let status = self.cx.node.status();
        let last_index = status.last_index.unwrap_or(0);
        // Take the smaller index, because another leader may have truncated the log since `inherited_index` was noted.
        status.applied_index.unwrap_or(0) >= last_index.min(*self.inherited_index.get_or_insert(last_index))
    }

    fn begin(&mut self) {
        let schedule =
            self.cx.node.replica().read(|book| Schedule::begin(book.webhooks(), book.first_event()));
        self.schedule = Some(schedule);
    }

    fn end_if_begun(&mut self) {
        self.inherited_index = None;
        if self.schedule.take().is_none() {
            return;
        }
        self.under_way = JoinSet::new();
        self.recording = false;
        self.cx.deliveries.update(BTreeMap::new(), 0);
        self.cx.deliveries.last_ms.lock().clear();
    }

    /// Reads new events from the book.
    fn read_new_events(&mut self) {
        let Some(schedule) = &mut self.schedule else { return };
        let first_unread = schedule.last_event_number() + 1;
        let replica = self.cx.node.replica();
        let (first_kept, events): (u64, Vec<Arc<Event>>) =
            replica.read(|book| (book.first_event(), book.events_from(first_unread).cloned().collect()));
        if first_kept > first_unread {
            // The book has removed events since the last read, or a snapshot replaced the book. Begin again at the cursors,
            // which show the missed events.
            self.under_way = JoinSet::new();
            self.recording = false;
            return self.begin();
        }
        for event in events {
            if let EventKind::WebhookSet { tenant, .. } = &event.kind {
                let row = replica.read(|book| book.webhook(tenant).cloned());
                schedule.on_webhook(tenant, row.as_ref());
            }
            schedule.on_event(&event);
        }
        schedule.drop_excess_events(first_kept);
    }

    /// Starts the deliveries that are due.
    fn send(&mut self) {
        let now_ms = self.now_ms();
        let Some(schedule) = &mut self.schedule else { return };
        for due in schedule.take_due(now_ms) {
            match prepare(&self.cx, &due) {
                PreparedDelivery::Delivery(url, delivery) => {
                    let poster = self.poster.clone();
                    let post = async move {
                        let outcome = poster.post(&url, delivery).await;
                        TaskResult::Delivery(due, outcome)
                    };
                    self.under_way.spawn(post.boxed());
                }
                PreparedDelivery::TooOld => schedule.on_forgotten(&due),
                PreparedDelivery::WebhookRemoved => schedule.on_webhook(&due.tenant, None),
            }
        }
    }

    /// Stores the cursors of all webhooks in the book, with one log entry at a time.
    fn store_cursors(&mut self) {
        let Some(schedule) = &self.schedule else { return };
        if self.recording || Instant::now() < self.record_after {
            return;
        }
        let cursors = schedule.cursors_to_store();
        if cursors.is_empty() {
            return;
        }
        self.recording = true;
        self.record_after = Instant::now() + WEBHOOK_RECORD_PAUSE;
        let cx = Arc::clone(&self.cx);
        let record = async move {
            let advance = |(tenant, cursor): &(TenantId, u64)| {
                Command::AdvanceWebhook(AdvanceWebhook { tenant: tenant.clone(), cursor: *cursor })
            };
            for batch in cursors.chunks(holdfast_ledger::limits::COMMANDS_PER_ENTRY_MAX) {
                let commands: Vec<Command> = batch.iter().map(advance).collect();
                let deadline = to_raft_instant(Instant::now() + cx.propose_within);
                if let Err(error) = cx.node.propose(&commands, deadline).await {
                    tracing::debug!("cannot store the cursors of webhooks, will try again: {error}");
                    return TaskResult::Recorded(None);
                }
            }
            TaskResult::Recorded(Some(cursors))
        };
        self.under_way.spawn(record.boxed());
    }

    fn on_ended(&mut self, ended: TaskResult) {
        let now_ms = self.now_ms();
        let Some(schedule) = &mut self.schedule else { return };
        match ended {
            TaskResult::Delivery(due, Ok(())) => {
                self.cx.deliveries.delivered.fetch_add(1, Ordering::Relaxed);
                self.cx.deliveries.last_ms.lock().insert(due.tenant.clone(), due.event.at_ms);
                if let Some((first, last)) = due.missed {
                    self.cx.deliveries.missed.fetch_add(last - first + 1, Ordering::Relaxed);
                }
                schedule.on_delivered(&due, now_ms);
            }
            TaskResult::Delivery(DueEvent { tenant, event, .. }, Err(why)) => {
                self.cx.deliveries.failed.fetch_add(1, Ordering::Relaxed);
                tracing::info!(
                    tenant = tenant.as_str(),
                    event = event.sequence,
                    "cannot deliver an event to a webhook, will try again: {}",
                    why.problem
                );
                schedule.on_failed(&tenant, why, now_ms, rand::random());
            }
            TaskResult::Recorded(cursors) => {
                self.recording = false;
                schedule.on_recorded(&cursors.unwrap_or_default());
            }
        }
    }

    fn publish_status(&self) {
        let Some(schedule) = &self.schedule else { return };
        self.cx.deliveries.update(schedule.problems(), schedule.waiting_since_ms().unwrap_or(0));
    }

    fn pause(&self) -> Duration {
        let Some(schedule) = &self.schedule else { return WEBHOOK_POLL };
        let due_ms = schedule.next_due_ms().map_or(u64::MAX, |due_ms| due_ms.saturating_sub(self.now_ms()));
        WEBHOOK_POLL.min(Duration::from_millis(due_ms.max(1)))
    }
}

/// The request for a due event, or the reason why there is none.
enum PreparedDelivery {
    Delivery(String, Delivery),
    /// The event is older than the plan keeps events.
    TooOld,
    /// The webhook was removed.
    WebhookRemoved,
}

fn prepare(cx: &Origin, due: &DueEvent) -> PreparedDelivery {
    let DueEvent { tenant, event, missed } = due;
    let (row, plan, clock_ms) = cx.node.replica().read(|book| {
        let plan = book.plan().map(|published| Arc::clone(&published.plan));
        (book.webhook(tenant).cloned(), plan, book.clock_ms())
    });
    let Some(row) = row else { return PreparedDelivery::WebhookRemoved };
    let kept_ms = plan.as_ref().map_or(EVENTS_KEPT_MS, |plan| plan.events_kept_ms);
    if event.at_ms.saturating_add(kept_ms) <= clock_ms {
        return PreparedDelivery::TooOld;
    }
    let wording = cx.node.replica().wording();
    let body = if row.webhook.url.is_chat() {
        slack::body(row.webhook.url.format(), event, plan.as_deref(), &wording, missed.is_some())
    } else {
        standard_body(event, &wording, *missed)
    };
    let delivery = delivery(&cx.cluster_id, &row.webhook.secret, event.sequence, body, cx.node.now_ms());
    PreparedDelivery::Delivery(row.webhook.url.target().to_owned(), delivery)
}
