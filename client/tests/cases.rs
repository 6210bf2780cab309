//! The table of cases for lost answers, `sdk/cases.json`, which all clients run. The stand-in for a member gives the answers of the
//! table in the form of the gRPC API.

use std::fs;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use holdfast_client::v1::ReservationState;
use holdfast_client::v1::batch_command::Command as Wire;
use holdfast_client::{
    Amounts, CallError, Client, Decided, Done, ErrorReason, Failure, Receipt, Request, ReservationId, Unit,
    v1,
};
use holdfast_proto::ledger::answer::State;
use holdfast_proto::words::Word;
use serde_json::Value;

use crate::support;
use crate::support::{Fake, ReceivedCommand, TIMEOUT};

const TABLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../sdk/cases.json");
const ID: &str = "01ARZ3NDEKTSV4RRFFQ69G5FAV";

/// The calls of the table that the crate has.
const CALLS: [&str; 5] = ["reserve", "start", "settle", "release", "renew"];

/// The cases that cannot exist here, and why.
const ABSENT: [(&str, &str); 1] = [(
    "the answer to a report is lost: the same report counts once",
    "the crate has no call for a report: the gateway makes one of a reserve and a settlement, whose answers other cases lose",
)];

/// How long a member may take to answer if a case has a late answer. Longer in each round, since a busy machine needs more time.
const ATTEMPT: Duration = Duration::from_millis(200);
const ROUNDS: [u32; 3] = [1, 4, 16];

/// A command that the member got.
#[derive(Debug, PartialEq)]
struct Got {
    step: &'static str,
    id: String,
    /// Without the number of the attempt, which grows.
    content: Wire,
}

impl Got {
    fn of(received: &ReceivedCommand) -> Got {
        let mut content = received.command.command.clone().unwrap();
        if let Wire::Reserve(reserve) = &mut content {
            reserve.attempt = 0;
        }
        let step = match &content {
            Wire::Reserve(_) => "reserve",
            Wire::Start(_) => "start",
            Wire::Settle(_) => "settle",
            Wire::Release(_) => "release",
            Wire::Renew(_) => "renew",
            Wire::Correct(_) | Wire::ReportUnknown(_) => "none of the table",
        };
        Got { step, id: received.id(), content }
    }
}

fn state_of(body: &Value) -> Option<ReservationState> {
    let state = body["state"].as_str()?;
    Some(ReservationState::from_str_name(&format!("RESERVATION_STATE_{state}")).unwrap())
}

/// The failure that an answer of the HTTP API stands for. `None` if it has no reason: then a proxy has answered.
fn failure_of(answer: &Value) -> Option<Failure> {
    let body = &answer["body"];
    let reason = match body["reason"].as_str()? {
        "REJECTED" => ErrorReason::RejectedSpent,
        reason => reason.parse().unwrap(),
    };
    let mut failure = Failure::new(reason, "for a test");
    failure.facts.state = state_of(body).and_then(|state| State::of_number(state as i32));
    let seconds = answer["headers"]["Retry-After"].as_str().map(|text| text.parse::<u64>().unwrap());
    let wait_ms = body["retry_after_ms"].as_u64().or(seconds.map(|seconds| seconds * 1_000));
    Some(wait_ms.into_iter().fold(failure, Failure::with_retry_after))
}

async fn give(received: &ReceivedCommand, answer: &Value) {
    let is = |name: &str| answer[name] == true;
    if is("late") {
        return;
    }
    if is("cut") {
        // gRPC passes on whole messages only, so half an answer is one without its receipt.
        let half = v1::CommandAnswer { revision: 1, digest: None, outcome: None };
        return received.answer_with(half).await;
    }
    if let Some(failure) = failure_of(answer) {
        return received.refuse(failure).await;
    }
    match state_of(&answer["body"]) {
        Some(state) => {
            let receipt = v1::Receipt { state: state as i32, ..received.receipt() };
            let done = v1::command_answer::Outcome::Receipt(receipt);
            received.answer_with(v1::CommandAnswer { revision: 1, digest: None, outcome: Some(done) }).await;
        }
        // The answer is lost, or a proxy has answered.
        None => received.end_stream().await,
    }
}

/// Gives the answers in their order. The last one repeats.
async fn answer(member: &mut Fake, answers: &[Value], got: &mut Vec<Got>) -> ! {
    loop {
        let received = member.next().await;
        let answer = answers.get(got.len()).or(answers.last()).unwrap();
        got.push(Got::of(&received));
        give(&received, answer).await;
    }
}

/// Makes the call of a case.
async fn call(client: &Client, name: &str) -> Result<(), CallError> {
    let id: ReservationId = ID.parse().unwrap();
    if name == "reserve" {
        let request = Request::new("acme", "chat.generate").tokens(600).id(id);
        return client.reserve(request).await.map(|reservation| drop(reservation.detach()));
    }
    let (state, operation) = match name {
        "settle" => (ReservationState::Started, Some("op-1".to_owned())),
        _ => (ReservationState::Reserved, None),
    };
    let receipt = support::receipt(ID.to_owned(), state, operation);
    let done = Done::Receipt(Box::new(Receipt::try_from(receipt).unwrap()));
    let decided = Decided { revision: 1, digest: None, done, quota: Vec::new() };
    let mut reservation = client.adopt(decided).unwrap();
    let ended = match name {
        "start" => reservation.start("op-1").await,
        "settle" => reservation.settle(Amounts::NONE.with(Unit::Tokens, 212)).await,
        "release" => reservation.release().await,
        "renew" => reservation.renew(Duration::from_mins(1)).await,
        other => panic!("the runner does not know the call {other}"),
    };
    let ended = ended.map(|_| ());
    reservation.detach();
    ended
}

/// The outcome in the table's words.
fn outcome_of(ended: &Result<(), CallError>) -> &'static str {
    match ended {
        Ok(()) => "done",
        Err(CallError::Rejected(failure))
            if matches!(failure.reason, ErrorReason::Conflict | ErrorReason::WrongState) =>
        {
            "invalid"
        }
        Err(CallError::Rejected(_)) => "rejected",
        Err(CallError::Invalid(_)) => "invalid",
        Err(CallError::Unavailable(_)) => "unavailable",
        Err(CallError::Unknown(_)) => "unknown",
    }
}

/// Plays a case. Returns what is wrong.
async fn play(case: &Value, deadline: Duration, round: u32) -> Option<String> {
    let (outcome, answers) = (case["outcome"].as_str().unwrap(), case["answers"].as_array().unwrap());
    let mut wanted: Vec<&str> =
        case["requests"].as_array().unwrap().iter().map(|step| step.as_str().unwrap()).collect();
    let repeats = wanted.last() == Some(&"...");
    // Only these outcomes need the end of the deadline.
    let deadline = if ["unavailable", "unknown"].contains(&outcome) { deadline * round } else { TIMEOUT };
    let has_late = answers.iter().any(|answer| answer["late"] == true);
    let attempt = if has_late { ATTEMPT * round } else { TIMEOUT };

    let mut member = Fake::spawn().await;
    let builder = Client::builder([&member.address]).deadline(deadline).attempt_timeout(attempt);
    let client = builder.connect_lazy().unwrap();
    let (mut got, began) = (Vec::new(), Instant::now());
    let ended = tokio::select! {
        ended = call(&client, case["call"].as_str().unwrap()) => ended,
        never = answer(&mut member, answers, &mut got) => match never {},
    };
    let took = began.elapsed();
    client.close().await;

    if repeats {
        wanted.pop();
        while wanted.len() < got.len() {
            wanted.extend(wanted.last().copied());
        }
    }
    let reason = ended.as_ref().err().and_then(CallError::reason).map(ErrorReason::as_str);
    let is_same = |one: &Got| got.iter().all(|other| other.step != one.step || other == one);
    let is_right = outcome_of(&ended) == outcome
        && (case["reason"].is_null() || case["reason"].as_str() == reason)
        && got.iter().map(|got| got.step).eq(wanted.iter().copied())
        && got.iter().all(|got| got.id == ID && is_same(got))
        && took >= Duration::from_millis(case["waits_ms"].as_u64().unwrap_or(0))
        && (repeats || member.nothing_came());
    (!is_right).then(|| format!("{}: {ended:?} after {took:?} and {got:#?}", case["name"]))
}

fn table() -> Value {
    serde_json::from_str(&fs::read_to_string(TABLE).unwrap()).unwrap()
}

#[tokio::test]
async fn lost_late_repeated_and_changed_answers() {
    let table = table();
    let deadline = Duration::from_millis(table["deadline_ms"].as_u64().unwrap());
    let cases = table["cases"].as_array().unwrap().iter();
    let mut left: Vec<&Value> =
        cases.filter(|case| ABSENT.iter().all(|(name, _)| case["name"] != *name)).collect();
    assert!(left.len() > 20, "{}", left.len());
    let mut wrong = Vec::new();
    for round in ROUNDS {
        // At the same time, since some cases last until the deadline.
        let played = join_all(left.iter().map(|case| play(case, deadline, round))).await;
        left =
            left.into_iter().zip(&played).filter_map(|(case, wrong)| wrong.as_ref().map(|_| case)).collect();
        wrong = played.into_iter().flatten().collect();
        if wrong.is_empty() {
            return;
        }
    }
    panic!("{}", wrong.join("\n"));
}

/// A new case must run here, or be listed with its reason.
#[test]
fn every_case_runs_or_says_why_it_cannot() {
    let table = table();
    let cases = table["cases"].as_array().unwrap().iter();
    let is_known = |case: &&Value| CALLS.iter().any(|call| case["call"] == *call);
    let others: Vec<&str> =
        cases.filter(|case| !is_known(case)).map(|case| case["name"].as_str().unwrap()).collect();
    assert_eq!(others, ABSENT.map(|(name, _)| name));
}
