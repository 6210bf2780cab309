//! Generates the weeks of made-up usage that `holdfast dev` begins with. Every request is reserved, started and settled
//! by the real ledger code, at its time in the past ([`Past`]). So the limits apply, and the rows of the usage record
//! add up to the balances.

mod budgets;
mod cast;
mod play;
mod schedule;

use holdfast_node::backup::Past;
use holdfast_node::clock::{Clock, RealClock};

pub(super) use self::budgets::set_amount;
use super::layout::{CLUSTER_ID, Layout, make_io_failure};
use super::line::add_quota;
use super::sample::Sample;
use super::starts::member;
use crate::failure::{Failure, Outcome};

/// What the three-level sample needs for the departments. It changes nothing for tenants without the label.
const DEPARTMENTS: &str = "
# The demo data has its tenants in departments.
labels:
  department: { from: tenant }
";

/// Writes the data of all nodes of a new cluster: the sample plan, and `days` days of usage until now.
pub fn create_cluster_data(layout: &mut Layout, sample: Sample, days: u16) -> Outcome {
    if layout.founded || layout.nodes.iter().any(|node| node.data.exists()) {
        let problem = format!(
            "{} holds a cluster already, and only a new one can get made-up usage",
            layout.root.display()
        );
        return Err(Failure::usage(problem).advise("Leave out --days, or use another --data directory."));
    }
    // If this process is killed meanwhile, it leaves no node with incomplete data.
    let draft =
        tempfile::tempdir_in(&layout.root).map_err(|e| make_io_failure("write in", &layout.root, &e))?;
    let draft_of = |id: u64| draft.path().join(id.to_string());
    let failed = |error| Failure::failed(format!("cannot write the demo data: {error}"));
    let members = layout.nodes.iter().map(|node| (member(node), draft_of(node.id))).collect();
    let mut past = Past::new(CLUSTER_ID, members).map_err(failed)?;
    let document = match sample {
        Sample::ThreeLevel => format!("{}{DEPARTMENTS}", add_quota(sample)),
        Sample::Company => add_quota(sample),
    };
    play::play(&mut past, &document, &schedule::Schedule::new(sample, days, RealClock.now_ms()))?;
    past.write().map_err(failed)?;
    for node in &layout.nodes {
        std::fs::rename(draft_of(node.id), &node.data)
            .map_err(|e| make_io_failure("make", &node.data, &e))?;
    }
    layout.has_demo_data = true;
    layout.set_founded()
}
