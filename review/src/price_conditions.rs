//! Warns about the conditions of prices that no request can meet.

use holdfast_proto::ledger::plan::{PlanError, did_you_mean};
use holdfast_yaml::Node;

use super::Review;

/// The most warnings about one plan.
const WARNINGS_MAX: usize = 20;

impl Review {
    pub(super) fn check_price_conditions(&self, known_options: &[&str]) -> Vec<PlanError> {
        let mut warnings = Vec::new();
        if let Some(prices) = self.root.entry("prices") {
            check_node("prices", &prices.node, known_options, &mut warnings);
        }
        warnings.truncate(WARNINGS_MAX);
        warnings
    }
}

fn check_node(path: &str, node: &Node, known_options: &[&str], warnings: &mut Vec<PlanError>) {
    for entry in node.entries() {
        let own_path = format!("{path}.{}", entry.key);
        let mut options = entry.key.split(',').filter_map(|part| Some(part.split_once('=')?.0.trim()));
        if path.ends_with(".when")
            && let Some(option) = options.find(|option| !known_options.contains(option))
        {
            let advice =
                Some(did_you_mean(option, known_options.iter().copied())).filter(|advice| !advice.is_empty());
            let advice = advice.unwrap_or_else(|| "; see docs/reference/costs.md#options".to_owned());
            let problem = format!("never applies: no request has the option {option:?}{advice}");
            warnings.push(PlanError { line: entry.line, path: own_path.clone(), problem });
        }
        check_node(&own_path, &entry.node, known_options, warnings);
    }
}
