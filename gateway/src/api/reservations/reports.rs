//! `POST /v1/usage`: books what was used already, whatever the limits say.
//!
//! The gateway reserves the minimum amounts and settles with the full usage. The ledger books usage above the hold as debt. If a
//! limit refuses this reservation, the gateway closes the id, so that nobody can reserve under it, and charges each limit in the
//! background. Then it closes two [marks](Marks). When the report is repeated, the marks tell every gateway what was charged
//! under the id. Another gateway can charge the report a second time only if this gateway stops between these two steps.
//!
//! The gateway finishes booking a report even if the caller hangs up, because nobody else would settle the reservation.

use std::sync::Arc;

use axum::response::Response;
use bytes::Bytes;
use holdfast_client::{
    Amounts, CallError, Command, ErrorReason, ReservationId, State, Tier, Unit, operation_of, v1,
};
use holdfast_proto::json::receipt_document;
use holdfast_proto::ledger::command::{Request, Reserve, Settle, Start};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::record::Lane;
use holdfast_proto::words::Word;
use sha2::{Digest, Sha256};

use super::call::Call;
use super::fields::Fields;
use super::problem::{self, invalid, missing, of_call};
use crate::answer::ErrorAnswer;
use crate::envoy::half;
use crate::limits::END_DEADLINE;

/// A report of usage that has already happened.
struct Report {
    id: ReservationId,
    /// The request that reserves the minimum amounts.
    request: Request,
    used: Amounts,
    /// A hash of the report. Equal reports have the same hash.
    mark: u128,
    /// The operation that its reservation is started with.
    operation: OperationId,
}

/// Ids that are closed when a report was charged. Nothing is ever reserved under them.
struct Marks {
    /// Exactly this report was charged.
    same: ReservationId,
    /// Some report was charged under the id.
    any: ReservationId,
}

/// Books a report. Repeating it books nothing twice.
pub(super) async fn report(call: Call) -> Result<Response, ErrorAnswer> {
    let report = read(&call)?;
    let app = Arc::clone(&call.app);
    let booked = app.tasks.spawn(async move { book(&call, &report).await });
    booked.await.unwrap_or_else(|error| Err(problem::unknown(&error.to_string())))
}

fn read(call: &Call) -> Result<Report, ErrorAnswer> {
    let known = ["id", "route", "used", "tenant", "user", "model", "region"];
    let fields = Fields::read(&call.body, &known)?;
    let id = fields.name("id")?.ok_or_else(|| missing("id"))?;
    let used = fields.amounts("used")?.ok_or_else(|| missing("used"))?;
    let request = call.request(&fields, least(used))?;
    let operation = operation_of(id).map_err(|error| invalid(error.to_string()))?;
    Ok(Report { id, mark: mark(id, &request, used), request, used, operation })
}

async fn book(call: &Call, report: &Report) -> Result<Response, ErrorAnswer> {
    if !call.app.reports.has(report.mark) {
        let refusal = match reserve(call, report).await {
            Ok(()) => return settle(call, report).await,
            Err(CallError::Rejected(failure)) => failure,
            Err(CallError::Unknown(unknown)) => return Err(settle_later(call, report, &unknown.why).await),
            Err(error) => return Err(of_call(error)),
        };
        match refusal.reason {
            ErrorReason::Conflict => return Err(problem::taken()),
            // The id was released. The client does this too, if a limit refuses a reserve after an attempt without an answer.
            ErrorReason::WrongState => {}
            _ if refusal.facts.rejection.is_some() => {}
            _ => return Err(of_call(CallError::Rejected(refusal))),
        }
        if !close(call, report.id).await? {
            // Another gateway got the same report, and has reserved.
            return settle(call, report).await;
        }
        if !was_charged(call, report).await? {
            charge(call, report).await?;
        }
    }
    confirm(call, report).await
}

/// The least amounts of the units that were used. The ledger reserves a request and a slot in any case.
fn least(used: Amounts) -> Amounts {
    let counted = used.iter().filter(|(unit, amount)| *amount > 0 && *unit != Unit::Slots);
    counted.fold(Amounts::NONE, |least, (unit, _)| least.with(unit, 1))
}

fn mark(id: ReservationId, request: &Request, used: Amounts) -> u128 {
    let mut hash = Sha256::new();
    hash.update(id.0.to_be_bytes());
    hash.update(request.digest());
    for unit in Unit::ALL {
        // The ledger counts one request if the amount of requests is not given.
        hash.update(used.get(unit).unwrap_or(u64::from(unit == Unit::Requests)).to_be_bytes());
    }
    half(hash)
}

impl Report {
    fn marks(&self) -> Marks {
        let any = half(Sha256::new().chain_update(self.id.0.to_be_bytes()));
        let of = |mark: u128| ReservationId::from_parts(self.id.time_ms(), mark);
        Marks { same: of(self.mark), any: of(any) }
    }
}

async fn reserve(call: &Call, report: &Report) -> Result<(), CallError> {
    let (id, request) = (report.id, report.request.clone());
    let reserve = Reserve { id, attempt: 0, request, request_digest: [0; 32], key: None };
    call.ask(call.client().reserve_by_id(reserve, Some(&report.operation))).await.map(drop)
}

async fn settle(call: &Call, report: &Report) -> Result<Response, ErrorAnswer> {
    let Report { id, request, used, operation, .. } = report;
    let settle = Settle { id: *id, operation: operation.clone(), actual: *used, estimated: false };
    match call.ask(call.client().submit(Command::Settle(settle))).await {
        Ok(decided) => {
            call.count(&decided, request.model.as_ref());
            Ok(call.answer(&decided))
        }
        Err(error @ (CallError::Unavailable(_) | CallError::Unknown(_))) => {
            Err(settle_later(call, report, &error.to_string()).await)
        }
        Err(error) => Err(of_call(error)),
    }
}

/// Leaves the settlement to the reconciler, since the caller may not repeat its report. Only a settlement ends a reservation that was
/// started. Returns the answer to the caller.
async fn settle_later(call: &Call, report: &Report, why: &str) -> ErrorAnswer {
    call.app.operations.settle_later(report.id, &report.operation, report.used).await;
    problem::unknown(why)
}

/// Closes the id, so that nobody can reserve under it. Returns false if it has a reservation that was started.
async fn close(call: &Call, id: ReservationId) -> Result<bool, ErrorAnswer> {
    match call.ask(call.client().release(id)).await {
        Ok(_) => Ok(true),
        Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::WrongState => {
            Ok(failure.facts.state == Some(State::Expired))
        }
        Err(error) => Err(of_call(error)),
    }
}

/// Whether this report was charged before, perhaps by another gateway.
///
/// # Errors
/// Another report was charged under its id.
async fn was_charged(call: &Call, report: &Report) -> Result<bool, ErrorAnswer> {
    let Marks { same, any } = report.marks();
    let (is_same, is_any) = tokio::try_join!(is_closed(call, report, same), is_closed(call, report, any))?;
    // Another gateway may have closed both marks between the two answers.
    let is_same = is_same || (is_any && is_closed(call, report, same).await?);
    if is_any && !is_same { Err(problem::taken()) } else { Ok(is_same) }
}

/// Whether a mark is closed. Checks this with a start command, which has no effect because nothing is reserved under a mark.
async fn is_closed(call: &Call, report: &Report, mark: ReservationId) -> Result<bool, ErrorAnswer> {
    let start = Command::Start(Start { id: mark, operation: report.operation.clone() });
    match call.ask(call.client().submit(start)).await {
        Ok(_) => Ok(false),
        Err(CallError::Rejected(failure)) => Ok(failure.reason == ErrorReason::WrongState),
        Err(error) => Err(of_call(error)),
    }
}

/// Charges each limit that counts the request. The journal has the charges until the ledger has confirmed them.
async fn charge(call: &Call, report: &Report) -> Result<(), ErrorAnswer> {
    let Report { id, request, used, mark, .. } = report;
    let policy = call.policy().await?;
    let lane = policy.lane(request);
    let lane = lane.ok_or_else(|| invalid("route: the plan in force has no route for this request"))?;
    if !call.app.reports.begin(*mark) {
        return Ok(());
    }
    let counted = used.with(Unit::Requests, used.get(Unit::Requests).unwrap_or(1));
    call.app.traffic.used(&request.tenant, request.model.as_ref(), counted);
    if lane == Lane::Shadow {
        // The shadow lane has no adjustments.
        return Ok(());
    }
    let amount = |unit: Unit| counted.get(unit).filter(|amount| *amount > 0 && unit != Unit::Slots);
    let lineages = policy.lineages(request).into_iter();
    let usage = lineages.filter_map(|(unit, lineage)| Some((lineage, amount(unit)?)));
    let lost = call.app.reports.add(*mark, usage);
    if !lost.is_empty() {
        let limits: Vec<String> =
            lost.iter().map(|(lineage, amount)| format!("{lineage}: {amount}")).collect();
        tracing::error!(
            %id,
            missing = limits.join(", "),
            "too many limits wait to be charged, so this report is missing on some; charge them with `holdfast adjust`"
        );
    }
    Ok(())
}

/// Closes the marks of a charged report, and answers as if a reservation had been settled.
async fn confirm(call: &Call, report: &Report) -> Result<Response, ErrorAnswer> {
    let Report { id, request, used, operation, .. } = report;
    // From here on, a repetition charges nothing. So after a crash, the next start must find the charges.
    let kept = call.app.journal.flush().await;
    kept.map_err(|error| problem::unknown(&error.to_string()))?;
    // The report is charged, whatever happens to these calls. So they may take longer than others, and do not ask the breaker.
    let client = call.app.client.with_deadline(END_DEADLINE);
    let unconfirmed = |error: CallError| problem::unknown(&error.to_string());
    let Marks { same, any } = report.marks();
    client.release(same).await.map_err(unconfirmed)?;
    let closed = client.release(any).await.map_err(unconfirmed)?;
    let quota = call.quota(&request.tenant, request.user.as_ref(), *id).await.map_err(unconfirmed)?;
    let at_ms = id.time_ms();
    let receipt = v1::Receipt {
        id: id.to_string(),
        state: State::Settled.number(),
        tenant: request.tenant.to_string(),
        user: request.user.as_ref().map(ToString::to_string),
        route: request.route.to_string(),
        request_digest: Bytes::copy_from_slice(&request.digest()),
        tier: Tier::Normal.number(),
        operation: Some(operation.to_string()),
        actual: Some((*used).into()),
        reserved_at_ms: at_ms,
        expires_at_ms: at_ms,
        started_at_ms: Some(at_ms),
        ended_at_ms: Some(at_ms),
        ..v1::Receipt::default()
    };
    let mut document = receipt_document(closed.revision, &receipt);
    document["charged"] = true.into();
    Ok(call.answer_with(document, &quota))
}
