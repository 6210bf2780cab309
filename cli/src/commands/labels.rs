//! The option `--label NAME=VALUE`, which several commands share. The plan declares the source of each label: the
//! caller, the credential or the tenant.

use holdfast_client::{Client, Labels, SentLabels, v1};
use holdfast_ledger::Plan;
use holdfast_proto::convert::labels::encode_labels;
pub use holdfast_review::if_there;

use crate::calls;
use crate::failure::{Failure, Outcome};
use crate::parse;

/// Labels as they were typed. A command gives `--label` its own help with `mut_arg("labels", …)`.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct LabelArgs {
    /// A label of the subject, for example department=research, key=ci or run=r1; may be repeated
    #[arg(id = "labels", long = "label", value_name = "NAME=VALUE", value_parser = parse::label)]
    pairs: Vec<(String, String)>,
}

impl LabelArgs {
    /// The labels. Two values for one label are an error.
    pub fn read(&self) -> Outcome<Labels> {
        from_pairs(&self.pairs)
    }

    /// The labels in the form of the gRPC API.
    pub fn to_wire(&self) -> Outcome<Vec<v1::Label>> {
        Ok(encode_labels(&self.read()?))
    }

    /// Sorts the labels by the source that the plan declares for them. If the plan cannot be read, all count as labels
    /// from the caller.
    pub async fn sort_by_source(&self, client: &Client) -> Outcome<SentLabels> {
        let labels = self.read()?;
        if labels.is_empty() {
            return Ok(SentLabels::NONE);
        }
        let plan =
            if_there(client.plan(None).await).map_err(|error| calls::failure("reading the plan", error))?;
        Ok(match plan.and_then(|plan| Plan::parse(&plan.document).ok()) {
            Some(plan) => plan.sort_labels(&labels),
            None => labels.into(),
        })
    }
}

/// Checks labels that were typed.
pub fn from_pairs(pairs: &[(String, String)]) -> Outcome<Labels> {
    Labels::new(pairs.iter().map(|(name, value)| (name, value)))
        .map_err(|error| Failure::usage(error.to_string()))
}

/// Whether `own` has every label of a filter.
pub fn has_all(own: &[v1::Label], wanted: &[v1::Label]) -> bool {
    wanted.iter().all(|label| own.contains(label))
}
