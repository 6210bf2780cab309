//! Finds frequent elections. Each one delays requests, although the cluster looks healthy between them.

use holdfast_proto::v1;

use super::Observations;
use super::findings::{Findings, Level};
use crate::show::{format_rough_duration, one_line};

/// This many unplanned elections are frequent, as in scripts/ops/alerts.yaml. One failover can take two.
const FREQUENT_ELECTIONS: usize = 3;

/// The finding has the causes of this many elections.
const CAUSES_MAX: usize = 5;

pub(super) fn check(observed: &Observations, findings: &mut Findings) {
    let lists = observed.call.present().map(|(_, present)| present.status.elections.as_slice());
    if let Some(text) = describe_frequent(lists) {
        findings.add(Level::Warning, text, "See docs/operate/alerts.md#holdfastfrequentelections.");
    }
}

/// Goes by the member that has seen the most, since a member that was stalled or has restarted misses some.
fn describe_frequent<'a>(lists: impl Iterator<Item = &'a [v1::Election]>) -> Option<String> {
    let unplanned = lists
        .map(|list| list.iter().filter(|election| !election.planned).collect::<Vec<_>>())
        .max_by_key(Vec::len)?;
    let count = unplanned.len();
    if count < FREQUENT_ELECTIONS {
        return None;
    }
    let causes: Vec<String> = unplanned.into_iter().rev().take(CAUSES_MAX).map(describe_cause).collect();
    Some(format!(
        "There were at least {count} unplanned elections in the last 10 minutes. The latest: {}.",
        causes.join("; ")
    ))
}

fn describe_cause(election: &v1::Election) -> String {
    let age = format_rough_duration(election.age_ms.div_ceil(1_000).saturating_mul(1_000));
    format!("node {} was elected {age} ago, because {}", election.leader, one_line(&election.cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hand_overs_and_one_failover_are_not_frequent() {
        let election = |planned| v1::Election { planned, ..Default::default() };
        for (planned, unplanned, is_frequent) in [(9, 0, false), (9, 2, false), (0, 3, true)] {
            let list = [vec![election(true); planned], vec![election(false); unplanned]].concat();
            let of_members = [&list[..1], &list[..], &list[..]];
            assert_eq!(describe_frequent(of_members.into_iter()).is_some(), is_frequent);
        }
    }
}
