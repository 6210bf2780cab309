//! The member `details` of a settlement, a correction or a report: what the caller knows of its request, for the usage record.

use holdfast_client::usage::{Details, check_details};
use holdfast_client::{Amounts, FieldError, Unit, v1};

use super::call::Call;
use super::fields::Fields;
use super::problem::invalid;
use crate::admission::details::is_trace_id;
use crate::answer::{ErrorAnswer, shown};

/// `gateway` and the generation of the prices are not for a caller to say.
const FIELDS: [&str; 9] =
    ["model", "upstream", "status", "provider_id", "trace_id", "tokens", "fees", "prices", "factors"];

impl Call {
    /// The details in these fields, with what the gateway knows itself. `used`: the usage that they are about.
    pub(super) fn details(&self, fields: &Fields<'_>, used: &Amounts) -> Result<Details, ErrorAnswer> {
        let stated = fields.object_of("details", &FIELDS).and_then(|stated| match stated {
            Some(stated) => read(&stated, used),
            None => Ok(v1::UsageDetails::default()),
        });
        let mut stated = stated.map_err(|problem| invalid(format!("details: {}", problem.detail())))?;
        if stated.trace_id.is_empty() {
            stated.trace_id = self.trace_id.clone().unwrap_or_default();
        }
        Ok(self.api.admission.details(stated))
    }
}

fn read(fields: &Fields<'_>, used: &Amounts) -> Result<v1::UsageDetails, ErrorAnswer> {
    let text = |field| fields.get::<String>(field).map(Option::unwrap_or_default);
    let prices = fields.numbers("prices")?;
    let items = |field| -> Result<Vec<v1::UsageItem>, ErrorAnswer> {
        let item = |(name, quantity): (String, u64)| {
            let price = prices.iter().find(|(of, _)| *of == name).map(|(_, price)| *price);
            v1::UsageItem { name, quantity, price }
        };
        Ok(fields.numbers(field)?.into_iter().map(item).collect())
    };
    let factor = |(name, percent): (String, u64)| match u32::try_from(percent) {
        Ok(percent) => Ok(v1::UsageFactor { name, percent }),
        Err(_) => Err(invalid(format!("a factor must be at most {} percent", u32::MAX))),
    };
    let status = match fields.number("status")? {
        Some(status @ 100..=599) => status as u32,
        Some(_) => return Err(invalid("status must be from 100 to 599")),
        None => 0,
    };
    let details = v1::UsageDetails {
        model: text("model")?,
        upstream: text("upstream")?,
        status,
        provider_id: text("provider_id")?,
        trace_id: text("trace_id")?,
        tokens: items("tokens")?,
        fees: items("fees")?,
        factors: fields.numbers("factors")?.into_iter().map(factor).collect::<Result<_, _>>()?,
        ..v1::UsageDetails::default()
    };
    if !details.trace_id.is_empty() && !is_trace_id(&details.trace_id) {
        return Err(invalid("trace_id must have 32 hexadecimal digits in lower case, not all of them 0"));
    }
    let has_item = |name: &str| details.tokens.iter().chain(&details.fees).any(|item| item.name == name);
    if let Some((name, _)) = prices.iter().find(|(name, _)| !has_item(name)) {
        return Err(invalid(format!("prices has {:?}, which is neither in tokens nor in fees", shown(name))));
    }
    // Reports add the classes up, so they must not say more than was booked.
    let classified: u128 = details.tokens.iter().map(|item| u128::from(item.quantity)).sum();
    if let Some(all) = used.get(Unit::Tokens).filter(|all| classified > u128::from(*all)) {
        return Err(invalid(format!(
            "tokens add up to {classified}, but used.tokens is {all}; count each token in one class"
        )));
    }
    check_details(&details).map_err(|FieldError { field, problem }| {
        invalid(
            format!("{} {problem}", field.trim_start_matches("details").trim_start_matches('.')).trim_start(),
        )
    })?;
    Ok(details)
}
