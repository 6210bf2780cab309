//! Measures how many turns per second the core of the scheduler gives, and how far tenants get from their weighted shares, for
//! a few mixes of traffic. ledger/BENCHMARKS.md explains the columns.
//!
//! `cargo run --release -p holdfast-client --example fairness`

pub mod traffic;

use std::collections::HashMap;
use std::error::Error;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use holdfast_client::core::FairQueue;
use holdfast_client::{TenantId, Turn};
use traffic::Mix;

/// The first mix has equal requests. Each of the others adds one difference.
pub const MIXES: [Mix; 5] = {
    let alike = Mix {
        name: "alike",
        tenants: 40,
        slots: 8,
        weight_max: 1,
        cost_max: 1,
        priority_max: 0,
        misjudged: 1,
    };
    let weights = Mix { name: "weights to 100", weight_max: 100, ..alike };
    let costs = Mix { name: "and costs to 1000", cost_max: 1_000, ..weights };
    let priorities = Mix { name: "and priorities", priority_max: 9, ..costs };
    let misjudged = Mix { name: "and estimates off 4 times", misjudged: 4, ..priorities };
    [alike, weights, costs, priorities, misjudged]
};

const STARTS: u64 = 100_000;
const TURNS: u32 = 500_000;

/// Each turn is the arrival, start and end of a request. Almost all the time every tenant has two requests waiting.
fn turns_per_second(tenants: u32) -> Result<f64, Box<dyn Error>> {
    let turns = (0..tenants).map(|at| {
        let tenant = TenantId::new(format!("t{at}"))?;
        Ok(Turn { tenant, weight: at % 100 + 1, priority: at % 3, cost: u64::from(at % 1_000 + 1) })
    });
    let turns: Vec<Turn> = turns.collect::<Result<_, Box<dyn Error>>>()?;
    let mut queue = FairQueue::new(1, usize::MAX);
    let mut queued = HashMap::new();
    for turn in turns.iter().chain(&turns) {
        queued.insert(queue.arrive(turn.clone())?, turn);
    }
    let began = cpu_time();
    for _ in 0..TURNS {
        let ticket = queue.start_next().ok_or("nobody waits")?;
        let turn = queued.remove(&ticket).ok_or("it starts what never came")?;
        queue.finish(ticket, turn.cost);
        queued.insert(queue.arrive(turn.clone())?, turn);
    }
    Ok(f64::from(TURNS) / (cpu_time() - began).as_secs_f64())
}

/// The CPU time of this program if the kernel reports it, otherwise the wall clock.
fn cpu_time() -> Duration {
    static BEGUN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let schedstat = std::fs::read_to_string("/proc/self/schedstat").ok();
    let nanos = schedstat.as_ref().and_then(|text| text.split_whitespace().next()?.parse().ok());
    nanos.map_or_else(|| BEGUN.elapsed(), Duration::from_nanos)
}

fn main() -> Result<(), Box<dyn Error>> {
    println!("{:<28}{:>12}{:>18}{:>16}", "mix", "error, cost", "of its bound, %", "of pairs', %");
    for mix in &MIXES {
        let errors = traffic::play(mix, 1, STARTS)?;
        let percent = |thousandths: u64| thousandths as f64 / 10.0;
        let (shares, pairs) = (percent(errors.of_share_bound), percent(errors.of_pair_bound));
        println!("{:<28}{:>12}{shares:>18.1}{pairs:>16.1}", mix.name, errors.share_max);
    }
    println!("\n{:<28}{:>12}", "tenants that wait", "turns/s");
    for tenants in [10, 1_000, 10_000] {
        println!("{tenants:<28}{:>12.0}", turns_per_second(tenants)?);
    }
    Ok(())
}
