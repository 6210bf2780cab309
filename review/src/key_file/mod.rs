//! Checks a CSV file with one key for each person. The program and the console create the keys only if no row has a problem.

mod columns;
mod rows;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use holdfast_client::{CallError, Client, ErrorReason, Key};
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::plan::{Override, Plan, Wording};

use self::columns::Sheet;
use self::rows::RowReader;
use super::budgets::amount_text;
use super::{about_new_key, twins, unknown_tenant};

/// The largest file, in bytes and in keys.
pub const KEY_FILE_BYTES_MAX: usize = 512 << 10;
const KEYS_MAX: usize = 1_000;

/// So many keys are looked up at the same time.
const LOOKUPS_MAX: usize = 8;

/// The most tenants whose spelling is checked.
const TENANTS_CHECKED_MAX: usize = 50;

/// What a file would create.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct KeyFile {
    /// Empty if there are problems.
    pub rows: Vec<KeyRow>,
    /// The number of rows that are left out, because their keys exist.
    pub skipped: usize,
    /// Why no key may be created.
    pub problems: Vec<String>,
    /// What may not be meant.
    pub warnings: Vec<String>,
    wording: Wording,
}

/// A key to create.
#[derive(Debug)]
#[non_exhaustive]
pub struct KeyRow {
    /// Its row in the file, from 1.
    pub number: usize,
    /// It belongs to a user of a tenant.
    pub key: Key,
    wording: Wording,
}

/// The tenant and the user of a key. Both are empty if it is not a user's key.
fn list_names(key: &Key) -> [&str; 2] {
    match &key.holder {
        Holder::Tenant { tenant, user: Some(user) } => [tenant.as_str(), user.as_str()],
        _ => ["", ""],
    }
}

impl KeyRow {
    /// The tenant of the key.
    pub fn tenant(&self) -> &str {
        list_names(&self.key)[0]
    }

    /// The user of the key.
    pub fn user(&self) -> &str {
        list_names(&self.key)[1]
    }

    /// Its own amounts, for people.
    pub fn describe_budget(&self, plan: &Plan) -> Option<String> {
        let amounts = self.key.amounts.iter().map(|(limit, amount)| match (amount, plan.limit(limit)) {
            (Override::Amount { amount, .. }, Some(limit)) => {
                self.wording.rename_in(&amount_text(plan, limit.unit, *amount))
            }
            _ => "unlimited".to_owned(),
        });
        amounts.reduce(|all, next| format!("{all}, {next}"))
    }

    /// Whether another key belongs to the same tenant and user. The user's case is ignored, because the cluster may
    /// store users in lower case.
    fn has_holder_of(&self, other: &Key) -> bool {
        let [tenant, user] = list_names(other);
        tenant == self.tenant() && user.to_lowercase() == self.user().to_lowercase()
    }
}

impl KeyFile {
    /// Reads a file, and compares it with the keys that exist. `tenant` is for rows without one.
    ///
    /// # Errors
    /// The ledger cannot be read.
    pub async fn check(
        client: &Client,
        plan: &Plan,
        bytes: &[u8],
        tenant: Option<&TenantId>,
        skips_existing: bool,
    ) -> Result<KeyFile, CallError> {
        let mut file = KeyFile::default();
        file.wording.unit_name = client.unit_name().await.unwrap_or_default();
        if let Err(problem) = file.parse(bytes, plan, tenant, client.ask_ledger_ms().await) {
            file.problems.push(problem);
        }
        file.look_up_keys(client, skips_existing).await?;
        file.add_warnings(client, plan).await;
        if !file.problems.is_empty() {
            file.rows.clear();
        }
        Ok(file)
    }

    /// These warnings come first, because a long list may be cut.
    async fn warn_of_twins(&mut self, client: &Client) {
        let subjects: Vec<_> = self.rows.iter().map(|row| twins::to_subject(&row.key)).collect();
        let mut warnings = Vec::new();
        for twin in twins::search(client, subjects).await {
            if let Some(row) = self.rows.get(twin.subject as usize) {
                warnings.push(format!("row {}: {}", row.number, twin.warning));
            }
        }
        warnings.append(&mut self.warnings);
        self.warnings = warnings;
    }

    async fn add_warnings(&mut self, client: &Client, plan: &Plan) {
        self.warn_of_twins(client).await;
        let tenants: BTreeSet<&str> =
            self.rows.iter().map(KeyRow::tenant).filter(|name| !plan.tenants.contains_key(*name)).collect();
        for tenant in tenants.into_iter().take(TENANTS_CHECKED_MAX) {
            self.warnings.extend(unknown_tenant(client, plan, tenant).await);
        }
        let has_capitals = |row: &KeyRow| row.user().contains(char::is_uppercase);
        self.warn_of(
            has_capitals,
            "the user has capitals; without access.lower_case_users, each spelling has its own budget",
        );
        let first_amount = |row: &&KeyRow| {
            row.key.amounts.first().map(|(_, amount)| match amount {
                Override::Amount { amount, .. } => *amount,
                Override::Unlimited => 0,
            })
        };
        if let Some(largest) =
            self.rows.iter().max_by_key(first_amount).filter(|row| !row.key.amounts.is_empty())
        {
            let warnings = about_new_key(client, plan, &largest.key).await;
            let warnings = Vec::from_iter(warnings.iter().map(|warning| self.wording.rename_in(warning)));
            self.warnings.extend(warnings.iter().map(|warning| format!("row {}: {warning}", largest.number)));
            self.warn_of(
                |row| row.key.amounts.is_empty(),
                "the budget is empty, so the key gets the plan's amount, which may be unlimited",
            );
        }
    }

    fn warn_of(&mut self, applies: impl Fn(&KeyRow) -> bool, warning: &str) {
        let mut rows = self.rows.iter().filter(|row| applies(row));
        let Some(first) = rows.next() else { return };
        let others = match rows.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        self.warnings.push(format!("row {}{others}: {warning}", first.number));
    }

    fn parse(
        &mut self,
        bytes: &[u8],
        plan: &Plan,
        tenant: Option<&TenantId>,
        now_ms: u64,
    ) -> Result<(), String> {
        if bytes.len() > KEY_FILE_BYTES_MAX {
            return Err(format!("the file has more than {KEY_FILE_BYTES_MAX} bytes; split it"));
        }
        let sheet = Sheet::parse(&holdfast_spreadsheet::decode(bytes)?, plan)?;
        if !(1..=KEYS_MAX).contains(&sheet.rows.len()) {
            return Err(format!(
                "the file has {} rows below its titles; must have 1 to {KEYS_MAX}",
                sheet.rows.len()
            ));
        }
        if holdfast_config::decode(bytes.to_vec()).is_err() {
            self.warnings.push(
                "the file is read as Windows-1252; if names look wrong, save it as CSV UTF-8".to_owned(),
            );
        }
        if !sheet.ignored_titles.is_empty() {
            self.warnings.push(format!("these columns are ignored: {}", sheet.ignored_titles.join(", ")));
        }
        self.read_rows(&sheet, plan, tenant, now_ms);
        Ok(())
    }

    /// Makes a key of each row, or notes the problem of the row.
    fn read_rows(&mut self, sheet: &Sheet, plan: &Plan, tenant: Option<&TenantId>, now_ms: u64) {
        let reader = RowReader::new(sheet, plan, self.wording.unit_name.clone(), now_ms);
        let mut rows_by_id = BTreeMap::new();
        for (number, cells) in &sheet.rows {
            let key =
                reader.read(cells, tenant).and_then(|key| match rows_by_id.insert(key.id.clone(), number) {
                    Some(earlier) => Err(format!(
                        "row {earlier} has the key {} too; delete one, or add a column id",
                        key.id
                    )),
                    None => Ok(key),
                });
            match key {
                Ok(key) => self.rows.push(KeyRow { number: *number, key, wording: self.wording.clone() }),
                Err(problem) => self.problems.push(format!("row {number}: {problem}")),
            }
        }
    }

    async fn look_up_keys(&mut self, client: &Client, skips_existing: bool) -> Result<(), CallError> {
        let mut existing = Vec::new();
        for rows in self.rows.chunks(LOOKUPS_MAX) {
            for found in join_all(rows.iter().map(|row| client.key(&row.key.id))).await {
                existing.push(match found {
                    Err(error) if error.reason() == Some(ErrorReason::NotFound) => None,
                    found => Some(found?),
                });
            }
        }
        for (row, existing) in std::mem::take(&mut self.rows).into_iter().zip(existing) {
            let what = format!("row {}: the key {}", row.number, row.key.id);
            match existing.map(|key| row.has_holder_of(&key)) {
                None => self.rows.push(row),
                Some(true) if skips_existing => self.skipped += 1,
                Some(true) => self
                    .problems
                    .push(format!("{what} exists already; delete the row, or skip existing keys")),
                Some(false) => {
                    self.problems.push(format!("{what} belongs to somebody else; give the row another id"))
                }
            }
        }
        Ok(())
    }
}
