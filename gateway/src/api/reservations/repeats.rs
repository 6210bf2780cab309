//! Recognises a repeated request after a change of the plan.
//!
//! The ledger knows a request by its digest, which includes the counted name of its model. A new limit or price can change which
//! name is counted. So the first attempt of a request may be stored under any other name of the same model.

use holdfast_client::SentLabels;
use holdfast_client::admission::engine::policy::NamedRequest;
use holdfast_proto::ledger::OtherNames;
use holdfast_proto::ledger::ids::ModelName;

/// The same request, counted under each of the other names of its model.
pub(super) fn list_renamed(request: &NamedRequest) -> Vec<NamedRequest> {
    request.other_names.iter().filter_map(|counted| rename(request, counted)).collect()
}

/// `None` if the remaining names are too long for the ledger.
fn rename(request: &NamedRequest, counted: &ModelName) -> Option<NamedRequest> {
    let others = request.other_names.all_names(request.model.as_ref()).filter(|name| *name != counted);
    let mut renamed = request.clone();
    renamed.other_names = OtherNames::new(others.map(ModelName::as_str)).ok()?;
    renamed.model = Some(counted.clone());
    Some(renamed)
}

/// Whether `digest` belongs to an attempt of this request.
pub(super) fn has_digest(request: &NamedRequest, labels: &SentLabels, digest: [u8; 32]) -> bool {
    let matches = |attempt: &NamedRequest| labels.named.digest_with(attempt.digest()) == digest;
    matches(request) || list_renamed(request).iter().any(matches)
}
