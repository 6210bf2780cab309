//! Keeps the last errors that callers have got, so that each can be found by its request id. Most have no row in the usage record.
//!
//! While a request is handled, its task notes the caller and the error. A request that succeeds takes no lock here.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use axum::http::{Method, StatusCode, Uri};
use axum::response::Response;
use holdfast_config::{Suspects, cut_secrets};
use holdfast_proto::ledger::ids::{TenantId, UserId};
use parking_lot::Mutex;

use super::REQUEST_ID;
use crate::limits::{RECENT_ERROR_TEXT_BYTES_MAX, RECENT_ERRORS_MAX};
use crate::unix_ms;

tokio::task_local! {
    static NOTES: RefCell<RequestNotes>;
}

/// What the handler of a request has noted.
#[derive(Default)]
pub(crate) struct RequestNotes {
    tenant: Option<TenantId>,
    user: Option<UserId>,
    cause: Option<Cause>,
    late: Option<LateError>,
}

/// An error that the gateway itself has written.
#[derive(Clone)]
pub(crate) struct Cause {
    pub(crate) code: &'static str,
    pub(crate) message: Option<String>,
}

/// An error that a caller has got.
#[derive(Clone)]
pub(crate) struct ErrorEntry {
    pub(crate) id: String,
    pub(crate) at_ms: u64,
    /// `None`: the caller is unknown, or belongs to the platform.
    pub(crate) tenant: Option<TenantId>,
    pub(crate) user: Option<UserId>,
    /// The method and the path.
    pub(crate) request: String,
    pub(crate) status: StatusCode,
    /// `None` for a provider's own error.
    pub(crate) cause: Option<Cause>,
}

/// Takes the error of a stream that begins, with status 200, before its outcome is known.
#[derive(Clone, Default)]
pub(crate) struct LateError(Arc<OnceLock<(Arc<RecentErrors>, ErrorEntry)>>);

/// The list of one gateway.
#[derive(Default)]
pub(crate) struct RecentErrors(Mutex<Shares>);

/// The entries of each tenant, oldest first.
#[derive(Default)]
struct Shares {
    by_tenant: BTreeMap<Option<TenantId>, VecDeque<ErrorEntry>>,
    by_size: BTreeSet<(usize, Option<TenantId>)>,
    count: usize,
}

impl RequestNotes {
    /// Runs the handler of a request, and returns its response with what it has noted.
    pub(crate) async fn collect(handler: impl Future<Output = Response>) -> (Response, RequestNotes) {
        let noting = async { (handler.await, NOTES.with(RefCell::take)) };
        NOTES.scope(RefCell::default(), noting).await
    }

    /// Does nothing outside a handler.
    fn write(change: impl FnOnce(&mut RequestNotes)) {
        _ = NOTES.try_with(|notes| change(&mut notes.borrow_mut()));
    }

    pub(crate) fn note_caller(tenant: Option<&TenantId>, user: Option<&UserId>) {
        RequestNotes::write(|notes| {
            notes.tenant = tenant.cloned();
            notes.user = user.cloned();
        });
    }

    pub(super) fn note_cause(cause: impl FnOnce() -> Cause) {
        RequestNotes::write(|notes| notes.cause = Some(cause()));
    }
}

impl Cause {
    pub(super) fn new(status: StatusCode, code: &'static str, message: &str) -> Cause {
        // The message about an invalid request may quote its body.
        let may_quote = matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY);
        Cause { code, message: (!may_quote).then(|| shorten(message)) }
    }
}

/// Secrets are removed before the last cut, because a part of a secret would not be recognized.
fn shorten(text: &str) -> String {
    let text =
        cut_secrets(&text[..text.floor_char_boundary(4 * RECENT_ERROR_TEXT_BYTES_MAX)], Suspects::Keys);
    text[..text.floor_char_boundary(RECENT_ERROR_TEXT_BYTES_MAX)].to_owned()
}

impl LateError {
    /// Must be called by the handler of the request.
    pub(crate) fn prepare() -> LateError {
        let late = LateError::default();
        RequestNotes::write(|notes| notes.late = Some(late.clone()));
        late
    }

    /// `status`: the one that the response would have had.
    pub(crate) fn keep(&self, status: StatusCode, cause: Option<Cause>) {
        if let Some((list, entry)) = self.0.get() {
            list.0.lock().add(ErrorEntry { at_ms: unix_ms(), status, cause, ..entry.clone() });
        }
    }
}

impl RecentErrors {
    /// Keeps a response if it is an error. It must have its request id.
    pub(crate) fn keep(
        self: &Arc<Self>,
        method: &Method,
        uri: &Uri,
        response: &Response,
        notes: RequestNotes,
    ) {
        let status = response.status();
        // A load balancer's probes would push out the errors of callers without a tenant.
        let is_error = status.as_u16() >= 400 && uri.path() != "/readyz";
        if !is_error && notes.late.is_none() {
            return;
        }
        let Some(id) = response.headers().get(REQUEST_ID).and_then(|id| id.to_str().ok()) else { return };
        let RequestNotes { tenant, user, cause, late } = notes;
        let request = shorten(&format!("{method} {}", uri.path()));
        let entry = ErrorEntry { id: id.to_owned(), at_ms: unix_ms(), tenant, user, request, status, cause };
        match late {
            Some(late) if !is_error => drop(late.0.set((Arc::clone(self), entry))),
            _ => self.0.lock().add(entry),
        }
    }

    pub(crate) fn find(&self, id: &str) -> Option<ErrorEntry> {
        self.0.lock().find(id).cloned()
    }
}

impl Shares {
    /// If the list is full, the tenant with the most entries loses its oldest one.
    fn add(&mut self, entry: ErrorEntry) {
        if self.count >= RECENT_ERRORS_MAX
            && let Some((_, largest)) = self.by_size.last().cloned()
        {
            self.change(largest, |entries| drop(entries.pop_front()));
        }
        self.change(entry.tenant.clone(), |entries| entries.push_back(entry));
    }

    fn change(&mut self, tenant: Option<TenantId>, change: impl FnOnce(&mut VecDeque<ErrorEntry>)) {
        let mut entries = self.by_tenant.remove(&tenant).unwrap_or_default();
        self.by_size.remove(&(entries.len(), tenant.clone()));
        self.count -= entries.len();
        change(&mut entries);
        self.count += entries.len();
        // A share that was once large must give its memory back.
        if entries.capacity() > 4 * entries.len() {
            entries.shrink_to(2 * entries.len());
        }
        if !entries.is_empty() {
            self.by_size.insert((entries.len(), tenant.clone()));
            self.by_tenant.insert(tenant, entries);
        }
    }

    fn find(&self, id: &str) -> Option<&ErrorEntry> {
        self.by_tenant.values().flatten().find(|entry| entry.id.eq_ignore_ascii_case(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_pushes_out_only_its_own_errors() {
        let mut shares = Shares::default();
        let mut add = |tenant: &str, number: usize| {
            shares.add(ErrorEntry {
                id: format!("{tenant}-{number}"),
                at_ms: 0,
                tenant: tenant.parse().ok(),
                user: None,
                request: String::new(),
                status: StatusCode::TOO_MANY_REQUESTS,
                cause: None,
            });
        };
        add("quiet", 0);
        for number in 0..=2 * RECENT_ERRORS_MAX {
            add("loud", number);
        }
        add("late", 0);
        let newest = format!("loud-{}", 2 * RECENT_ERRORS_MAX);
        let kept = ["quiet-0", "late-0", newest.as_str(), "loud-0"].map(|id| shares.find(id).is_some());
        assert_eq!(kept, [true, true, true, false]);
        assert_eq!(shares.by_tenant.values().flatten().count(), RECENT_ERRORS_MAX);
    }
}
