//! Counts the recent requests of one subject and their amounts. The counts decide whether the subject gets an emergency
//! shard, and how large that shard is.

use holdfast_proto::ledger::{Amounts, Unit};

const MINUTE_MS: u64 = 60_000;

/// The running minute and the five before it.
const MINUTES: usize = 6;

#[derive(Clone, Copy, Debug, Default)]
struct Minute {
    number: u64,
    requests: u64,
    /// Amounts by unit.
    sums: [u64; 4],
    /// The same for the least that the requests accept.
    least_sums: [u64; 4],
    /// The most slots that were in use at one time. 0: they were not measured.
    slots_peak: u64,
}

/// Sums per minute, for the size of a shard, and a count over one `ttl`, for how busy the subject is.
#[derive(Clone, Debug, Default)]
pub(super) struct Traffic {
    minutes: [Minute; MINUTES],
    /// The number of the last window of one `ttl` that had a request.
    window: u64,
    requests: u64,
    /// Requests in the window before it.
    requests_before: u64,
    last_at_ms: u64,
}

impl Traffic {
    pub(super) fn add(&mut self, amounts: &Amounts, minimum: &Amounts, at_ms: u64, ttl_ms: u64) {
        // Calls may arrive out of time order.
        let at_ms = at_ms.max(self.last_at_ms);
        let minute = self.minute(at_ms);
        minute.requests += 1;
        for (unit, amount) in amounts.iter() {
            let sum = &mut minute.sums[unit as usize];
            *sum = sum.saturating_add(amount);
            let least_sum = &mut minute.least_sums[unit as usize];
            *least_sum = least_sum.saturating_add(minimum.get(unit).unwrap_or(amount));
        }
        let (requests, requests_before) = self.window_counts(at_ms, ttl_ms);
        self.requests = requests + 1;
        self.requests_before = requests_before;
        self.window = at_ms / ttl_ms;
        self.last_at_ms = at_ms;
    }

    #[cfg(feature = "admission")]
    pub(super) fn note_slots(&mut self, in_use: u64, at_ms: u64) {
        let minute = self.minute(at_ms.max(self.last_at_ms));
        minute.slots_peak = minute.slots_peak.max(in_use);
    }

    fn minute(&mut self, at_ms: u64) -> &mut Minute {
        let number = at_ms / MINUTE_MS;
        let minute = &mut self.minutes[(number % MINUTES as u64) as usize];
        if minute.number != number {
            *minute = Minute { number, ..Minute::default() };
        }
        minute
    }

    pub(super) fn last_at_ms(&self) -> u64 {
        self.last_at_ms
    }

    /// Whether there was no request in the last `for_ms`.
    pub(super) fn is_idle(&self, for_ms: u64, now_ms: u64) -> bool {
        now_ms >= self.last_at_ms.saturating_add(for_ms)
    }

    /// Requests in the last `ttl`. Assumes that the requests of the previous window were spread evenly.
    pub(super) fn count_recent_requests(&self, now_ms: u64, ttl_ms: u64) -> u64 {
        let now_ms = now_ms.max(self.last_at_ms);
        let (requests, requests_before) = self.window_counts(now_ms, ttl_ms);
        let left_ms = ttl_ms - now_ms % ttl_ms;
        let part = u128::from(requests_before) * u128::from(left_ms);
        requests + part.div_ceil(ttl_ms.into()) as u64
    }

    /// The amounts of one average request, rounded up. Taken from the last minutes that had requests, however long ago.
    pub(super) fn average(&self) -> Amounts {
        self.compute_average(|minute| minute.sums)
    }

    /// As [`Traffic::average`], for the least that a request accepts.
    pub(super) fn average_least(&self) -> Amounts {
        self.compute_average(|minute| minute.least_sums)
    }

    fn compute_average(&self, sums: impl Fn(&Minute) -> [u64; 4]) -> Amounts {
        let requests: u64 = self.minutes.iter().map(|minute| minute.requests).sum();
        let sum =
            |unit: Unit| self.minutes.iter().map(|minute| u128::from(sums(minute)[unit as usize])).sum();
        collect_amounts(|unit| u128::div_ceil(sum(unit), requests.max(1).into()))
    }

    /// The usage of the busiest minute, for each unit.
    pub(super) fn peak(&self, now_ms: u64) -> Amounts {
        collect_amounts(|unit| {
            self.recent_minutes(now_ms).map(|minute| minute.sums[unit as usize]).max().unwrap_or(0).into()
        })
    }

    /// The most slots that were in use at one time. `None` if they were not measured.
    pub(super) fn slots_peak(&self, now_ms: u64) -> Option<u64> {
        self.recent_minutes(now_ms).map(|minute| minute.slots_peak).max().filter(|slots| *slots > 0)
    }

    /// The current minute and the five minutes before it.
    fn recent_minutes(&self, now_ms: u64) -> impl Iterator<Item = &Minute> {
        let oldest = (now_ms / MINUTE_MS).saturating_sub(MINUTES as u64 - 1);
        self.minutes.iter().filter(move |minute| minute.number >= oldest)
    }

    /// Requests in the window that contains `at_ms`, and in the one before.
    fn window_counts(&self, at_ms: u64, ttl_ms: u64) -> (u64, u64) {
        match (at_ms / ttl_ms).checked_sub(self.window) {
            Some(0) => (self.requests, self.requests_before),
            Some(1) => (0, self.requests),
            // The last request was long ago, or the plan has changed the `ttl`.
            _ => (0, 0),
        }
    }
}

/// Amounts without the units that are 0.
pub(super) fn collect_amounts(of: impl Fn(Unit) -> u128) -> Amounts {
    let mut amounts = Amounts::NONE;
    for unit in Unit::ALL {
        let amount = u64::try_from(of(unit)).unwrap_or(u64::MAX);
        amounts.set(unit, (amount > 0).then_some(amount));
    }
    amounts
}
