//! The `Meter` that a request's handler gets. From it, the handler reads what was reserved and whether to serve the
//! request more cheaply. The handler also records the real usage there, for the settlement.

use std::fmt;
use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use super::Usage;
use crate::core::OperationEnd;
use crate::transport::dial::lock;
use crate::{Amounts, ReservationId, Tier, v1};

/// The reason that is logged if a meter states usage after the settlement.
pub(crate) const LATE_USAGE: &str =
    "a meter has stated it after the settlement; behind the layer, a stream needs `.streaming()`";

/// Connects a handler with its reservation. It comes from `Admitted::meter`, or from the extensions of a request behind
/// [`ReserveLayer`](crate::ReserveLayer). It is cheap to clone, so a stream or a task can keep it.
///
/// A request that is not settled otherwise is settled when its last `Meter` is dropped. So work that outlives its caller keeps the hold.
///
/// The layer settles earlier if a response ends normally with stated usage. And it waits for meters only for the route's
/// `usage_deadline` after the response. The request then pays at least its hold, as an estimate.
#[derive(Clone)]
pub struct Meter {
    state: Arc<MeterState>,
    /// Only counts the meters.
    _alive: watch::Receiver<()>,
}

/// How the plan makes a request cheaper at its tier. By default it changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Degrade {
    /// The model to ask instead.
    pub model: Option<String>,
    /// The maximum length of each completion, in tokens.
    pub max_tokens: Option<u64>,
    /// Fields to remove from the request's body.
    pub without: Vec<String>,
}

/// What a request was admitted with.
#[derive(Debug, Default)]
pub(crate) struct Terms {
    pub(crate) id: Option<ReservationId>,
    pub(crate) tier: Tier,
    pub(crate) reserved: Amounts,
    pub(crate) degrade: Degrade,
}

/// What is booked for a request.
pub(crate) struct UsageToBook {
    pub(crate) end: OperationEnd,
    pub(crate) details: v1::UsageDetails,
    /// See [`Usage::unknown`]. `end` then stands for the held amounts, and is used only if the request has no
    /// reservation in the ledger.
    pub(crate) is_unknown: bool,
}

impl UsageToBook {
    /// The held amounts, as an estimate.
    pub(crate) fn as_held() -> UsageToBook {
        UsageToBook {
            end: OperationEnd::guessed(Amounts::NONE),
            details: Default::default(),
            is_unknown: false,
        }
    }
}

/// What differs between a `Limiter` and a `Client` in the booking of usage.
pub(crate) trait Bookkeeper: Send + Sync {
    fn price(&self, terms: &Terms, usage: &Usage) -> UsageToBook;

    /// Takes the usage that was stated after the settlement.
    fn note_lost(&self, terms: &Terms, lost: Amounts);
}

struct MeterState {
    terms: Terms,
    reading: Mutex<MeterReading>,
}

struct MeterReading {
    /// `None` for a request without a hold.
    bookkeeper: Option<Arc<dyn Bookkeeper>>,
    /// What was stated and is not booked yet.
    usage: Option<Usage>,
    booked: Option<Amounts>,
}

/// The side of a [`Meter`] that settles.
#[derive(Clone)]
pub(crate) struct MeterReader {
    state: Arc<MeterState>,
    meters: watch::Sender<()>,
}

impl Meter {
    /// The id of the reservation. `None` if the request was admitted without the ledger.
    pub fn id(&self) -> Option<ReservationId> {
        self.state.terms.id
    }

    /// How close the caller is to the end of a budget. Above [`Tier::Normal`], serve the request more cheaply.
    pub fn tier(&self) -> Tier {
        self.state.terms.tier
    }

    /// What the route's `degrade` says for this request. Empty behind [`ReserveLayer::new`](crate::ReserveLayer::new), which has no plan.
    pub fn degrade(&self) -> &Degrade {
        &self.state.terms.degrade
    }

    /// The amounts that are held for the request.
    pub fn reserved(&self) -> Amounts {
        self.state.terms.reserved
    }

    /// Says what the request has used in total. The last call before the settlement counts, also if the caller hangs up. So a
    /// stream should call it before it yields its last part. A larger total after the settlement is logged as lost.
    pub fn record(&self, total: Usage) {
        lock(&self.state.reading).usage = Some(total);
    }

    /// As [`Meter::record`], with amounts that the handler has computed itself.
    pub fn used(&self, total: Amounts) {
        self.record(total.into());
    }

    /// As [`Meter::used`], for one request and an amount of the plan's own unit. A fraction is rounded up. A negative or
    /// infinite number, or NaN, counts as unknown usage.
    pub fn used_units(&self, total: impl Into<f64>) {
        // The error of a sum such as 0.1 + 0.2 is no fraction.
        const FLOAT_NOISE: f64 = 1e-9;
        let total = total.into();
        if total.is_finite() && total >= 0.0 {
            self.used(
                Amounts::NONE
                    .with(crate::Unit::Requests, 1)
                    .with(crate::Unit::Tokens, (total - FLOAT_NOISE).ceil() as u64),
            );
        } else {
            self.record(Usage::unknown());
        }
    }
}

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Meter").field(&self.state.terms).finish()
    }
}

impl MeterReader {
    pub(crate) fn new(terms: Terms, bookkeeper: Option<Arc<dyn Bookkeeper>>) -> MeterReader {
        let reading = Mutex::new(MeterReading { bookkeeper, usage: None, booked: None });
        MeterReader { state: Arc::new(MeterState { terms, reading }), meters: watch::Sender::new(()) }
    }

    pub(crate) fn new_meter(&self) -> Meter {
        Meter { state: Arc::clone(&self.state), _alive: self.meters.subscribe() }
    }

    pub(crate) fn terms(&self) -> &Terms {
        &self.state.terms
    }

    pub(crate) fn set_usage(&self, usage: Option<Usage>) {
        lock(&self.state.reading).usage = usage;
    }

    pub(crate) fn has_usage(&self) -> bool {
        lock(&self.state.reading).usage.is_some()
    }

    pub(crate) fn has_meters(&self) -> bool {
        !self.meters.is_closed()
    }

    pub(super) async fn wait_for_last_meter(&self) {
        self.meters.closed().await;
    }

    /// What to book. `None` after the first call. `is_cut_short`: the work may go on, so the stated usage is only a minimum.
    pub(crate) fn take_usage_to_book(&self, is_cut_short: bool) -> Option<UsageToBook> {
        let terms = self.terms();
        let mut reading = lock(&self.state.reading);
        if reading.booked.is_some() {
            return None;
        }
        let mut to_book = reading.price_usage(terms).unwrap_or_else(UsageToBook::as_held);
        // Book the larger of the held and the stated amount of each unit. An estimate counts missing units as held, so
        // it needs only those that exceed the hold.
        if is_cut_short && !to_book.is_unknown {
            let above_hold = to_book
                .end
                .actual
                .iter()
                .filter(|(unit, used)| terms.reserved.get(*unit).is_some_and(|held| *used > held));
            let end = OperationEnd::guessed(
                above_hold.fold(Amounts::NONE, |all, (unit, used)| all.with(unit, used)),
            );
            to_book = UsageToBook { end, ..UsageToBook::as_held() };
        }
        let base = if to_book.end.estimated { terms.reserved } else { Amounts::NONE };
        reading.booked = Some(to_book.end.actual.iter().fold(base, |all, (unit, used)| all.with(unit, used)));
        Some(to_book)
    }
}

impl MeterReading {
    fn price_usage(&mut self, terms: &Terms) -> Option<UsageToBook> {
        Some(self.bookkeeper.as_ref()?.price(terms, &self.usage.take()?))
    }
}

// Reports as lost what was stated after the settlement, as far as it exceeds what was booked.
impl Drop for MeterState {
    fn drop(&mut self) {
        let mut reading = lock(&self.reading);
        let Some((booked, late)) = reading.booked.zip(reading.price_usage(&self.terms)) else { return };
        let mut lost = Amounts::NONE;
        for (unit, used) in late.end.actual.iter() {
            lost.set(unit, used.checked_sub(booked.get(unit).unwrap_or(0)).filter(|more| *more > 0));
        }
        if !lost.is_empty()
            && let Some(bookkeeper) = &reading.bookkeeper
        {
            bookkeeper.note_lost(&self.terms, lost);
        }
    }
}
