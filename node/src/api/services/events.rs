//! The stream of events. It begins at any event that the book still keeps, and goes on with new ones.
//!
//! Each stream is one state machine. The connection drives it when it reads events: a stream has no task, and a
//! caller that does not read only counts among the streams.

use std::sync::Arc;

use futures_util::stream::{Stream, unfold};
use holdfast_ceiling::Permit;
use holdfast_ledger::event::Event;
use holdfast_ledger::ids::TenantId;
use holdfast_proto::convert::events::{encode_event, encode_worded_event};
use holdfast_proto::convert::labels::decode_labels;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use tokio::sync::watch;
use tonic::{Request, Status};

use super::gateways::GatewayStreamGuard;
use crate::api::access::{self, Caller, Permissions};
use crate::api::{Context, failures, fields};
use crate::limits::{EVENT_STREAMS_MAX, EVENTS_PER_MESSAGE_MAX};

/// One caller's stream of events.
struct EventStream {
    cx: Arc<Context>,
    /// The number of the next event to look at; 0 until it is known.
    next: u64,
    /// Begins after the last event, not at the first one that the book keeps.
    new_only: bool,
    follow: bool,
    tenant: Option<TenantId>,
    /// `None`: access is open.
    caller: Option<Arc<Caller>>,
    news: watch::Receiver<u64>,
    stop: watch::Receiver<bool>,
    ended: bool,
    /// Counts it among the streams of this node.
    _permit: Permit,
    /// Set if the caller is a gateway.
    _gateway: Option<GatewayStreamGuard>,
}

/// A piece of the log of events.
struct EventBatch {
    events: Vec<Arc<Event>>,
    /// The number of the event after this piece.
    next: u64,
    /// Whether the book already has events after this piece.
    more: bool,
}

/// The events that a caller asked for.
///
/// # Errors
/// The request is malformed, the book no longer keeps the first event, there are too many streams, or this node gets no new
/// events to follow.
pub(super) fn watch_events(
    cx: &Arc<Context>,
    call: &Request<v1::WatchEventsRequest>,
) -> Result<impl Stream<Item = Result<v1::WatchEventsResponse, Status>> + Send + 'static, Failure> {
    let request = call.get_ref();
    let tenant: Option<TenantId> = fields::parse_optional_name("tenant", request.tenant.as_deref())?;
    if request.new_only && request.from != 0 {
        return Err(FieldError::new("from", "must be 0 if new_only is set").into());
    }
    if let Some(tenant) = &tenant {
        cx.read_with_permissions(|permissions, _| permissions.check_lead(Some(tenant)))?;
    }
    super::gateways::check_gateway_release(call)?;
    let caller_tenant = access::tenant();
    let permit = cx.shares.event_streams.take(caller_tenant.as_ref(), 1);
    let permit =
        permit.map_err(|full| Failure::from(full).with_metadata("event_streams_max", EVENT_STREAMS_MAX))?;
    // Subscribes before it reads the book, so that it misses no event.
    let watch = EventStream {
        news: cx.events.listen(),
        stop: cx.stop.clone(),
        cx: Arc::clone(cx),
        next: request.from,
        new_only: request.new_only,
        follow: request.follow,
        tenant,
        caller: access::caller(),
        ended: false,
        _permit: permit,
        // If a lead could pretend to be an old gateway, they could block an upgrade.
        _gateway: caller_tenant.is_none().then(|| cx.gateways.register_stream(call)).flatten(),
    };
    watch.check_kept()?;
    if watch.follow {
        cx.check_receives_entries()?;
    }
    Ok(unfold(watch, |mut watch| async move {
        let item = watch.step().await?;
        Some((item, watch))
    }))
}

impl EventStream {
    /// Fails if the book no longer keeps the next event.
    fn check_kept(&self) -> Result<(), Failure> {
        let (first, revision) = self.cx.replica().read(|book| (book.first_event(), book.revision()));
        if self.next == 0 || self.next >= first {
            return Ok(());
        }
        let message = format!("event {} was removed; the first one that is kept is {first}", self.next);
        let failure = Failure::new(ErrorReason::EventsGone, message).with_metadata("first_kept", first);
        Err(failure.at_revision(revision))
    }

    /// Waits for the next message of the stream. `None`: the stream has ended.
    async fn step(&mut self) -> Option<Result<v1::WatchEventsResponse, Status>> {
        while !self.ended {
            self.news.borrow_and_update();
            if let Err(failure) = self.check_kept() {
                // The caller reads so slowly that the book removed events before it got them.
                self.ended = true;
                return Some(Err(failure.to_status()));
            }
            let EventBatch { events, next, more } = self.read();
            let has_advanced = next != self.next;
            self.next = next;
            self.ended = !more && !self.follow;
            // The message is also sent if the filter has removed all its events, so that the caller learns the new
            // position.
            if has_advanced {
                let wording = self.cx.replica().wording();
                let events = events.iter().map(|event| encode_worded_event(event, &wording)).collect();
                return Some(Ok(v1::WatchEventsResponse { events, next }));
            }
            if self.ended {
                return None;
            }
            tokio::select! {
                changed = self.news.changed() => self.ended = changed.is_err(),
                failure = self.cx.wait_until_cut_off() => {
                    self.ended = true;
                    return Some(Err(failure.to_status()));
                }
                _ = self.stop.wait_for(|stop| *stop) => {
                    self.ended = true;
                    return Some(Err(failures::shutting_down().to_status()));
                }
            }
        }
        None
    }

    fn read(&self) -> EventBatch {
        self.cx.replica().read(|book| {
            let from = match self.next {
                0 if self.new_only => book.last_event() + 1,
                next => next.max(book.first_event()),
            };
            let piece: Vec<_> = book.events_from(from).take(EVENTS_PER_MESSAGE_MAX).cloned().collect();
            let next = from + piece.len() as u64;
            let permissions = Permissions::new(self.caller.as_deref(), book);
            let is_of_group = |event: &Event| {
                decode_labels("labels", &encode_event(event).labels)
                    .is_ok_and(|labels| permissions.leads_group(&labels))
            };
            // A lead gets only the events about their tenants and groups.
            let wanted = |event: &Arc<Event>| {
                let about = event.kind.addressee();
                let about = about.as_ref();
                self.tenant.as_ref().is_none_or(|tenant| about == Some(tenant))
                    && (permissions.sees_all()
                        || about.map_or_else(|| is_of_group(event), |tenant| permissions.leads(tenant)))
            };
            let more = next <= book.last_event();
            EventBatch { events: piece.into_iter().filter(wanted).collect(), next, more }
        })
    }
}
