//! Finds the row of column titles in a CSV file from which API keys are created, and decides what each column means.

use holdfast_config::{Suspects, cut_secrets};
use holdfast_proto::ledger::ids::LimitId;
use holdfast_proto::ledger::labels::KEY;
use holdfast_proto::ledger::plan::{LabelSource, Limit, Plan};
use holdfast_spreadsheet::{SEPARATORS, StringRecord, read_records, split_currency};

/// A heading or a note may stand above the titles.
const LINES_ABOVE_MAX: usize = 20;

const USER_TITLES: [&str; 4] = ["user", "username", "userid", "login"];
const EMAIL_TITLES: [&str; 3] = ["email", "emailaddress", "mail"];

/// An unknown title with one of these parts is an error. To ignore its column might give keys more than was meant.
const RISKY_PARTS: [&str; 6] = ["bud", "limit", "amount", "exp", "valid", "until"];

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Column {
    User,
    Tenant,
    Id,
    Description,
    Expiry,
    Budget(LimitId),
    Label(String),
    Ignored,
}

/// The cells of a file.
pub(super) struct Sheet {
    pub(super) separator: u8,
    pub(super) columns: Vec<Column>,
    pub(super) ignored_titles: Vec<String>,
    /// The rows below the titles that are not empty, with their numbers.
    pub(super) rows: Vec<(usize, StringRecord)>,
}

/// `E-Mail` and `email` are the same title.
fn simplify(title: &str) -> String {
    title.chars().filter(|char| char.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

fn has_title(titles: &StringRecord, wanted: &[&str]) -> bool {
    titles.iter().any(|title| wanted.contains(&simplify(title).as_str()))
}

impl Sheet {
    pub(super) fn parse(text: &str, plan: &Plan) -> Result<Sheet, String> {
        let found = SEPARATORS.into_iter().find_map(|separator| {
            let mut first = read_records(text, separator).take(LINES_ABOVE_MAX);
            let titles =
                first.find(|(_, cells)| has_title(cells, &USER_TITLES) || has_title(cells, &EMAIL_TITLES));
            Some((separator, titles?))
        });
        let (separator, (title_row, titles)) = found.ok_or(
            "no row has the title user or email; write titles such as user,tenant,budget above the columns",
        )?;
        let has_users = has_title(&titles, &USER_TITLES);
        let mut columns = Vec::new();
        let mut ignored_titles = Vec::new();
        for title in &titles {
            let shown = format!("{:?}", cut_secrets(title, Suspects::Keys));
            let column = read_title(title, has_users, plan)
                .map_err(|problem| format!("row {title_row}: the title {shown} {problem}"))?;
            if column == Column::Ignored {
                ignored_titles.extend((!title.is_empty()).then_some(shown));
            } else if column != Column::Description && columns.contains(&column) {
                return Err(format!(
                    "row {title_row}: the title {shown} means the same as an earlier one; delete one column"
                ));
            }
            columns.push(column);
        }
        let is_entry = |(row, cells): &(usize, StringRecord)| {
            *row > title_row && *cells != titles && cells.iter().any(|cell| !cell.is_empty())
        };
        Ok(Sheet {
            separator,
            columns,
            ignored_titles,
            rows: read_records(text, separator).filter(is_entry).collect(),
        })
    }

    pub(super) fn list_cells(&self, column: usize) -> impl Iterator<Item = &str> {
        self.rows.iter().filter_map(move |(_, cells)| cells.get(column))
    }
}

/// `has_users`: the file has a column of users, so its e-mail addresses are not the users.
fn read_title(title: &str, has_users: bool, plan: &Plan) -> Result<Column, String> {
    let word = simplify(title);
    let key_limits: Vec<&Limit> =
        plan.limits.iter().filter(|limit| limit.labels.iter().any(|label| label == KEY)).collect();
    let mut labels = plan.labels.iter().filter(|(_, label)| label.source == LabelSource::Credential);
    if let Some((name, _)) = labels.find(|(name, _)| simplify(name) == word) {
        return Ok(Column::Label(name.clone()));
    }
    if let Some(limit) = key_limits.iter().find(|limit| simplify(limit.id.as_str()) == word) {
        return Ok(Column::Budget(limit.id.clone()));
    }
    Ok(match word.as_str() {
        word if USER_TITLES.contains(&word) || (!has_users && EMAIL_TITLES.contains(&word)) => Column::User,
        "tenant" | "team" => Column::Tenant,
        "id" | "keyid" => Column::Id,
        "name" | "fullname" | "firstname" | "lastname" | "description" => Column::Description,
        "expires" | "expiresat" | "expiry" => Column::Expiry,
        // `budget` alone, or followed by the three letters of a currency.
        word if word.starts_with("budget") && matches!(word.len() - "budget".len(), 0 | 3) => {
            let rest = title.to_lowercase().replace("budget", "");
            check_currency(split_currency(&rest).1, plan)?;
            Column::Budget(choose_budget(&key_limits)?)
        }
        word if RISKY_PARTS.iter().any(|part| word.contains(part)) => {
            return Err(
                "is unknown; write budget, expires or the id of a limit of keys, or delete the column"
                    .to_owned(),
            );
        }
        _ => Column::Ignored,
    })
}

/// The limit that the title `budget` means. A rate is no budget.
fn choose_budget(key_limits: &[&Limit]) -> Result<LimitId, String> {
    let budgets: Vec<&LimitId> =
        key_limits.iter().filter(|limit| limit.shape.calendar().is_some()).map(|limit| &limit.id).collect();
    match budgets[..] {
        [only] => Ok(only.clone()),
        [] => Err(
            "needs a limit with `scope: tenant+key` and a period; add one to the plan, or delete the column"
                .to_owned(),
        ),
        _ => {
            let ids: Vec<&str> = budgets.iter().map(|id| id.as_str()).collect();
            Err(format!("fits several limits; write one of them as the title: {}", ids.join(", ")))
        }
    }
}

/// `written`: a sign or three letters.
pub(super) fn check_currency(written: Option<String>, plan: &Plan) -> Result<(), String> {
    let plan_currency = plan.currency.as_deref().unwrap_or("none").to_uppercase();
    let fits = |written: &String| match written.as_str() {
        "$" => plan_currency.ends_with('D'),
        "€" => plan_currency == "EUR",
        "£" => plan_currency == "GBP",
        "¥" => plan_currency == "JPY" || plan_currency == "CNY",
        letters => letters.eq_ignore_ascii_case(&plan_currency),
    };
    match written.filter(|written| !fits(written)) {
        Some(written) => Err(format!(
            "has the currency {}, but that of the plan is {plan_currency}",
            written.to_uppercase()
        )),
        None => Ok(()),
    }
}
