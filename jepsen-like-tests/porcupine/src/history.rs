//! Reads the lines of a history, and makes calls of the model from them. `TESTING.md` describes the format.

use std::collections::{BTreeMap, HashMap};
use std::io::BufRead;

use porcupine_rs::Operation;
use serde::Deserialize;

use crate::model::{Act, Budget, Call, Reservation};
use crate::{BUDGET_LIMIT, BUDGET_ROUTE};

#[derive(Deserialize)]
struct Line {
    id: String,
    op: String,
    tenant: Option<String>,
    route: Option<String>,
    amounts: Option<Amounts>,
    actual: Option<Amounts>,
    invoked_us: i64,
    returned_us: Option<i64>,
    outcome: Outcome,
    answered: Option<Answer>,
}

#[derive(Clone, Copy, Deserialize)]
struct Amounts {
    #[serde(default)]
    tokens: u64,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Ok,
    Rejected,
    Unavailable,
    Unknown,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Answer {
    Receipt { state: String, reserved: Amounts, actual: Option<Amounts> },
    Tombstone,
    Absent,
    Refused { reason: String, limit: Option<String> },
    Frozen {},
    Unfrozen {},
    Published {},
}

/// The calls on each tenant's budget. The lines are in the order of invocation, so a reserve precedes the other calls with its id.
pub(crate) fn read(history: impl BufRead) -> Result<BTreeMap<String, Vec<Operation<Budget>>>, String> {
    // For each reservation id: the line number of its first reserve, which is its id in the model, and its tenant.
    let mut known: HashMap<String, (usize, String)> = HashMap::new();
    let mut budgets: BTreeMap<String, Vec<Operation<Budget>>> = BTreeMap::new();
    let mut last_us = i64::MIN;
    for (number, text) in (1..).zip(history.lines()) {
        let at_line = |why: String| format!("line {number}: {why}");
        let text = text.map_err(|error| at_line(error.to_string()))?;
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.is_empty() {
            continue;
        }
        let line: Line = serde_json::from_str(text).map_err(|error| at_line(error.to_string()))?;
        if line.invoked_us < last_us || line.returned_us.is_some_and(|returned| returned < line.invoked_us) {
            return Err(at_line("the times go back. Sort the lines by invoked_us".into()));
        }
        last_us = line.invoked_us;
        if let (Some(tenant), "reserve", Some(BUDGET_ROUTE)) =
            (&line.tenant, &*line.op, line.route.as_deref())
        {
            known.entry(line.id.clone()).or_insert_with(|| (number, tenant.clone()));
        }
        if let Some((id, tenant)) = known.get(&line.id) {
            budgets.entry(tenant.clone()).or_default().extend(line.operation(*id).map_err(at_line)?);
        }
    }
    for calls in budgets.values_mut() {
        allow_for_retries(calls);
    }
    Ok(budgets)
}

impl Line {
    /// `None`: the call had no effect, and its answer says nothing about the budget.
    fn operation(&self, id: usize) -> Result<Option<Operation<Budget>>, String> {
        let tokens = |amounts: Option<Amounts>| amounts.map(|of| of.tokens).ok_or("the amounts are missing");
        let act = match self.op.as_str() {
            "reserve" => Act::Reserve(tokens(self.amounts)?),
            "settle" => Act::Settle(tokens(self.actual)?),
            "release" => Act::Release,
            "start" | "get" => Act::Read,
            other => return Err(format!("the model has no call {other:?}")),
        };
        let answer = match (self.outcome, &self.answered, act) {
            (Outcome::Unknown, _, Act::Read) | (Outcome::Unavailable, ..) => return Ok(None),
            (Outcome::Unknown, ..) => None,
            (_, Some(Answer::Receipt { state, reserved, actual }), _) => Some(match state.as_str() {
                "RESERVED" | "STARTED" => Reservation::Held(reserved.tokens),
                "SETTLED" => Reservation::Settled(tokens(*actual)?),
                "RELEASED" => Reservation::Released,
                other => return Err(format!("the model has no state {other:?}")),
            }),
            (_, Some(Answer::Tombstone), _) => Some(Reservation::Released),
            (_, Some(Answer::Absent), _) => Some(Reservation::Absent),
            (_, Some(Answer::Refused { reason, .. }), Act::Read) if reason == "NOT_FOUND" => {
                Some(Reservation::Absent)
            }
            (_, Some(Answer::Refused { limit: Some(limit), .. }), Act::Reserve(_))
                if limit == BUDGET_LIMIT =>
            {
                Some(Reservation::Absent)
            }
            (Outcome::Rejected, ..) => return Ok(None),
            (Outcome::Ok, ..) => return Err("the call is ok, but has no answer about its reservation".into()),
        };
        // A call with an unknown outcome may take effect at any later time. After all other calls, that is the same as never.
        let return_time = answer.and(self.returned_us).unwrap_or(i64::MAX);
        let op = Call { id, act, answer };
        Ok(Some(Operation { client_id: None, call_time: self.invoked_us, return_time, op, metadata: None }))
    }
}

/// A client repeats a reserve whose answer is lost. If the repeat is refused, the first attempt may still hold tokens for a moment,
/// until the client releases them. So a refusal is also right if it needs the tokens of the refused calls that overlap with it.
fn allow_for_retries(calls: &mut [Operation<Budget>]) {
    let refusal = |(at, call): (usize, &Operation<Budget>)| match (call.op.act, call.op.answer) {
        (Act::Reserve(tokens), Some(Reservation::Absent)) => {
            Some((at, call.call_time, call.return_time, tokens))
        }
        _ => None,
    };
    // Each refusal is (index of the call, call time, return time, tokens).
    let refusals: Vec<(usize, i64, i64, u64)> = calls.iter().enumerate().filter_map(refusal).collect();
    for (at, from, to, _) in &refusals {
        let overlapping = refusals.iter().filter(|other| other.1 <= *to && other.2 >= *from);
        calls[*at].op.act = Act::Reserve(overlapping.map(|other| other.3).fold(0, u64::saturating_add));
    }
}
