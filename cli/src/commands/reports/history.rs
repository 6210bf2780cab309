//! `holdfast history`: shows ended reservations, events and statements. They come from the usage record. Entries that
//! are older than the usage record come from the history index of one cluster member.

use std::collections::BTreeMap;

use holdfast_ledger::ids::ReservationId;
use holdfast_proto::json;
use holdfast_proto::v1;
use holdfast_proto::v1::history_entry::What;
use serde_json::{Map, Value, json};

use crate::calls;
use crate::commands::labels::{LabelArgs, has_all};
use crate::commands::money;
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, document, group_digits};
use crate::parse;
use crate::settings::Settings;
use crate::show::{Money, instant, join_with_space, labels_text, name, one_line, state, unit};

/// Default number of entries: a few screens.
const ENTRIES_DEFAULT: u32 = 100;

/// Options of `history`.
#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(group = clap::ArgGroup::new("of").required(true).args(["id", "tenant"]))]
#[command(mut_arg("labels", |arg| arg.help("Of the entries that are read, show only those with this label, for example run=r1; may be repeated")))]
pub struct Args {
    /// A reservation's id
    id: Option<ReservationId>,
    /// Show all entries of this tenant
    #[arg(long)]
    tenant: Option<String>,
    #[command(flatten)]
    labels: LabelArgs,
    /// Only entries of the last DURATION, for example 2h
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    since: Option<u64>,
    /// Only entries from this revision on
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    from: u64,
    /// Maximum number of entries to show; more if one revision has more
    #[arg(long, value_name = "N", default_value_t = ENTRIES_DEFAULT, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    most: u32,
}

/// Shows what the first member that answers has.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let of = match (&args.id, &args.tenant) {
        (Some(id), _) => v1::read_history_request::Of::Reservation(id.to_string()),
        (None, Some(tenant)) => v1::read_history_request::Of::Tenant(tenant.clone()),
        (None, None) => {
            return Err(Failure::usage("no subject is given: name a reservation's id or a --tenant"));
        }
    };
    let labels = args.labels.to_wire()?;
    let client = calls::client(settings)?;
    let now_ms = if args.since.is_some() { client.ask_ledger_ms().await } else { 0 };
    let request = v1::ReadHistoryRequest {
        of: Some(of),
        from_revision: args.from,
        since_ms: args.since.map_or(0, |ms| now_ms.saturating_sub(ms)),
        entries_max: args.most,
    };
    let mut answer = client.history(request).await.map_err(|error| calls::failure("history", error))?;
    let next = answer.entries.last().map_or(0, |entry| entry.revision + 1);
    answer.entries.retain(|entry| has_all(labels_of(entry), &labels));
    let document = document! {
        node: answer.node_id,
        complete_from_revision: answer.complete_from_revision,
        statements_from_revision: answer.statements_from_revision,
        indexed_revision: answer.indexed_revision,
        more: answer.more,
        next_revision?: answer.more.then_some(next),
        entries: Vec::from_iter(answer.entries.iter().map(entry_document)),
    };
    let money = money::load_format(settings, &client, answer.entries.iter().map(unit_of)).await;
    settings.output.show(&document, || text(&answer, next, &money))
}

fn labels_of(entry: &v1::HistoryEntry) -> &[v1::Label] {
    match &entry.what {
        Some(What::Ended(receipt)) => &receipt.labels,
        Some(What::Statement(statement)) => statement.subject.as_ref().map_or(&[], |subject| &subject.labels),
        Some(What::Event(event)) => &event.labels,
        None => &[],
    }
}

/// The unit of the amounts that an entry's row shows.
fn unit_of(entry: &v1::HistoryEntry) -> i32 {
    match &entry.what {
        Some(What::Event(event)) if super::has_money(&event.kind, &event.text) => v1::Unit::Micros as i32,
        Some(What::Statement(statement)) => statement.unit,
        _ => v1::Unit::Unspecified as i32,
    }
}

fn entry_document(entry: &v1::HistoryEntry) -> Map<String, Value> {
    let what = match &entry.what {
        Some(What::Ended(receipt)) => {
            json!({"kind": "RESERVATION", "at_ms": entry.at_ms, "reservation": json::Receipt::of(entry.revision, receipt)})
        }
        Some(What::Event(event)) => json!({
            "kind": event.kind,
            "at_ms": entry.at_ms,
            "revision": entry.revision,
            "sequence": event.sequence,
            "tenant": event.tenant,
            "user": event.user,
            "limit": event.limit,
            "text": event.text,
        }),
        Some(What::Statement(statement)) => {
            let subject = statement.subject.clone().unwrap_or_default();
            let columns: BTreeMap<_, _> = statement.columns.iter().collect();
            let of_statement = json!({
                "kind": "STATEMENT",
                "at_ms": entry.at_ms,
                "revision": entry.revision,
                "lane": if statement.shadow { "shadow" } else { "enforced" },
                "unit": unit(statement.unit),
                "generation": statement.generation,
                "epoch": statement.epoch_start_ms.map(instant),
                "columns": columns,
            });
            document! { ..json::SubjectNames::of(&subject), ..of_statement, }.into()
        }
        None => json!({"kind": "UNKNOWN_TO_THIS_VERSION", "at_ms": entry.at_ms, "revision": entry.revision}),
    };
    document! { ..what, labels?: json::Labels::of(labels_of(entry)) }
}

/// `next`: the revision after the last entry that was read.
fn text(answer: &v1::ReadHistoryResponse, next: u64, money: &Money) -> String {
    let mut rows = Rows::new(["revision", "time", "what", "who", "detail"]);
    for entry in &answer.entries {
        let (what, who, detail) = match &entry.what {
            Some(What::Ended(receipt)) => (
                state(receipt.state).to_owned(),
                format_subject(&receipt.tenant, receipt.user.as_deref().unwrap_or("")),
                receipt.id.clone(),
            ),
            Some(What::Event(event)) => {
                let text = match event.limit.as_str() {
                    "" => money.rewrite_text(&event.text),
                    limit => money.rewrite_event_text(limit, &event.text),
                };
                let text = one_line(&text);
                let detail = [event.limit.as_str(), &text].join(" ").trim().to_owned();
                (event.kind.clone(), format_subject(&event.tenant, &event.user), detail)
            }
            Some(What::Statement(statement)) => {
                let subject = statement.subject.clone().unwrap_or_default();
                let who =
                    format_subject(&subject.tenant.unwrap_or_default(), &subject.user.unwrap_or_default());
                ("STATEMENT".to_owned(), who, statement_detail(&subject.limit, statement, money))
            }
            None => ("UNKNOWN_TO_THIS_VERSION".to_owned(), String::new(), String::new()),
        };
        let who = join_with_space(&who, &labels_text(labels_of(entry)));
        rows.add([group_digits(entry.revision), instant(entry.at_ms), what, who, detail]);
    }
    let mut text = if answer.entries.is_empty() { "no entries found\n".to_owned() } else { rows.text() };
    if answer.more {
        text.push_str(&format!("there are more entries: continue with --from {next}\n"));
    }
    text.push_str(&describe_coverage(answer));
    text
}

/// Limit, epoch and columns of a statement.
fn statement_detail(limit: &str, statement: &v1::HistoryStatement, money: &Money) -> String {
    let money = money.for_past_amounts(limit);
    let epoch = statement.epoch_start_ms.map_or_else(|| "continuous".to_owned(), instant);
    let lane = if statement.shadow { " in shadow" } else { "" };
    let columns: BTreeMap<_, _> = statement.columns.iter().collect();
    let sum = |sum: &str| money.sum(statement.unit, sum);
    let columns: Vec<_> = columns.iter().map(|(name, digits)| format!("{name} {}", sum(digits))).collect();
    format!("{limit}{lane} {epoch} {}: {}", money.unit(statement.unit), columns.join(", "))
}

/// The range of revisions for which the index is complete.
fn describe_coverage(answer: &v1::ReadHistoryResponse) -> String {
    let v1::ReadHistoryResponse { node_id, complete_from_revision: from, .. } = *answer;
    let v1::ReadHistoryResponse { statements_from_revision: statements, indexed_revision: to, .. } = *answer;
    if from == 0 {
        return format!("index of node {node_id}: may be incomplete for all revisions\n");
    }
    let later = if statements > from { format!(" (statements from {statements})") } else { String::new() };
    format!("index of node {node_id}: complete from revision {from}{later} to {to}\n")
}

fn format_subject(tenant: &str, user: &str) -> String {
    if user.is_empty() { name(tenant) } else { format!("{}/{}", name(tenant), name(user)) }
}
