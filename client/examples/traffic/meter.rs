//! Measures how far tenants get from their shares, and compares it with the bound of client/FAIRNESS.md.

/// The properties of a tenant that its bound depends on.
pub struct Profile {
    pub weight: i128,
    /// Its largest cost, real or estimated.
    pub cost_max: i128,
    /// The largest error of its estimates.
    pub misjudged_max: i128,
    /// Whether it waits from the beginning to the end.
    pub always_waits: bool,
}

/// The largest errors of a run, over any period in which all tenants concerned were waiting.
#[derive(Clone, Copy, Debug, Default)]
pub struct Errors {
    /// For a tenant that always waits: |what it got − its weighted share of what all such tenants got|, in units of cost,
    /// rounded up.
    pub share_max: u64,
    /// The largest ratio of such an error to its bound, in thousandths.
    pub of_share_bound: u64,
    /// The largest ratio of the difference between any two tenants, each divided by its weight, to its bound, in thousandths.
    pub of_pair_bound: u64,
}

/// The minimum and maximum of a value.
#[derive(Clone, Copy, Default)]
struct Swing {
    least: i128,
    most: i128,
}

pub struct Meter {
    tenants: Vec<Profile>,
    slots: i128,
    lead: i128,
    starts: i128,
    got: Vec<i128>,
    waits: Vec<bool>,
    /// For tenants a < b: got(a)·weight(b) − got(b)·weight(a) while both wait.
    pairs: Vec<Swing>,
    /// The tenants that always wait. `weights` is the sum of their weights, and `shares` has for each: got · that sum − weight
    /// · what they all got.
    always: Vec<usize>,
    weights: i128,
    shares: Vec<Swing>,
    of_pair_bound: u64,
}

impl Swing {
    fn reach(&mut self, value: i128) {
        self.least = self.least.min(value);
        self.most = self.most.max(value);
    }

    /// The largest difference between any two moments.
    fn width(self) -> i128 {
        self.most - self.least
    }
}

impl Meter {
    pub fn new(tenants: Vec<Profile>, slots: usize, lead: u32) -> Self {
        let count = tenants.len();
        let always: Vec<usize> = (0..count).filter(|at| tenants[*at].always_waits).collect();
        Meter {
            slots: slots as i128,
            lead: lead.into(),
            starts: 0,
            got: vec![0; count],
            waits: vec![false; count],
            pairs: vec![Swing::default(); count * count],
            weights: always.iter().map(|at| tenants[*at].weight).sum(),
            shares: vec![Swing::default(); always.len()],
            always,
            tenants,
            of_pair_bound: 0,
        }
    }

    /// A tenant begins to wait.
    pub fn begins(&mut self, tenant: usize) {
        self.waits[tenant] = true;
        for other in 0..self.tenants.len() {
            let (pair, ahead) = self.pair(tenant, other);
            self.pairs[pair] = Swing { least: ahead, most: ahead };
        }
    }

    /// A request of a tenant starts. `waits_on` says whether the tenant has more requests waiting.
    pub fn starts(&mut self, tenant: usize, actual: u64, waits_on: bool) {
        self.starts += 1;
        self.got[tenant] += i128::from(actual);
        for other in 0..self.tenants.len() {
            if other != tenant && self.waits[other] {
                let (pair, ahead) = self.pair(tenant, other);
                self.pairs[pair].reach(ahead);
                let part = thousandths(self.pairs[pair].width(), self.pair_bound(tenant, other));
                self.of_pair_bound = self.of_pair_bound.max(part);
            }
        }
        self.waits[tenant] = waits_on;
        let together: i128 = self.always.iter().map(|at| self.got[*at]).sum();
        for (share, at) in self.shares.iter_mut().zip(&self.always) {
            share.reach(self.got[*at] * self.weights - self.tenants[*at].weight * together);
        }
    }

    /// The errors of the whole run.
    pub fn errors(&self) -> Errors {
        let mut errors = Errors { of_pair_bound: self.of_pair_bound, ..Errors::default() };
        for (share, at) in self.shares.iter().zip(&self.always) {
            // The error of a share is the sum of the errors of its pairs, and its bound is the sum of their bounds.
            let others = self.always.iter().filter(|other| *other != at);
            let bound = others.map(|other| self.pair_bound(*at, *other)).sum();
            errors.of_share_bound = errors.of_share_bound.max(thousandths(share.width(), bound));
            let units = u64::try_from((share.width() + self.weights - 1) / self.weights).unwrap_or(u64::MAX);
            errors.share_max = errors.share_max.max(units);
        }
        errors
    }

    /// The index of a pair, and how far its first tenant is ahead.
    fn pair(&self, one: usize, other: usize) -> (usize, i128) {
        let (a, b) = (one.min(other), one.max(other));
        let ahead = self.got[a] * self.tenants[b].weight - self.got[b] * self.tenants[a].weight;
        (a * self.tenants.len() + b, ahead)
    }

    /// (2 − 1/lead) · (cost a / weight a + cost b / weight b), and 6 times what the requests in all slots may be
    /// misjudged by; all of it times both weights. Each start is rounded by less than 2^-32.
    fn pair_bound(&self, a: usize, b: usize) -> i128 {
        let (a, b) = (&self.tenants[a], &self.tenants[b]);
        let costs = a.cost_max * b.weight + b.cost_max * a.weight;
        let misjudged = (a.misjudged_max * b.weight).max(b.misjudged_max * a.weight);
        let rounding = (((self.starts + 2) * a.weight * b.weight) >> 32) + 1;
        (2 * self.lead - 1) * costs / self.lead + 6 * self.slots * misjudged + rounding
    }
}

/// Rounded up, so that an error past its bound is more than 1000.
fn thousandths(error: i128, bound: i128) -> u64 {
    u64::try_from((error * 1_000 + bound - 1) / bound).unwrap_or(u64::MAX)
}
