//! Converts one row of a CSV file into the description of a new API key: its tenant, user, expiry, labels and budgets.

use holdfast_client::{Key, Labels, Unit, new_secret};
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::ids::{CredentialId, LimitId, TenantId, UserId};
use holdfast_proto::ledger::limits::CREDENTIAL_LABEL_BYTES_MAX;
use holdfast_proto::ledger::plan::{LabelSource, Override, Plan};
use holdfast_spreadsheet::{DateFormat, NumberFormat, StringRecord, split_currency};
use jiff::tz::TimeZone;
use xxhash_rust::xxh3::xxh3_64;

use super::columns::{Column, Sheet, check_currency};

/// The most characters of a tenant and a user that go into an id.
const ID_CHARS_MAX: usize = 80;

pub(super) struct RowReader<'a> {
    columns: &'a [Column],
    /// How each column writes numbers and days.
    formats: Vec<(NumberFormat, DateFormat)>,
    plan: &'a Plan,
    /// The plan's name for tokens.
    unit_name: Option<String>,
    now_ms: u64,
}

fn parse_name<T: std::str::FromStr<Err: std::fmt::Display>>(what: &str, cell: &str) -> Result<T, String> {
    cell.parse().map_err(|error| format!("the {what} is wrong: {error}"))
}

fn is_formula_error(cell: &str) -> bool {
    matches!(cell, "#N/A" | "#NV") || (cell.starts_with('#') && cell.ends_with(['!', '?']))
}

/// Makes a key's id from its tenant and user, such as `web-ada-example.com`. If letters are lost, a hash keeps the ids
/// of different people apart.
fn make_id(tenant: &TenantId, user: &UserId) -> String {
    let names = format!("{}-{}", tenant.as_str(), user.as_str());
    let parts = names.split(|char: char| !(char.is_ascii_alphanumeric() || matches!(char, '.' | '_')));
    let id = parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("-").to_lowercase();
    let id = id.trim_start_matches(['.', '_', '-']);
    if names.is_ascii() && (1..=ID_CHARS_MAX).contains(&id.len()) {
        return id.to_owned();
    }
    format!("{id:.ID_CHARS_MAX$}-{:08x}", xxh3_64(names.as_bytes()) >> 32).trim_start_matches('-').to_owned()
}

impl<'a> RowReader<'a> {
    pub(super) fn new(sheet: &'a Sheet, plan: &'a Plan, unit_name: Option<String>, now_ms: u64) -> Self {
        let detect_format = |column| {
            let numbers = sheet.list_cells(column).map(|cell| split_currency(cell).0);
            (NumberFormat::detect(numbers, sheet.separator), DateFormat::detect(sheet.list_cells(column)))
        };
        let formats = (0..sheet.columns.len()).map(detect_format).collect();
        RowReader { columns: &sheet.columns, formats, plan, unit_name, now_ms }
    }

    pub(super) fn read(
        &self,
        cells: &StringRecord,
        default_tenant: Option<&TenantId>,
    ) -> Result<Key, String> {
        if cells.iter().skip(self.columns.len()).any(|cell| !cell.is_empty()) {
            return Err(
                "it has more cells than there are titles; put a cell with a comma in quotes".to_owned()
            );
        }

        // Read each cell by the kind of its column.
        let mut tenant = default_tenant.cloned();
        let mut user = None;
        let mut id = None;
        let mut descriptions = Vec::new();
        let mut expires_at_ms = None;
        let mut amounts = Vec::new();
        let mut labels = Vec::new();
        for ((column, (numbers, days)), cell) in self.columns.iter().zip(&self.formats).zip(cells) {
            match column {
                _ if cell.is_empty() => {}
                Column::Ignored => {}
                _ if is_formula_error(cell) => return Err(format!("it has the error {cell:?} of a formula")),
                Column::User => user = Some(parse_name("user", cell)?),
                Column::Tenant => tenant = Some(parse_name("tenant", cell)?),
                Column::Id => id = Some(cell.to_owned()),
                Column::Description => descriptions.extend(cell.split_whitespace()),
                Column::Expiry => expires_at_ms = self.read_expiry(cell, days)?,
                Column::Budget(limit) => {
                    let amount = self
                        .read_budget(cell, limit, numbers)
                        .map_err(|problem| format!("the budget {problem}"))?;
                    self.plan.limit(limit).map(|limit| limit.check_amount(amount)).transpose()?;
                    amounts.push((limit.clone(), amount));
                }
                Column::Label(name) => labels.push((name.as_str(), cell)),
            }
        }

        // Check that the row is complete, and make the key.
        let user = user.ok_or("it has no user; fill it in, or delete the row")?;
        let tenant = tenant
            .ok_or("it has no tenant; fill in a column with that title, or name a tenant for all rows")?;
        let id: CredentialId = parse_name("id", &id.unwrap_or_else(|| make_id(&tenant, &user)))?;
        // This only checks that a secret can be made for the id.
        new_secret(&id)?;
        let mut key = Key::new(id, Holder::Tenant { tenant, user: Some(user) });
        key.description = descriptions.join(" ");
        if key.description.len() > CREDENTIAL_LABEL_BYTES_MAX || key.description.contains(char::is_control) {
            return Err(format!(
                "the description must be text of at most {CREDENTIAL_LABEL_BYTES_MAX} bytes"
            ));
        }
        key.expires_at_ms = expires_at_ms;
        key.amounts = amounts;
        key.options.forward_only = true;
        key.options.labels = self.check_labels(labels)?;
        Ok(key)
    }

    fn check_labels(&self, pairs: Vec<(&str, &str)>) -> Result<Labels, String> {
        let labels = Labels::new(pairs).map_err(|error| error.to_string())?;
        self.plan.check_labels(&labels, LabelSource::Credential)?;
        for (name, label) in &self.plan.labels {
            if label.required && label.source == LabelSource::Credential && labels.get(name).is_none() {
                return Err(format!("the plan requires the label {name}; fill in a column with that title"));
            }
        }
        Ok(labels)
    }

    /// A key works until the end of its last day, in UTC.
    fn read_expiry(&self, cell: &str, days: &DateFormat) -> Result<Option<u64>, String> {
        if cell.eq_ignore_ascii_case("never") {
            return Ok(None);
        }
        let day = days.read(cell)?;
        let end = day
            .tomorrow()
            .and_then(|next| TimeZone::UTC.to_timestamp(next.into()))
            .map_err(|error| error.to_string())?;
        match u64::try_from(end.as_millisecond()) {
            Ok(end_ms) if end_ms > self.now_ms => Ok(Some(end_ms)),
            _ => Err(format!("the last day {day} has passed")),
        }
    }

    fn read_budget(&self, cell: &str, limit: &LimitId, numbers: &NumberFormat) -> Result<Override, String> {
        if cell.eq_ignore_ascii_case("unlimited") {
            return Ok(Override::Unlimited);
        }
        // In a list of people, a dash may mean no budget at all, or the usual one.
        if !cell.contains(|char: char| char.is_ascii_digit()) {
            return Err(
                "must be a number or unlimited; an empty cell gives the amount of the plan".to_owned()
            );
        }
        let unit = self.plan.limit(limit).map(|limit| limit.unit);
        let own_name = self.unit_name.as_deref().filter(|_| unit == Some(Unit::Tokens));
        let lower = cell.to_ascii_lowercase();
        let bare = own_name.or(unit.map(Unit::as_str)).and_then(|name| lower.strip_suffix(name));
        let cell = bare.filter(|_| unit != Some(Unit::Micros)).map_or(cell, str::trim_end);
        let (number, currency) = split_currency(cell);
        let amount = if unit == Some(Unit::Micros) {
            check_currency(currency, self.plan)?;
            // Six decimal places give millionths.
            numbers.read(&number, 6)?
        } else if currency.is_some() {
            return Err(format!("is money, but the limit {limit} counts no money"));
        } else {
            NumberFormat::parse_count(cell)?
        };
        let amount = u64::try_from(amount).map_err(|_| "is negative or too large")?;
        Ok(Override::Amount { amount, burst: None })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn any_user_gets_a_valid_id_and_any_budget_is_read_or_refused() {
        let plan = "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{ name: chat }]\nlimits:\n  \
                    own: { scope: tenant+key, unit: micros, period: { limit: 1 USD, every: month } }";
        let plan = Plan::parse(plan).unwrap();
        let pieces = ["a", "李", "é", ".", "_", "@", "-", "1", "000", ",", "$", "(", "E"];
        let mut keys = 0;
        for seed in 0..2_000 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let mut make_cell = |most| -> String {
                (0..random.random_range(1..most)).map(|_| *pieces.choose(&mut random).unwrap()).collect()
            };
            let text = format!("user;team;budget\n{};{};{}", make_cell(70), make_cell(4), make_cell(4));
            let sheet = Sheet::parse(&text, &plan).unwrap();
            match RowReader::new(&sheet, &plan, None, 0).read(&sheet.rows[0].1, None) {
                Ok(_) => keys += 1,
                Err(problem) => assert!(problem.starts_with("the budget"), "seed {seed}: {problem}"),
            }
        }
        assert!(keys > 100, "{keys}");
    }
}
