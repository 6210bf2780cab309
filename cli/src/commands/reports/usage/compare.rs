//! `holdfast usage compare`: compares a provider's own statement of tokens and costs with Holdfast's usage record, by
//! day and model.
//!
//! Here the *statement*, or bill, is what the provider's files say, and the *record* is what Holdfast has booked. The
//! command reads several reports from the record. The first has the main sums. The others count special cases that may
//! explain a difference.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;

use holdfast_client::usage::{self, ColumnType, Value, line_sum};
use holdfast_client::{Client, v1};
use jiff::civil::Date;
use serde::Serialize;

use super::selection::Selection;
use crate::calls;
use crate::commands::limits::plan::read_bytes;
use crate::commands::warnings;
use crate::export::failure;
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, document};
use crate::provider_bill::models::{family, row_names};
use crate::provider_bill::{Figures, ProviderBill};
use crate::settings::Settings;
use crate::show::{format_signed, name, one_line, signed_money};

/// Longest file, bytes.
const FILE_BYTES_MAX: usize = 64 << 20;

/// The columns that each report is grouped by. A report's row has its `values` in this order.
const BY: [&str; 5] = ["day", "answered_model", "model", "kind", "source"];

// Positions in `BY`.
const DAY: usize = 0;
/// The model that answered, and the requested model.
const MODELS: Range<usize> = 1..3;
const KIND: usize = 3;
const SOURCE: usize = 4;

/// The signs of currencies, with the codes that each may stand for.
const SIGNS: [(&str, &str); 4] =
    [("$", "USD CAD AUD NZD SGD HKD MXN"), ("€", "EUR"), ("£", "GBP"), ("¥", "JPY CNY")];

/// Options of `usage compare`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Saved responses of OpenAI's or Anthropic's usage and cost APIs, or CSV with the columns day, model and cost
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    selection: Selection,
}

/// The comparison for one day and model. The fields after `record` describe special cases in the record.
#[derive(Clone, Copy, Default)]
struct Comparison {
    provider: Figures,
    record: Figures,
    estimates: Subtotal,
    reversals: Subtotal,
    unpriced_requests: i128,
    requests_with_free_attempts: i128,
    /// The number and the sums of rows that name no upstream, and that the user's filter on upstreams has therefore
    /// left out. They are not part of `record`.
    without_upstream: Subtotal,
}

/// A number of rows of the record, and their sums.
#[derive(Clone, Copy, Default)]
struct Subtotal {
    rows: i128,
    sums: Figures,
}

impl Figures {
    fn add(&mut self, sums: &v1::UsageLine) {
        self.tokens += line_sum(sums, "tokens");
        self.micros += line_sum(sums, "micros");
    }
}

const NO_UPSTREAM: &str = "upstream=";

fn is_upstream(filter: &v1::UsageFilter) -> bool {
    filter.column == "upstream"
}

fn has_usage(sums: &v1::UsageLine) -> bool {
    line_sum(sums, "tokens") != 0 || line_sum(sums, "micros") != 0
}

/// Adds a row of a report to a comparison.
type AddToComparison = fn(&mut Comparison, &v1::UsageLine);

/// One of the reports that are read from the usage record.
struct ReportQuery {
    condition: &'static str,
    /// Whether the caller's conditions on the upstream apply. A row names only one upstream, and a free attempt may have
    /// been at another one.
    keeps_upstream: bool,
    add: AddToComparison,
}

const REPORTS: [ReportQuery; 4] = [
    ReportQuery {
        condition: "kind!=refusals",
        keeps_upstream: true,
        add: |comparison, sums| {
            comparison.record.add(sums);
            let part = match [sums.values[KIND].as_str(), sums.values[SOURCE].as_str()] {
                ["reversal", _] => &mut comparison.reversals,
                [_, "estimated"] => &mut comparison.estimates,
                _ => return,
            };
            part.rows += line_sum(sums, "rows");
            part.sums.add(sums);
        },
    },
    ReportQuery {
        condition: "unpriced>=1",
        keeps_upstream: true,
        add: |comparison, sums| comparison.unpriced_requests += line_sum(sums, "rows"),
    },
    ReportQuery {
        condition: "free_attempts>=1",
        keeps_upstream: false,
        add: |comparison, sums| comparison.requests_with_free_attempts += line_sum(sums, "rows"),
    },
    ReportQuery {
        condition: NO_UPSTREAM,
        keeps_upstream: false,
        add: |comparison, sums| {
            if has_usage(sums) {
                comparison.without_upstream.rows += line_sum(sums, "rows");
                comparison.without_upstream.sums.add(sums);
            }
        },
    },
];

/// Shows both sides and their difference. A difference is no failure.
pub async fn run(settings: &Settings, Args { files, selection: options }: Args) -> Outcome {
    let bill = read_statement(&files)?;
    let client = calls::client(settings)?;
    let zone = options.zone.iana_name().unwrap_or_default();
    let (selection, days) = common_days(&bill, &options, options.read(&client).await?)?;
    let mut warnings = Vec::new();
    let by_upstream = selection.filters.iter().any(is_upstream);
    let reports = read_reports(&client, &selection, zone, by_upstream).await?;
    if reports[0].lines.is_empty() {
        let problem = format!(
            "the statement is for {} to {}, and the record has no usage on these days",
            days.0, days.1
        );
        return Err(Failure::failed(problem)
            .advise("`holdfast usage report --by day` shows the days with usage. Check the filters, too."));
    }
    let currency = currency(&bill, &reports[0].lines)?;
    warnings.extend(reports[0].warning());
    warnings.extend(bill.warnings().iter().map(|warning| one_line(warning)));
    warnings.extend(
        (!bill.is_by_model())
            .then(|| "the statement is not by model, so the comparison is only by day".into()),
    );

    let (comparisons, total) = build_comparison(&bill, days, &options.model, &reports);
    let shown = ShownColumns { tokens: bill.has_tokens(), cost: bill.has_cost(), currency, by_upstream };
    let each = comparisons.iter().map(|((day, model), comparison)| {
        document! { ..shown.document(comparison), day, model: (!model.is_empty()).then_some(model) }
    });
    let document = document! {
        lines: Vec::from_iter(each),
        total: document! { ..shown.document(&total), first_day: days.0.to_string(), last_day: days.1.to_string() },
        currency: (!shown.currency.is_empty()).then_some(&shown.currency),
    };
    warnings::show(settings, document, &warnings, || shown.table(&comparisons, &total))
}

/// Reads the provider's files into one statement. Refuses two files with the same content.
fn read_statement(files: &[PathBuf]) -> Outcome<ProviderBill> {
    let mut bill = ProviderBill::default();
    let mut file_contents = BTreeSet::new();
    for file in files {
        let read_failure = |problem: String| {
            Failure::usage(format!("cannot read {}: {}", file.display(), one_line(&problem)))
        };
        let bytes = read_bytes(file, FILE_BYTES_MAX)?;
        bill.add(&file.display().to_string(), bytes.clone()).map_err(read_failure)?;
        if !file_contents.insert(bytes) {
            return Err(read_failure(
                "an earlier file has the same content; name each file only once".to_owned(),
            ));
        }
    }
    Ok(bill)
}

/// Reads the reports in the order of `REPORTS`.
async fn read_reports(
    client: &Client,
    selection: &v1::UsageSelection,
    zone: &str,
    by_upstream: bool,
) -> Outcome<Vec<v1::UsageReport>> {
    let mut reports = Vec::new();
    // The last report, of rows without an upstream, is needed only if the user filters by upstream.
    for ReportQuery { condition, keeps_upstream, .. } in &REPORTS[..REPORTS.len() - usize::from(!by_upstream)]
    {
        let mut selection = selection.clone();
        selection.filters.retain(|filter| *keeps_upstream || !is_upstream(filter));
        selection.filters.extend(usage::parse_filter(condition));
        let by = BY.map(str::to_owned).into();
        let zone = zone.to_owned();
        let request = v1::UsageReportRequest { selection: Some(selection), by, zone, ..Default::default() };
        let bar = super::progress("adding up");
        let report = client.usage_report(request, |done, rows| super::advance(&bar, done, rows)).await;
        reports.push(report.map_err(|error| failure("usage compare", error))?);
    }
    Ok(reports)
}

/// Narrows the chosen rows to the days of the statement. Also returns the first and the last day that both have.
fn common_days(
    bill: &ProviderBill,
    options: &Selection,
    mut chosen: v1::UsageSelection,
) -> Outcome<(v1::UsageSelection, (Date, Date))> {
    let statement_days = if bill.has_cost() || bill.has_tokens() { bill.days() } else { None };
    let statement_days =
        statement_days.ok_or_else(|| Failure::usage("the statement has neither costs nor tokens"))?;
    if bill.is_in_utc && options.zone.iana_name() != Some("UTC") {
        return Err(
            Failure::usage("the days of the providers' APIs are those of UTC").advise("Leave out --zone.")
        );
    }
    let start_ms = |day: Date| {
        day.to_zoned_datetime(options.zone.clone())
            .map_or(0, |start| start.timestamp().as_millisecond().max(0) as u64)
    };
    let end_ms = |day: Date| day.tomorrow().map_or(u64::MAX, start_ms);
    // An `until_ms` of 0 means no end.
    let is_chosen = |day: &Date| {
        chosen.from_ms <= start_ms(*day) && (chosen.until_ms == 0 || end_ms(*day) <= chosen.until_ms)
    };
    let all = std::iter::successors(Some(*statement_days.start()), |day| day.tomorrow().ok())
        .take_while(|day| day <= statement_days.end());
    let days: Vec<Date> = all.filter(is_chosen).collect();
    let (Some(&first), Some(&last)) = (days.first(), days.last()) else {
        let problem = format!(
            "the statement is for {} to {}, and the chosen time has none of these days",
            statement_days.start(),
            statement_days.end()
        );
        return Err(Failure::usage(problem)
            .advise("Without --month, --from, --until and --since, all its days are compared."));
    };
    chosen.from_ms = start_ms(first);
    chosen.until_ms = end_ms(last);
    Ok((chosen, (first, last)))
}

/// The one currency of both sides.
fn currency(bill: &ProviderBill, record: &[v1::UsageLine]) -> Outcome<String> {
    let booked: BTreeSet<&str> = record.iter().map(|sums| sums.currency.as_str()).collect();
    let record_currency = booked.last().copied().unwrap_or_default();
    let matches_record = |stated: &String| {
        stated == record_currency
            || SIGNS
                .iter()
                .any(|(sign, codes)| sign == stated && codes.split(' ').any(|code| code == record_currency))
    };
    let problem = match bill.currencies.iter().find(|stated| !matches_record(stated)) {
        _ if !bill.has_cost() => return Ok(record_currency.to_owned()),
        _ if booked.len() > 1 => "the plan's currency has changed on these days".to_owned(),
        _ if record_currency.is_empty() => "the statement has costs, and the plan has no currency".to_owned(),
        Some(other) => format!("the statement is in {}, and the record in {record_currency}", name(other)),
        None => return Ok(record_currency.to_owned()),
    };
    Err(Failure::failed(problem).advise(
        "No currency is converted. Compare the tokens, with the answer of a usage API, or choose other days.",
    ))
}

/// The comparisons by day and model, and their total. `chosen`: the models that the caller has named.
fn build_comparison(
    bill: &ProviderBill,
    days: (Date, Date),
    chosen: &[String],
    reports: &[v1::UsageReport],
) -> (BTreeMap<(String, String), Comparison>, Comparison) {
    let statement_rows: Vec<_> =
        bill.rows().into_iter().filter(|((day, _), _)| (days.0..=days.1).contains(day)).collect();
    let models: BTreeSet<&str> = statement_rows.iter().map(|((_, model), _)| model.as_str()).collect();
    // Model names are mapped in two steps: from a row's two models to one name, and from that name to the name that
    // both sides share.
    let name_by_pair = model_names(&models, reports);
    let names = row_names(&models, name_by_pair.values().copied());
    let models_in_record = reports[0].lines.iter().map(|sums| names[name_by_pair[&sums.values[MODELS]]]);
    let models_in_record = BTreeSet::from_iter(models_in_record);
    let families = Vec::from_iter(chosen.iter().map(|model| family(model)));
    let mut comparisons = BTreeMap::<_, Comparison>::new();
    let mut total = Comparison::default();
    for ((day, model), figures) in &statement_rows {
        let model = names[model.as_str()];
        // With `--model`, keep only the statement's models that the filtered record has, or that are in the family of a
        // chosen model.
        if chosen.is_empty()
            || !bill.is_by_model()
            || models_in_record.contains(model)
            || families.contains(&family(model))
        {
            for comparison in
                [comparisons.entry((day.to_string(), model.to_owned())).or_default(), &mut total]
            {
                comparison.provider.tokens += figures.tokens;
                comparison.provider.micros += figures.micros;
            }
        }
    }
    for (ReportQuery { condition, keeps_upstream, add }, report) in REPORTS.iter().zip(reports) {
        for sums in &report.lines {
            let model = if bill.is_by_model() { names[name_by_pair[&sums.values[MODELS]]] } else { "" };
            let key = (sums.values[DAY].clone(), model.to_owned());
            // Reports that ignore the filter on upstreams only add to existing comparisons, so that the models of other
            // upstreams do not appear. Estimates without an upstream are the exception: they come from a lost gateway,
            // and may belong to this provider under any model name.
            let may_belong_to_provider =
                *condition == NO_UPSTREAM && sums.values[SOURCE] == "estimated" && has_usage(sums);
            if *keeps_upstream || may_belong_to_provider || comparisons.contains_key(&key) {
                add(comparisons.entry(key).or_default(), sums);
                add(&mut total, sums);
            }
        }
    }
    (comparisons, total)
}

/// Chooses the model name under which rows are compared. The key is a pair: the model that answered, and the model that
/// was requested. A name that the statement has is preferred. A request without an answer is grouped with the other
/// requests for its model, if a single model has answered all of those.
fn model_names<'a>(
    stated: &BTreeSet<&str>,
    reports: &'a [v1::UsageReport],
) -> BTreeMap<&'a [String], &'a str> {
    let pairs = |report: &'a v1::UsageReport| report.lines.iter().map(|sums| &sums.values[MODELS]);
    // Without an answer, a gateway writes the model that was asked for.
    let has_answer = |pair: &[String]| !pair[0].is_empty() && pair[0] != pair[1];
    let mut answerers_by_request: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for pair in pairs(&reports[0]).filter(|pair| has_answer(pair)) {
        answerers_by_request.entry(&pair[1]).or_default().insert(&pair[0]);
    }
    let stated: BTreeSet<String> = stated.iter().map(|model| family(model)).collect();
    let main_report_pairs: BTreeSet<&[String]> = pairs(&reports[0]).collect();
    let name = |pair: &'a [String]| {
        let sole_answerer = answerers_by_request
            .get(pair[1].as_str())
            .filter(|all| all.len() == 1)
            .and_then(|all| all.first().copied());
        let sole_answerer = sole_answerer.filter(|_| !has_answer(pair) || !main_report_pairs.contains(pair));
        // The candidates, in order of preference. Take the first whose family is in the statement, or else the first of
        // all.
        let candidates = [has_answer(pair).then_some(pair[0].as_str()), sole_answerer, Some(&pair[1])];
        let candidates = candidates.into_iter().flatten().filter(|name| !name.is_empty());
        (pair, candidates.min_by_key(|name| !stated.contains(&family(name))).unwrap_or_default())
    };
    BTreeSet::from_iter(reports.iter().flat_map(pairs)).into_iter().map(name).collect()
}

/// Which figures the statement has.
struct ShownColumns {
    tokens: bool,
    cost: bool,
    currency: String,
    /// Whether a condition chooses upstreams.
    by_upstream: bool,
}

impl Comparison {
    /// The provider's figures, the figures of the usage record, and the first minus the second.
    fn sides(&self) -> [Figures; 3] {
        let Comparison { provider, record, .. } = *self;
        [
            provider,
            record,
            Figures { tokens: provider.tokens - record.tokens, micros: provider.micros - record.micros },
        ]
    }
}

impl ShownColumns {
    fn document(&self, comparison: &Comparison) -> impl Serialize {
        let figures = |totals: Figures, has_tokens: bool, has_cost: bool| {
            let tokens = totals.tokens.clamp(i64::MIN.into(), u64::MAX.into());
            let cost = ColumnType::Money.show(Value::Number(totals.micros));
            document! { tokens: has_tokens.then_some(tokens), cost: has_cost.then_some(cost) }
        };
        let part = |Subtotal { rows, sums }: Subtotal| document! { ..figures(sums, true, true), rows };
        let [provider, record, difference] = comparison.sides();
        document! {
            provider: figures(provider, self.tokens, self.cost),
            record: figures(record, true, true),
            difference: figures(difference, self.tokens, self.cost),
            estimates: part(comparison.estimates),
            reversals: part(comparison.reversals),
            unpriced_requests: comparison.unpriced_requests,
            requests_with_free_attempts: comparison.requests_with_free_attempts,
            without_upstream?: self.by_upstream.then(|| part(comparison.without_upstream)),
        }
    }

    fn table(&self, comparisons: &BTreeMap<(String, String), Comparison>, total: &Comparison) -> String {
        let titles = [
            (self.tokens, ["provider's tokens", "record's tokens", "difference"]),
            (self.cost, ["provider's cost", "record's cost", "difference"]),
        ];
        let titles = titles.into_iter().filter(|(is_shown, _)| *is_shown).flat_map(|(_, titles)| titles);
        let mut table = Rows::new(["day", "model"].into_iter().chain(titles).chain(["in the record"]));
        let amount = |figures: Figures| {
            if self.cost {
                signed_money(figures.micros, &self.currency)
            } else {
                format!("{} tokens", format_signed(figures.tokens))
            }
        };
        let free_attempts_title = if self.by_upstream {
            "requests with free attempts at any upstream"
        } else {
            "requests with free attempts"
        };
        let each = comparisons.iter().map(|((day, model), comparison)| {
            ([day.clone(), if model.is_empty() { "-".into() } else { one_line(&name(model)) }], comparison)
        });
        for (names, comparison) in each.chain([(["(in all)".to_owned(), String::new()], total)]) {
            let tokens = comparison
                .sides()
                .map(|figures| format_signed(figures.tokens))
                .into_iter()
                .filter(|_| self.tokens);
            let cost = comparison
                .sides()
                .map(|figures| signed_money(figures.micros, &self.currency))
                .into_iter()
                .filter(|_| self.cost);
            let parts = [
                ("estimates", comparison.estimates.rows, format!(" ({})", amount(comparison.estimates.sums))),
                ("reversals", comparison.reversals.rows, format!(" ({})", amount(comparison.reversals.sums))),
                ("requests with unpriced usage", comparison.unpriced_requests, String::new()),
                (free_attempts_title, comparison.requests_with_free_attempts, String::new()),
                (
                    "rows without an upstream",
                    comparison.without_upstream.rows,
                    format!(" ({})", amount(comparison.without_upstream.sums)),
                ),
            ];
            let parts = parts
                .into_iter()
                .filter(|(_, count, _)| *count != 0)
                .map(|(what, count, sum)| format!("{what}: {}{sum}", format_signed(count)));
            table.add(
                names.into_iter().chain(tokens).chain(cost).chain([parts.collect::<Vec<_>>().join("; ")]),
            );
        }
        table.text()
    }
}
