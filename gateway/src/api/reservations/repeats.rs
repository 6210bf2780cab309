//! Recognises a repeated request after a change of the plan.
//!
//! The ledger knows a request by its digest, which includes the counted name of its model. A new limit or price can change which
//! name is counted. So the first attempt of a request may be stored under any other name of the same model.

use holdfast_proto::ledger::OtherNames;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;

/// The same request, counted under each of the other names of its model.
pub(super) fn list_renamed(request: &Request) -> Vec<Request> {
    request.other_names.iter().filter_map(|counted| rename(request, counted)).collect()
}

/// `None` if the remaining names are too long for the ledger.
fn rename(request: &Request, counted: &ModelName) -> Option<Request> {
    let others = request.model_names().filter(|name| *name != counted);
    let mut renamed = request.clone();
    renamed.other_names = OtherNames::new(others.map(ModelName::as_str)).ok()?;
    renamed.model = Some(counted.clone());
    Some(renamed)
}

/// Whether `digest` belongs to an attempt of this request.
pub(super) fn has_digest(request: &Request, digest: [u8; 32]) -> bool {
    let matches = |attempt: &Request| attempt.digest_with_labels() == digest;
    matches(request) || list_renamed(request).iter().any(matches)
}
