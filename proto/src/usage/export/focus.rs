//! Bookings in the columns of FOCUS 1.2, the FinOps Foundation's format for costs. docs/reference/usage-record.md has the mapping.
//!
//! Each row that has usage, except an operator's adjustment, becomes one line of CSV.

use std::ops::Range;

use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

use super::{amount, csv, decimal};
use crate::usage::{self, Column};
use crate::v1;

/// The columns of the specification, in the order in which [`Focus::add`] writes them.
const TITLES: [&str; 31] = [
    "BillingPeriodStart",
    "BillingPeriodEnd",
    "ChargePeriodStart",
    "ChargePeriodEnd",
    "BilledCost",
    "EffectiveCost",
    "ContractedCost",
    "ListCost",
    "BillingCurrency",
    "ChargeCategory",
    "ChargeClass",
    "ChargeFrequency",
    "ChargeDescription",
    "PricingQuantity",
    "PricingUnit",
    "ConsumedQuantity",
    "ConsumedUnit",
    "ProviderName",
    "InvoiceIssuerName",
    "BillingAccountId",
    "BillingAccountName",
    "PublisherName",
    "SubAccountId",
    "SubAccountName",
    "RegionId",
    "RegionName",
    "ServiceName",
    "ServiceCategory",
    "ServiceSubcategory",
    "InvoiceId",
    // Always empty. The rules for `ConsumedQuantity` refer to it.
    "CommitmentDiscountStatus",
];

/// Titles for columns of the record that follow as they are. The specification wants `x_` before those that it does not have.
const COPIED: [(&str, &str); 16] = [
    ("Tags", "labels"),
    ("x_Record", "record"),
    ("x_Number", "number"),
    ("x_Kind", "kind"),
    ("x_Id", "id"),
    ("x_User", "user"),
    ("x_Key", "key"),
    ("x_Route", "route"),
    ("x_Model", "model"),
    ("x_ProviderId", "provider_id"),
    ("x_Source", "source"),
    ("x_Requests", "requests"),
    ("x_InputTokens", "input_tokens"),
    ("x_OutputTokens", "output_tokens"),
    ("x_CachedTokens", "cached_tokens"),
    ("x_ReasoningTokens", "reasoning_tokens"),
];

/// The code of ISO 4217 for "no currency".
const NO_CURRENCY: &str = "XXX";

/// Writes rows as charges.
#[derive(Debug)]
pub struct Focus {
    provider: String,
    zone: TimeZone,
    copied: Vec<(&'static str, &'static Column)>,
    /// The month of the last row.
    month: Range<Timestamp>,
}

impl Focus {
    /// The billing periods are the months of `zone`.
    pub fn new(provider: &str, zone: TimeZone) -> Focus {
        let column = |name| usage::COLUMNS.iter().find(|column| column.name == name);
        let copied = COPIED.into_iter().filter_map(|(title, name)| Some((title, column(name)?))).collect();
        Focus { provider: provider.to_owned(), zone, copied, month: Timestamp::MIN..Timestamp::MIN }
    }

    /// Writes the titles.
    pub fn header(&self, bytes: &mut Vec<u8>) {
        csv::header(bytes, TITLES.into_iter().chain(self.copied.iter().map(|(title, _)| *title)));
    }

    /// Writes a row. False: it is no charge.
    pub fn add(&mut self, bytes: &mut Vec<u8>, row: &v1::UsageRow) -> bool {
        let kind = row.kind();
        if kind == v1::UsageKind::Adjustment || !usage::BOOKINGS.contains(&kind) {
            return false;
        }

        let booked = truncate_to_second(row.at_ms).unwrap_or_default();
        if !self.month.contains(&booked) {
            self.month = find_month_range(booked, &self.zone).unwrap_or(booked..Timestamp::MAX);
        }
        // Some of these times come from a gateway, whose clock may be wrong. So ensure `started <= ended <= booked`.
        let time_capped_at =
            |ms, latest: Timestamp| truncate_to_second(ms).map_or(latest, |time| time.min(latest));
        let ended = time_capped_at(row.ended_at_ms, booked);
        let started = time_capped_at(row.started_at_ms, ended);

        // The start and end of the billing period, then those of the charge period.
        let mut line = csv::Line::new(bytes);
        for time in
            [self.month.start, self.month.end, started, ended.saturating_add(1.second()).unwrap_or(ended)]
        {
            line.plain(time);
        }
        // BilledCost, EffectiveCost, ContractedCost and ListCost are all the same.
        for _ in 0..4 {
            line.plain(decimal(amount(row, v1::Unit::Micros)));
        }
        line.text(text_or_default(&row.currency, NO_CURRENCY));

        let corrects_earlier_month = kind == v1::UsageKind::Correction && ended < self.month.start;
        // ChargeCategory, ChargeClass, ChargeFrequency and ChargeDescription.
        line.plain("Usage");
        line.plain(if corrects_earlier_month { "Correction" } else { "" });
        line.plain("Usage-Based");
        line.text(format!("{} {}", usage::kind_of_row(row), row.id).trim_end());
        let (quantity, unit) = match amount(row, v1::Unit::Tokens) {
            0 => (amount(row, v1::Unit::Requests), "Requests"),
            tokens => (tokens, "Tokens"),
        };
        // PricingQuantity and PricingUnit, then ConsumedQuantity and ConsumedUnit.
        for _ in 0..2 {
            line.plain(format_args!("{quantity}.0,{unit}"));
        }

        let (answered_model, upstream) =
            row.details.as_ref().map_or(("", ""), |details| (&details.model, &details.upstream));
        // ProviderName, InvoiceIssuerName, BillingAccountId and BillingAccountName. PublisherName follows.
        for _ in 0..4 {
            line.text(&self.provider);
        }
        line.text(text_or_default(upstream, &self.provider));
        // SubAccountId, SubAccountName, RegionId and RegionName.
        for text in [&row.tenant, &row.tenant, &row.region, &row.region] {
            line.text(text);
        }
        // ServiceName, ServiceCategory and ServiceSubcategory.
        match text_or_default(answered_model, &row.model) {
            "" => line.plain("Other,Other,Other (Other)"),
            model => {
                line.text(model);
                line.plain("AI and Machine Learning,Generative AI");
            }
        }
        // Two empty cells: InvoiceId and CommitmentDiscountStatus.
        line.plain(",");
        for (_, column) in &self.copied {
            line.column(column, row);
        }
        line.end();
        true
    }
}

fn text_or_default<'a>(text: &'a str, otherwise: &'a str) -> &'a str {
    if text.is_empty() { otherwise } else { text }
}

/// The start of an instant's second. `None`: the row has no such time.
fn truncate_to_second(ms: u64) -> Option<Timestamp> {
    if ms == 0 {
        return None;
    }
    Timestamp::from_second(i64::try_from(ms / 1_000).ok()?).ok()
}

fn find_month_range(instant: Timestamp, zone: &TimeZone) -> Result<Range<Timestamp>, jiff::Error> {
    let first = zone.to_datetime(instant).date().first_of_month();
    let start = |day: jiff::civil::Date| day.to_zoned_datetime(zone.clone()).map(|start| start.timestamp());
    Ok(start(first)?..start(first.checked_add(1.month())?)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeMap;

    use super::*;

    fn instant_ms(text: &str) -> Option<u64> {
        text.parse::<Timestamp>().ok()?.as_millisecond().try_into().ok()
    }

    #[test]
    fn a_correction_of_last_month_is_a_charge_of_this_one() {
        let micros = v1::UnitAmount { unit: v1::Unit::Micros as i32, amount: 1_500 };
        let row = v1::UsageRow {
            kind: v1::UsageKind::Correction as i32,
            returned: Some(v1::Amounts { amounts: vec![micros] }),
            started_at_ms: u64::MAX,
            ended_at_ms: instant_ms("2026-10-31T22:59:59.5Z").unwrap(),
            at_ms: instant_ms("2026-10-31T23:00:01Z").unwrap(),
            ..Default::default()
        };
        let (mut focus, mut bytes) =
            (Focus::new("platform", TimeZone::get("Europe/Berlin").unwrap()), Vec::new());
        focus.header(&mut bytes);
        assert!(focus.add(&mut bytes, &row));
        assert!(!focus.add(&mut bytes, &v1::UsageRow { kind: v1::UsageKind::Expiry as i32, ..row }));
        let text = String::from_utf8(bytes).unwrap();
        let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split(',').collect()).collect();
        assert_eq!(lines.iter().map(Vec::len).collect::<Vec<_>>(), [TITLES.len() + COPIED.len(); 2]);
        let cells: BTreeMap<_, _> = lines[0].iter().copied().zip(lines[1].iter().copied()).collect();
        for (title, wanted) in [
            ("BillingPeriodStart", "2026-10-31T23:00:00Z"),
            ("BillingPeriodEnd", "2026-11-30T23:00:00Z"),
            ("ChargePeriodStart", "2026-10-31T22:59:59Z"),
            ("ChargePeriodEnd", "2026-10-31T23:00:00Z"),
            ("ChargeClass", "Correction"),
            ("BilledCost", "-0.001500"),
            ("BillingCurrency", "\"XXX\""),
            ("InvoiceIssuerName", "\"platform\""),
            ("ServiceSubcategory", "Other (Other)"),
        ] {
            assert_eq!(cells[title], wanted, "{title}");
        }
    }
}
