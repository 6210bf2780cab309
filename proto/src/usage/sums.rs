//! Reads those fields of a stored row of the usage record that a node needs for its indexes and for the sums in
//! reports. Every node does this for every row, so nothing is allocated.

use holdfast_ledger::Unit;

use super::CLASSES;
use super::row::field;
use crate::field::FieldError;
use crate::raw_fields::{Fields, Value, put_bytes, put_message, put_optional_number, read_amounts};
use crate::v1::UsageKind;

/// The names of the sums. The last ones are the [`CLASSES`] of tokens.
pub const SUMS: [&str; 13] = [
    "rows",
    "requests",
    "tokens",
    "micros",
    "refused",
    "input_tokens",
    "output_tokens",
    "cached_tokens",
    "reasoning_tokens",
    "cache_write_tokens",
    "cache_write_hour_tokens",
    "audio_input_tokens",
    "audio_output_tokens",
];

/// The index of the first class of tokens in [`SUMS`].
pub(super) const FIRST_CLASS: usize = SUMS.len() - CLASSES.len();
/// The index of `rows` in `SUMS`.
const ROW_COUNT: usize = 0;
/// The index of `requests` in `SUMS`. `tokens` and `micros` follow it.
const FIRST_UNIT: usize = 1;
/// The index of `refused` in `SUMS`.
const REFUSED_COUNT: usize = 4;

/// A number for each of [`SUMS`].
pub type Sums = [i128; SUMS.len()];

/// The parts of a stored row that sums and indexes use. Empty bytes: the row has no such value.
#[derive(Clone, Debug, Default)]
pub struct RowSummary<'a> {
    /// The number of its `UsageKind`.
    pub kind: i32,
    /// When it was booked, ms.
    pub at_ms: u64,
    /// Its tenant.
    pub tenant: &'a [u8],
    /// Its user.
    pub user: &'a [u8],
    /// Its id, the provider's id of the request, and the trace id.
    pub ids: [&'a [u8]; 3],
    /// What it adds to the sums.
    pub sums: Sums,
}

impl<'a> RowSummary<'a> {
    /// Reads a row. Also overwrites `key` with an encoded `UsageRow` that has only the columns by which reports can
    /// group. Rows with the same key are added together.
    pub fn of(row: &'a [u8], key: &mut Vec<u8>) -> Result<RowSummary<'a>, FieldError> {
        let mut summary = RowSummary::default();
        let mut fields = Fields(row);
        let mut details = &[][..];
        let mut has_reason = false;
        key.clear();
        loop {
            let rest = fields.0;
            let Some((number, value)) = fields.next_field()? else { break };
            match (number, value) {
                (field::LEGS | field::RECEIPT, _) => break,
                (field::KIND, Value::Number(kind)) => summary.kind = kind as i32,
                (field::AT_MS, Value::Number(at_ms)) => summary.at_ms = at_ms,
                (field::TENANT, Value::Bytes(tenant)) => summary.tenant = tenant,
                (field::USER, Value::Bytes(user)) => summary.user = user,
                (field::ID, Value::Bytes(id)) => summary.ids[0] = id,
                (field::DETAILS, Value::Bytes(bytes)) => details = bytes,
                (field::REASON, _) => has_reason = true,
                (field::REFUSED, Value::Number(refused)) => summary.sums[REFUSED_COUNT] = refused.into(),
                (field::USED | field::RETURNED, Value::Bytes(bytes)) => {
                    let amounts = read_amounts(bytes)?;
                    let sign = if number == field::USED { 1 } else { -1 };
                    for (sum, unit) in summary.sums[FIRST_UNIT..].iter_mut().zip([
                        Unit::Requests,
                        Unit::Tokens,
                        Unit::Micros,
                    ]) {
                        *sum += sign * i128::from(amounts.get(unit).unwrap_or(0));
                    }
                }
                _ => {}
            }
            // Reports can group by these fields, so copy their encoded bytes into the key.
            if matches!(number, field::KIND..=field::SHADOW | field::GATEWAY | field::ACTOR..=field::REASON | field::TIER)
            {
                key.extend_from_slice(&rest[..rest.len() - fields.0.len()]);
            }
        }

        summary.sums[ROW_COUNT] = 1;
        if !details.is_empty() {
            let mut read = Ok(());
            put_message(key, field::DETAILS, |key| read = summary.add_details(details, key));
            read?;
        }
        // A correction with a reason is an operator's refund (see `is_reversal`), so its tokens are subtracted.
        if has_reason && summary.kind == UsageKind::Correction as i32 {
            for sum in &mut summary.sums[FIRST_CLASS..] {
                *sum = -*sum;
            }
        }
        Ok(summary)
    }

    /// Reads an encoded `UsageDetails`. Fields 1 to 4 (gateway, model, upstream and status) and 8 (price generation) go
    /// into the key. Field 5 has the tokens of one class, 9 the provider's id, and 10 the trace id.
    fn add_details(&mut self, details: &'a [u8], key: &mut Vec<u8>) -> Result<(), FieldError> {
        let mut fields = Fields(details);
        while let Some(field) = fields.next_field()? {
            match field {
                (number @ 1..=3, Value::Bytes(name)) => put_bytes(key, number, name),
                (number @ (4 | 8), Value::Number(value)) => put_optional_number(key, number, value),
                (5, Value::Bytes(item)) if self.kind != UsageKind::Estimate as i32 => {
                    self.add_tokens(item)?
                }
                (9, Value::Bytes(id)) => self.ids[1] = id,
                (10, Value::Bytes(id)) => self.ids[2] = id,
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds an encoded `UsageItem`. Field 1 is the name of the token class, and field 2 the quantity.
    fn add_tokens(&mut self, item: &[u8]) -> Result<(), FieldError> {
        let mut fields = Fields(item);
        let mut class = None;
        while let Some(field) = fields.next_field()? {
            match (field, class) {
                ((1, Value::Bytes(name)), _) => {
                    class = CLASSES.iter().position(|class| class.as_bytes() == name)
                }
                ((2, Value::Number(count)), Some(class)) => {
                    self.sums[FIRST_CLASS + class] += i128::from(count)
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether reports count the row. Events and statements are in no sum.
    pub fn is_summed(&self) -> bool {
        ![UsageKind::Event, UsageKind::Statement, UsageKind::Beginning]
            .map(|kind| kind as i32)
            .contains(&self.kind)
    }
}
