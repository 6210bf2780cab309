//! The check of a CSV file of keys. The caller creates the keys one by one, so that a failure loses no secret.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_client::Unit;
use holdfast_proto::documents;
use holdfast_proto::json::Instant;
use holdfast_proto::ledger::ids::LimitId;
use holdfast_proto::ledger::plan::{Override, Plan};
use holdfast_proto::money::short_decimal;
use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::fields::{Name, optional_name};
use super::problem::Answer;
use holdfast_review::{KeyFile, KeyRow};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct KeyFileUpload {
    /// The bytes of the file, in base64
    file: String,
    /// For rows without a tenant
    tenant: Option<Name>,
    /// Leave out the rows whose keys exist
    skip_existing: Option<bool>,
}

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
documents! {
    pub(super) struct KeyFileCheck::of(file: KeyFile, plan: &Plan) {
        /// Empty if there are problems
        keys: Vec<KeyFileRow> = file.rows.iter().map(|row| KeyFileRow::of(row, plan)).collect(),
        skipped: u64 = file.skipped as u64,
        problems: Vec<String> = file.problems,
        warnings: Vec<String> = file.warnings,
    }

    pub(super) struct KeyFileRow::of(row: &KeyRow, plan: &Plan) {
        row: u64 = row.number as u64,
        /// The amounts of the key, for people
        budget: Option<String> = row.describe_budget(plan),
        key: PlannedKey = PlannedKey::of(row, plan),
    }

    /// The body for `createKey`
    pub(super) struct PlannedKey::of(row: &KeyRow, plan: &Plan) {
        id: String = row.key.id.to_string(),
        tenant: String = row.tenant().to_owned(),
        user: String = row.user().to_owned(),
        description: String = row.key.description.clone(),
        labels: BTreeMap<String, String> =
            row.key.options.labels.iter().map(|(name, value)| (name.into(), value.into())).collect(),
        forward_only: bool = row.key.options.forward_only,
        expires_at: Option<Instant> = row.key.expires_at_ms.map(Instant),
        amounts: BTreeMap<String, String> = row.key.amounts.iter().map(|one| write_amount(one, plan)).collect(),
    }
}

fn write_amount((limit, amount): &(LimitId, Override), plan: &Plan) -> (String, String) {
    let is_money = plan.limit(limit).is_some_and(|limit| limit.unit == Unit::Micros);
    let text = match (amount, plan.currency.as_ref().filter(|_| is_money)) {
        (Override::Unlimited, _) => "unlimited".to_owned(),
        (Override::Amount { amount, .. }, Some(currency)) => format!("{} {currency}", short_decimal(*amount)),
        (Override::Amount { amount, .. }, None) => amount.to_string(),
    };
    (limit.to_string(), text)
}

pub(super) async fn check(call: &Call, upload: KeyFileUpload) -> Answer<KeyFileCheck> {
    let bytes = STANDARD.decode(&upload.file).map_err(|_| "file must be in base64")?;
    let tenant = optional_name("tenant", upload.tenant.as_deref())?;
    let plan = call.require_plan().await?;
    let skips_existing = upload.skip_existing == Some(true);
    let file = KeyFile::check(&call.client, &plan, &bytes, tenant.as_ref(), skips_existing).await?;
    Ok(KeyFileCheck::of(file, &plan))
}
