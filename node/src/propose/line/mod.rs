//! The lines of requests that wait until a limit with `wait_max` has capacity. Only the leader has them, and only in
//! memory. They are not part of the book.
//!
//! **A line only refuses; the book alone admits.** So a fault here can cost fairness, but no limit is overspent.
//!
//! A waiting request is refused at once, keeps a place, and asks again after a pause. When the first place fits, it is
//! called: its amount is set aside, and its next attempt goes to the book. Lines have no task and no timer. They move
//! when somebody asks. An *ask* is one reserve of such a request.
//!
//! A gateway's ask may name its next attempt at an upstream. The quotas of that attempt are then its widest limits. So a request
//! that waits for a quota holds nothing in the book.

mod ask;
mod balance;
mod places;
mod positions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_ceiling::limits::SHARE_PERCENT;
use holdfast_ceiling::{Ceiling, Ceilings};
use holdfast_ledger::capacity::{BalanceDemand, Demand, LineRefusal};
use holdfast_ledger::command::Request;
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::{Answer, Book, Command, Receipt, Refusal};
use parking_lot::Mutex;

use self::ask::Ask;
use self::places::{Places, WaitingRequest};
use self::positions::make_turn;
use crate::limits::line::{LISTED_PLACES_PER_MS, PLACES_MAX};
use crate::metrics::counters::LineFigures;

/// All lines of one node.
pub(crate) struct Lines {
    places: Mutex<Places>,
    /// While this is false, no reserve takes the lock.
    has_places: AtomicBool,
    last_list: Mutex<LastList>,
}

/// The requests that wait for each balance.
pub(crate) type WaitingList = BTreeMap<Arc<LineageId>, Vec<WaitingRequest>>;

#[derive(Default)]
struct LastList {
    list: Arc<WaitingList>,
    outdated_at_ms: u64,
}

impl Default for Lines {
    fn default() -> Lines {
        let places = Places::new(Ceiling::new("places", PLACES_MAX, SHARE_PERCENT));
        Lines { places: Mutex::new(places), has_places: AtomicBool::new(false), last_list: Mutex::default() }
    }
}

impl Lines {
    /// Notes that this node has become the leader. Requests that began to wait before have stood in another leader's lines.
    pub(crate) fn note_election(&self, now_ms: u64) {
        self.places.lock().note_election(now_ms);
    }

    /// The indexes of the commands that a line may stop.
    pub(crate) fn find_refusal_candidates(&self, commands: &[Command]) -> Vec<usize> {
        let places = self.has_places.load(Ordering::Acquire).then(|| self.places.lock());
        let may_stop = |command: &Command| {
            let Command::Reserve(reserve) = command else { return false };
            let options = command.options();
            options.next_attempt.is_some()
                || options.wait.is_some_and(|wait| wait.place.is_some())
                || places
                    .as_ref()
                    .is_some_and(|places| places.lines.may_stop(&reserve.request, options.upstream.is_some()))
        };
        (0..commands.len()).filter(|at| may_stop(&commands[*at])).collect()
    }

    /// The refusal of a reserve that has to wait, or that would overtake waiting requests. `None`: the book decides.
    pub(crate) fn refuse(&self, book: &Book, command: &Command, now_ms: u64) -> Option<Refusal> {
        let waits = command.options().wait.is_some();
        if !waits && self.find_refusal_candidates(std::slice::from_ref(command)).is_empty() {
            return None;
        }
        // A known idempotency key says nothing about the place. The caller may go on under the key's next name.
        let ask = Ask::from_command(command).filter(|ask| !book.knows_reserve(ask.reserve))?;
        let Some(demand) = book.demand(command, now_ms) else {
            // The book may refuse without a log entry, and then no answer is noted.
            if book.preview_command(command, now_ms).is_some() {
                self.change(now_ms, |places| places.note_refusal(&ask));
            }
            return None;
        };
        let refusal = self.change(now_ms, |places| places.decide(&ask, &demand, now_ms))?;
        Some(Refusal::InLine(Box::new(refusal)))
    }

    /// Whether [`Lines::note_answers`] has anything to do.
    pub(crate) fn need_answers(&self, commands: &[Command], answers: &[Answer]) -> bool {
        let begins_to_wait = |(command, answer): (&Command, &Answer)| {
            matches!(answer, Answer::Refused(_)) && command.options().wait.is_some()
        };
        self.has_places.load(Ordering::Acquire) || commands.iter().zip(answers).any(begins_to_wait)
    }

    /// Ends the places of reserves that the book has answered. A refused one that can wait keeps or gets a place. A
    /// settlement corrects its tenant's shares. `first_revision`: that of the first command.
    pub(crate) fn note_answers(
        &self,
        book: &Book,
        commands: &[Command],
        answers: &mut [Answer],
        first_revision: u64,
        now_ms: u64,
    ) {
        for ((command, answer), revision) in commands.iter().zip(answers).zip(first_revision..) {
            // A repeated settlement gets the receipt of the first one, which has an earlier revision.
            if let (Command::Settle(settle), Answer::Reservation(receipt)) = (command, &*answer)
                && receipt.ended_revision == Some(revision)
            {
                self.correct_shares(book, receipt, settle.rate_tokens);
            }
            if let (Command::Start(_) | Command::Release(_), Answer::Reservation(receipt)) =
                (command, &*answer)
            {
                self.change(now_ms, |places| places.cancel_next_attempt(receipt.id));
            }
            let Some(ask) = Ask::from_command(command) else { continue };
            match answer {
                Answer::Refused(refusal) => self.note_refusal(book, command, &ask, refusal, now_ms),
                // The receipt of an earlier request with the same idempotency key.
                Answer::Reservation(receipt) if receipt.id != ask.reserve.id => {}
                _ => self.change(now_ms, |places| places.note_admission(&ask, now_ms)),
            }
        }
    }

    /// The request waits only if its caller wants to, and if the limit that has refused it allows waiting.
    fn note_refusal(
        &self,
        book: &Book,
        command: &Command,
        ask: &Ask<'_>,
        refusal: &mut Refusal,
        now_ms: u64,
    ) {
        let rejection = refusal.rejection().filter(|_| command.options().wait.is_some());
        let demand = rejection.and_then(|_| book.demand(command, now_ms));
        let refusing = rejection.zip(demand.as_ref()).and_then(|(rejection, demand)| {
            let mut balances = demand.balances.iter();
            Some((
                demand,
                balances.find(|balance| balance.key.limit == rejection.limit && balance.wait_max_ms > 0)?,
            ))
        });
        let Some((demand, balance)) = refusing else {
            return self.change(now_ms, |places| places.note_refusal(ask));
        };
        let mut of_line =
            self.change(now_ms, |places| places.decide_after_refusal(ask, demand, balance, now_ms));
        if !of_line.is_by_quota {
            of_line = LineRefusal { refusal: refusal.clone(), is_behind_others: false, ..of_line };
        }
        *refusal = Refusal::InLine(Box::new(of_line));
    }

    /// A line has charged the tenant for what the request held. This makes the shares follow what it has used.
    fn correct_shares(&self, book: &Book, receipt: &Receipt, rate_tokens: Option<u64>) {
        let tenant = &receipt.hold.subject.tenant;
        let mut places = self.places.lock();
        for (balance, difference) in book.list_usage_differences(receipt, rate_tokens) {
            if let Some(line) = places.lines.find_line(balance) {
                line.correct_share(tenant, book.find_tenant_weight(tenant), difference);
            }
        }
    }

    pub(crate) fn figures(&self, now_ms: u64) -> BTreeMap<LimitId, LineFigures> {
        self.change(now_ms, |places| places.figures())
    }

    /// Making the list stops all asks. So a long list is used again for a while, however many callers read it.
    pub(crate) fn list_waiting(&self, now_ms: u64) -> Arc<WaitingList> {
        let mut last = self.last_list.lock();
        if now_ms >= last.outdated_at_ms {
            let requests = self.change(now_ms, |places| places.list_waiting());
            let outdated_at_ms = now_ms + requests.len() as u64 / LISTED_PLACES_PER_MS;
            let mut list = WaitingList::new();
            for request in requests {
                list.entry(Arc::clone(&request.balance)).or_default().push(request);
            }
            *last = LastList { list: Arc::new(list), outdated_at_ms };
        }
        Arc::clone(&last.list)
    }

    /// Whether the line at `balance` would hold a new request back.
    pub(crate) fn would_hold_back(
        &self,
        request: &Request,
        demand: &Demand,
        balance: &BalanceDemand,
        now_ms: u64,
    ) -> bool {
        let turn = make_turn(request, demand, balance);
        self.change(now_ms, |places| {
            let line = places.lines.find_line(&balance.key);
            line.is_some_and(|line| line.would_hold_back(turn, request.user.clone(), balance, now_ms))
        })
    }

    pub(crate) fn count_places_in(&self, ceilings: &Ceilings) {
        self.places.lock().ceiling = ceilings.add("places", PLACES_MAX);
    }

    fn change<T>(&self, now_ms: u64, change: impl FnOnce(&mut Places) -> T) -> T {
        let mut places = self.places.lock();
        places.end_lapsed(now_ms);
        let result = change(&mut places);
        self.has_places.store(!places.is_empty(), Ordering::Release);
        result
    }
}
