//! Traffic for the core of the scheduler: half of the tenants always have requests waiting, the others come in bursts. The same
//! seed gives the same traffic.

mod meter;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::error::Error;

use holdfast_client::core::{FairQueue, Ticket};
use holdfast_client::limits::PRIORITY_LEAD_MAX;
use holdfast_client::{TenantId, Turn};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

pub use meter::Errors;
use meter::{Meter, Profile};

/// The properties of the traffic.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    /// The name of the mix.
    pub name: &'static str,
    /// The number of tenants. Every second one always waits.
    pub tenants: usize,
    /// Requests that run at once.
    pub slots: usize,
    /// Weights are from 1 to this.
    pub weight_max: u32,
    /// Each tenant has a largest cost between 1 and this, and requests of all costs up to it.
    pub cost_max: u64,
    /// Priorities are from 0 to this.
    pub priority_max: u32,
    /// The largest error of estimates: up to so many times the real cost, or down to that part of it. A tenant always errs to
    /// the same side.
    pub misjudged: u64,
}

struct Tenant {
    id: TenantId,
    weight: u32,
    cost_max: u64,
    /// Requests that wait.
    waits: usize,
}

struct QueuedRequest {
    tenant: usize,
    actual: u64,
}

struct Traffic<'a> {
    mix: &'a Mix,
    random: ChaCha8Rng,
    queue: FairQueue,
    tenants: Vec<Tenant>,
    requests: BTreeMap<Ticket, QueuedRequest>,
    meter: Meter,
}

/// Runs until `starts` requests have started. Returns how far tenants got from their shares while they waited.
pub fn play(mix: &Mix, seed: u64, starts: u64) -> Result<Errors, Box<dyn Error>> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let tenants = (0..mix.tenants).map(|at| {
        let id = TenantId::new(format!("t{at}"))?;
        let weight = random.random_range(1..=mix.weight_max);
        Ok(Tenant { id, weight, cost_max: random.random_range(1..=mix.cost_max), waits: 0 })
    });
    let tenants: Vec<Tenant> = tenants.collect::<Result<_, Box<dyn Error>>>()?;
    let profile = |(at, tenant): (usize, &Tenant)| Profile {
        weight: tenant.weight.into(),
        cost_max: (tenant.cost_max * mix.misjudged).into(),
        misjudged_max: (tenant.cost_max * (mix.misjudged - 1)).into(),
        always_waits: always_waits(at),
    };
    let profiles = tenants.iter().enumerate().map(profile).collect();
    let lead = 1 + mix.priority_max.min(PRIORITY_LEAD_MAX - 1);
    let meter = Meter::new(profiles, mix.slots, lead);
    let queue = FairQueue::new(mix.slots, usize::MAX);
    let mut traffic = Traffic { mix, random, queue, tenants, requests: BTreeMap::new(), meter };
    traffic.run(starts)?;
    Ok(traffic.meter.errors())
}

fn always_waits(tenant: usize) -> bool {
    tenant.is_multiple_of(2)
}

impl Traffic<'_> {
    fn run(&mut self, starts: u64) -> Result<(), Box<dyn Error>> {
        let (mut now, mut started) = (0, 0);
        let mut ends = BinaryHeap::new();
        while started < starts {
            self.arrivals()?;
            while let Some(ticket) = self.queue.start_next() {
                let request = self.requests.get(&ticket).ok_or("it starts what never came")?;
                let tenant = &mut self.tenants[request.tenant];
                tenant.waits -= 1;
                self.meter.starts(request.tenant, request.actual, tenant.waits > 0);
                ends.push(Reverse((now + request.actual, ticket)));
                started += 1;
            }
            let Reverse((at, ticket)) = ends.pop().ok_or("nothing runs")?;
            let request = self.requests.remove(&ticket).ok_or("it ended twice")?;
            self.queue.finish(ticket, request.actual);
            now = at;
        }
        Ok(())
    }

    /// Tenants that always wait have more requests waiting than there are slots. The others come with up to 30 at once.
    fn arrivals(&mut self) -> Result<(), Box<dyn Error>> {
        for at in 0..self.tenants.len() {
            let more = if always_waits(at) {
                (self.mix.slots + 1).saturating_sub(self.tenants[at].waits)
            } else if self.tenants[at].waits == 0 && self.random.random_ratio(1, 50) {
                self.random.random_range(1..=30)
            } else {
                0
            };
            for _ in 0..more {
                self.arrive(at)?;
            }
        }
        Ok(())
    }

    fn arrive(&mut self, at: usize) -> Result<(), Box<dyn Error>> {
        let tenant = &mut self.tenants[at];
        let actual = self.random.random_range(1..=tenant.cost_max);
        let off = self.random.random_range(1..=self.mix.misjudged);
        // Some tenants always estimate too much and some too little, since errors that were not corrected would add up.
        let cost = if at % 4 < 2 { actual * off } else { (actual / off).max(1) };
        let priority = self.random.random_range(0..=self.mix.priority_max);
        let turn = Turn { tenant: tenant.id.clone(), weight: tenant.weight, priority, cost };
        let ticket = self.queue.arrive(turn)?;
        if tenant.waits == 0 {
            self.meter.begins(at);
        }
        tenant.waits += 1;
        self.requests.insert(ticket, QueuedRequest { tenant: at, actual });
        Ok(())
    }
}
