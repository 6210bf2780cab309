//! What a handler says about the usage of its request.

use std::fmt;
use std::sync::{Arc, Mutex};

use holdfast_proto::ledger::Amounts;
use holdfast_proto::ledger::answer::Tier;
use tokio::sync::watch;

use crate::core::OperationEnd;
use crate::transport::dial::lock;

/// Connects a handler with its reservation. [`ReserveLayer`](super::ReserveLayer) puts it into the extensions of each request. It is cheap to
/// clone, so a stream or a task can keep it.
///
/// A request is settled when its response ends normally with stated usage. Otherwise it is settled when its last `Meter` is dropped, so
/// work that outlives its caller keeps the hold. If that takes longer than the route's `usage_deadline`, the request pays at least its
/// hold, as an estimate.
#[derive(Clone)]
pub struct Meter {
    tier: Tier,
    reserved: Amounts,
    reading: Arc<Mutex<Reading>>,
    /// Only counts the meters.
    _alive: watch::Receiver<()>,
}

/// The side of a [`Meter`] that settles.
pub(super) struct MeterReader {
    reserved: Amounts,
    reading: Arc<Mutex<Reading>>,
    meters: watch::Sender<()>,
}

/// Takes the usage that was stated after the settlement.
pub(crate) type LossHandler = Box<dyn FnOnce(Amounts) + Send>;

/// Why such usage is lost.
pub(crate) const LATE_USAGE: &str =
    "a meter has stated it after the settlement; a stream needs `.streaming()`";

#[derive(Default)]
struct Reading {
    total: Option<Amounts>,
    /// What was booked, if meters were left then.
    settled: Option<(Amounts, LossHandler)>,
}

impl Meter {
    pub(super) fn new(tier: Tier, reserved: Amounts) -> (Meter, MeterReader) {
        let (meters, _alive) = watch::channel(());
        let reader = MeterReader { reserved, reading: Arc::default(), meters };
        (Meter { tier, reserved, reading: Arc::clone(&reader.reading), _alive }, reader)
    }

    /// How close the caller is to the end of a budget. Above [`Tier::Normal`], serve the request more cheaply.
    pub fn tier(&self) -> Tier {
        self.tier
    }

    /// The amounts that are held for the request.
    pub fn reserved(&self) -> Amounts {
        self.reserved
    }

    /// Says what the request has used in total. The last call before the settlement counts, also if the caller hangs up. So a
    /// stream should call it before it yields its last part. A larger total after the settlement is logged as lost.
    pub fn used(&self, total: Amounts) {
        lock(&self.reading).total = Some(total);
    }
}

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meter")
            .field("tier", &self.tier)
            .field("reserved", &self.reserved)
            .finish_non_exhaustive()
    }
}

impl MeterReader {
    pub(super) fn set_total(&self, total: Amounts) {
        lock(&self.reading).total = Some(total);
    }

    pub(super) fn has_total(&self) -> bool {
        lock(&self.reading).total.is_some()
    }

    pub(super) fn has_meters(&self) -> bool {
        !self.meters.is_closed()
    }

    pub(super) async fn wait_for_last_meter(&self) {
        self.meters.closed().await;
    }

    /// What to book. `is_cut_short`: the work may go on, so the stated usage is only a minimum.
    pub(super) fn read_end(&self, is_cut_short: bool, on_loss: impl FnOnce() -> LossHandler) -> OperationEnd {
        let mut reading = lock(&self.reading);
        let end = match reading.total {
            Some(total) if !is_cut_short => OperationEnd::used(total),
            total => {
                let stated = total.unwrap_or_default();
                let over = stated
                    .iter()
                    .filter(|(unit, used)| self.reserved.get(*unit).is_some_and(|held| *used > held));
                OperationEnd::guessed(over.fold(Amounts::NONE, |all, (unit, used)| all.with(unit, used)))
            }
        };
        if self.has_meters() {
            let base = if end.estimated { self.reserved } else { Amounts::NONE };
            let booked = end.actual.iter().fold(base, |all, (unit, used)| all.with(unit, used));
            reading.settled = Some((booked, on_loss()));
        }
        end
    }
}

impl Drop for Reading {
    fn drop(&mut self) {
        let Some((total, (booked, on_loss))) = self.total.zip(self.settled.take()) else { return };
        let mut lost = Amounts::NONE;
        for (unit, used) in OperationEnd::used(total).actual.iter() {
            lost.set(unit, used.checked_sub(booked.get(unit).unwrap_or(0)).filter(|more| *more > 0));
        }
        if !lost.is_empty() {
            on_loss(lost);
        }
    }
}
