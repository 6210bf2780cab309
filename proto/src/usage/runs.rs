//! Converts what gateways add to the usage record between the ledger's types and protobuf: counts of refused requests,
//! and runs.

use holdfast_ledger::Labels;
use holdfast_ledger::answer::Reason;
use holdfast_ledger::command::Request;
use holdfast_ledger::ids::LimitId;
use holdfast_ledger::labels::KEY;
use holdfast_ledger::limits::RUNS_PER_PAGE_MAX;
use holdfast_ledger::traffic::NamedRefusals;
use holdfast_ledger::usage::{AddRuns, LastRun, Run, Who};

use super::optional_details;
use crate::convert::commands::{decode_other_names, encode_other_names};
use crate::convert::labels::{decode_labels, encode_labels};
use crate::convert::traffic::{decode_optional_name, decode_reason, decode_rows, encode_optional_name};
use crate::field::{FieldError, InField, name, required};
use crate::v1;

/// The reason of refusals for a model without a price.
pub const NO_PRICE: &str = "no price";

/// The reason of refusals by a full ceiling. Their `limit` is its name.
pub const FULL_CEILING: &str = "full ceiling";

/// The reason of refusals while the ledger did not answer, and also their `limit`.
pub const OUTAGE: &str = "outage";

pub(super) fn name_reason(limit: Option<&LimitId>, reason: Option<Reason>) -> &'static str {
    match (reason, limit) {
        (Some(reason), _) => reason.as_str(),
        (None, Some(limit)) if limit.as_str() == OUTAGE => OUTAGE,
        (None, Some(_)) => FULL_CEILING,
        (None, None) => NO_PRICE,
    }
}

impl TryFrom<&v1::AddRunsRequest> for AddRuns {
    type Error = FieldError;

    fn try_from(
        v1::AddRunsRequest { gateway, boot_epoch, runs }: &v1::AddRunsRequest,
    ) -> Result<Self, FieldError> {
        if runs.len() > RUNS_PER_PAGE_MAX {
            return Err(FieldError::new(
                "runs",
                format!("are {}; send at most {RUNS_PER_PAGE_MAX}", runs.len()),
            ));
        }
        if !std::iter::once(0).chain(runs.iter().map(|run| run.sequence)).is_sorted_by(|one, next| one < next)
        {
            return Err(FieldError::new("runs", "must have growing sequence numbers, from 1"));
        }
        Ok(AddRuns {
            gateway: name("gateway", gateway)?,
            boot_epoch: *boot_epoch,
            runs: decode_rows("runs", runs, decode_run)?,
        })
    }
}

fn decode_run(wire: &v1::UsageRun) -> Result<Run, FieldError> {
    let v1::UsageRun {
        sequence,
        id,
        shard,
        request,
        labels,
        started_at_ms,
        ended_at_ms,
        details,
        other_names,
    } = wire;
    Ok(Run {
        sequence: *sequence,
        id: name("id", id)?,
        shard: decode_optional_name("shard", shard)?,
        request: Request {
            other_names: decode_other_names("other_names", other_names)?,
            ..Request::try_from(required("request", request.as_ref())?).in_field("request")?
        },
        labels: decode_labels("labels", labels)?,
        started_at_ms: *started_at_ms,
        ended_at_ms: *ended_at_ms,
        details: optional_details(details.as_ref())?,
    })
}

fn encode_run(run: &Run) -> v1::UsageRun {
    let Run { sequence, id, shard, request, labels, started_at_ms, ended_at_ms, details } = run;
    v1::UsageRun {
        sequence: *sequence,
        id: id.to_string(),
        shard: encode_optional_name(shard.as_ref()),
        request: Some(request.into()),
        other_names: encode_other_names(&request.other_names),
        labels: encode_labels(labels),
        started_at_ms: *started_at_ms,
        ended_at_ms: *ended_at_ms,
        details: v1::UsageDetails::of(details),
    }
}

impl From<&AddRuns> for v1::AddRunsRequest {
    fn from(AddRuns { gateway, boot_epoch, runs }: &AddRuns) -> Self {
        v1::AddRunsRequest {
            gateway: gateway.to_string(),
            boot_epoch: *boot_epoch,
            runs: runs.iter().map(encode_run).collect(),
        }
    }
}

impl From<&LastRun> for v1::StoredLastRun {
    fn from(LastRun { gateway, boot_epoch, sequence, at_ms }: &LastRun) -> Self {
        v1::StoredLastRun {
            gateway: gateway.to_string(),
            boot_epoch: *boot_epoch,
            sequence: *sequence,
            at_ms: *at_ms,
        }
    }
}

impl TryFrom<v1::StoredLastRun> for LastRun {
    type Error = FieldError;

    fn try_from(
        v1::StoredLastRun { gateway, boot_epoch, sequence, at_ms }: v1::StoredLastRun,
    ) -> Result<Self, FieldError> {
        Ok(LastRun { gateway: name("gateway", &gateway)?, boot_epoch, sequence, at_ms })
    }
}

impl From<&NamedRefusals> for v1::NamedRefusals {
    fn from(NamedRefusals { who, limit, reason, requests }: &NamedRefusals) -> Self {
        v1::NamedRefusals {
            tenant: encode_optional_name(who.tenant.as_ref()),
            user: encode_optional_name(who.user.as_ref()),
            key: who.labels.get(KEY).unwrap_or_default().to_owned(),
            model: encode_optional_name(who.model.as_ref()),
            limit: encode_optional_name(limit.as_ref()),
            reason: name_reason(limit.as_ref(), *reason).to_owned(),
            requests: *requests,
        }
    }
}

impl TryFrom<&v1::NamedRefusals> for NamedRefusals {
    type Error = FieldError;

    fn try_from(wire: &v1::NamedRefusals) -> Result<Self, FieldError> {
        let v1::NamedRefusals { tenant, user, key, model, limit, reason, requests } = wire;
        let labels = Labels::new((!key.is_empty()).then_some((KEY, key)));
        let limit = (!limit.is_empty()).then(|| LimitId::of_rejection(limit)).transpose();
        Ok(NamedRefusals {
            who: Who {
                tenant: decode_optional_name("tenant", tenant)?,
                user: decode_optional_name("user", user)?,
                labels: labels.map_err(|error| FieldError::new("key", error.to_string()))?,
                model: decode_optional_name("model", model)?,
                ..Who::default()
            },
            limit: limit.map_err(|error| FieldError::new("limit", error.to_string()))?,
            reason: (![NO_PRICE, FULL_CEILING, OUTAGE].contains(&reason.as_str()))
                .then(|| decode_reason(reason))
                .transpose()?,
            requests: *requests,
        })
    }
}
