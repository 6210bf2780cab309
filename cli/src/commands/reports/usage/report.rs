//! `holdfast usage report`: adds up rows of the usage record, grouped by columns such as tenant and model.

use std::collections::BTreeMap;

use holdfast_client::{usage, v1};
use holdfast_ledger::ids::LimitId;

use super::epochs;
use super::selection::{Selection, list_name_warnings};
use crate::calls;
use crate::commands::warnings;
use crate::export::failure;
use crate::failure::{Failure, Outcome};
use crate::output::{self, Rows, document};
use crate::settings::Settings;
use crate::show::unit_name;
use crate::show::{format_signed, instant, name, one_line, signed_amount, signed_money, unit};

/// Options of `usage report`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// One line for each combination of these columns and labels, for example tenant,model,cost-centre; also minute, hour, day and month
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    by: Vec<String>,
    /// Go by the epochs of this limit, as its statements do: a late settlement or correction counts in the epoch of its hold.
    /// --month, --from and --until then choose epochs by their start
    #[arg(long, value_name = "LIMIT")]
    epoch_of: Option<LimitId>,
    /// Write CSV, with each class of tokens
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    selection: Selection,
}

/// Shows one row for each combination that has usage or refusals.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let Args { mut by, epoch_of, csv, selection: options } = args;
    if let Some(twice) = by.iter().enumerate().find_map(|(at, name)| by[..at].contains(name).then_some(name))
    {
        return Err(Failure::usage(format!("--by names {twice:?} twice")));
    }
    let client = calls::client(settings)?;
    let selection = options.read(&client).await?;
    crate::commands::money::load_unit_name(settings, &client).await;
    let mut warnings = list_name_warnings(&client, &selection, &by).await;
    let from_ms = selection.from_ms;
    let until_ms = selection.until_ms;
    let zone = options.zone.iana_name().unwrap_or_default().to_owned();
    let report = match epoch_of {
        Some(limit) => {
            let report = epochs::report(&client, limit.as_str(), selection, &by).await?;
            by.insert(0, epochs::EPOCH.to_owned());
            if report.lines.is_empty() {
                warnings.extend(epochs::check_limit_exists(&client, &limit).await);
            }
            report
        }
        None => {
            let request = v1::UsageReportRequest {
                selection: Some(selection),
                by: by.clone(),
                zone: zone.clone(),
                ..Default::default()
            };
            let bar = super::progress("adding up");
            let report = client.usage_report(request, |done, rows| super::advance(&bar, done, rows)).await;
            report.map_err(|error| failure("usage report", error))?
        }
    };
    warnings.extend(report.warning().map(|why| format!("the report lacks some usage: {why}")));
    warnings.extend(report.describe_daily_sums());
    if csv {
        let own_unit = unit_name::is_own().then(unit_name::of_tokens);
        output::write(&usage::lines_csv(&by, &report.lines, own_unit))?;
        eprint!("{}", describe_adjustments(&report.adjustments));
        for warning in &warnings {
            eprintln!("warning: {warning}");
        }
        return Ok(());
    }
    let bound = |ms| (ms != 0).then(|| instant(ms));
    let document = settings.output.is_json().then(|| {
        document! {
            from: bound(from_ms), until: bound(until_ms), zone, by, last: report.last,
            record_began_at: bound(report.began_at_ms),
            coverage: report.coverage.as_ref().map(usage::Coverage::from),
            lines: Vec::from_iter(report.lines.iter().map(|row| usage::SumLine::of(&by, row))),
            adjustments?: usage::SumLine::of_adjustments(&report),
        }
    });
    warnings::show(settings, document, &warnings, || {
        as_table(&by, &report.lines) + &describe_adjustments(&report.adjustments)
    })
}

/// The sums of adjustments by limit.
fn describe_adjustments(adjustments: &[v1::UsageLine]) -> String {
    if adjustments.is_empty() {
        return String::new();
    }
    let mut table = Rows::new(["limit", "adjusted by"]);
    for row in adjustments {
        let units = [v1::Unit::Micros, v1::Unit::Tokens, v1::Unit::Requests];
        let sums = units.map(|sum_unit| (sum_unit, usage::line_sum(row, &unit(sum_unit as i32))));
        let sum = sums.into_iter().find(|(_, sum)| *sum != 0);
        let sum = sum.map_or("0".to_owned(), |(sum_unit, sum)| signed_amount(sum_unit, sum, &row.currency));
        table.add([row.values.concat(), sum]);
    }
    format!("\nAdjustments of limits are no cost, so the report leaves them out:\n{}", table.text())
}

fn as_table(by: &[String], rows: &[v1::UsageLine]) -> String {
    const SHOWN: [&str; 4] = ["requests", "refused", "tokens", "micros"];
    if rows.is_empty() {
        return "no usage found\n".to_owned();
    }
    let mut table = Rows::new(by.iter().map(String::as_str).chain([
        "requests",
        "refused",
        unit_name::of_tokens(),
        "cost",
    ]));
    let mut add = |values: Vec<String>, currency: &str, [requests, refused, tokens, micros]: [i128; 4]| {
        let cost =
            if micros == 0 && currency.is_empty() { String::new() } else { signed_money(micros, currency) };
        table.add(values.into_iter().chain([
            format_signed(requests),
            format_signed(refused),
            format_signed(tokens),
            cost,
        ]));
    };
    let mut totals: BTreeMap<&str, [i128; 4]> = BTreeMap::new();
    for row in rows {
        let sums = SHOWN.map(|name| usage::line_sum(row, name));
        let total = totals.entry(&row.currency).or_default();
        for (total, sum) in total.iter_mut().zip(sums) {
            *total = total.saturating_add(sum);
        }
        let value = |value: &String| if value.is_empty() { "-".to_owned() } else { one_line(&name(value)) };
        add(row.values.iter().map(value).collect(), &row.currency, sums);
    }
    // Show the totals only if some currency has more than one row.
    if rows.len() > totals.len() {
        for (currency, sums) in totals {
            let mut values = vec!["(in all)".to_owned()];
            values.resize(by.len(), String::new());
            add(values, currency, sums);
        }
    }
    table.text()
}
