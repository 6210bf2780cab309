//! `holdfast usage compare`: a provider's own statement beside the record, by day and model.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use holdfast_client::usage::{self, ColumnType, Value, line_sum};
use holdfast_client::v1;
use jiff::civil::Date;
use serde::Serialize;

use super::selection::Selection;
use crate::calls;
use crate::commands::limits::plan::read_bytes;
use crate::commands::warnings;
use crate::export::failure;
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, document};
use crate::provider_bill::{Figures, ProviderBill};
use crate::settings::Settings;
use crate::show::{name, one_line, signed, signed_money};

/// Longest file, bytes.
const FILE_BYTES_MAX: usize = 64 << 20;

/// What the record is added up by.
const BY: [&str; 5] = ["day", "answered_model", "model", "kind", "source"];

/// The signs of currencies, with the codes that each may stand for.
const SIGNS: [(&str, &str); 4] =
    [("$", "USD CAD AUD NZD SGD HKD MXN"), ("€", "EUR"), ("£", "GBP"), ("¥", "JPY CNY")];

/// Options of `usage compare`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Saved answers of OpenAI's or Anthropic's usage and cost APIs, or CSV with the titles day, model and cost
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    selection: Selection,
}

/// One day and model. The members after `record` are parts of it.
#[derive(Clone, Copy, Default)]
struct Line {
    provider: Figures,
    record: Figures,
    /// The number of rows, and their sums.
    estimates: (i128, Figures),
    reversals: (i128, Figures),
    unpriced_requests: i128,
    requests_with_free_attempts: i128,
}

/// Adds a line of a report to a line of the comparison.
type Add = fn(&mut Line, &v1::UsageLine);

/// The reports that are read: the condition of each, and where its sums go.
const REPORTS: [(&str, Add); 3] = [
    ("kind!=refusals", |line, sums| {
        let add = |figures: &mut Figures| {
            (figures.tokens, figures.micros) =
                (figures.tokens + line_sum(sums, "tokens"), figures.micros + line_sum(sums, "micros"));
        };
        add(&mut line.record);
        let part = match [sums.values[3].as_str(), sums.values[4].as_str()] {
            ["reversal", _] => &mut line.reversals,
            [_, "estimated"] => &mut line.estimates,
            _ => return,
        };
        part.0 += line_sum(sums, "rows");
        add(&mut part.1);
    }),
    ("unpriced>=1", |line, sums| line.unpriced_requests += line_sum(sums, "rows")),
    ("free_attempts>=1", |line, sums| line.requests_with_free_attempts += line_sum(sums, "rows")),
];

/// Shows both sides and their difference. A difference is no failure.
pub async fn run(settings: &Settings, Args { files, selection: options }: Args) -> Outcome {
    let (mut bill, mut seen) = (ProviderBill::default(), BTreeSet::new());
    for file in &files {
        let wrong = |problem: String| {
            Failure::usage(format!("cannot read {}: {}", file.display(), one_line(&problem)))
        };
        let bytes = read_bytes(file, FILE_BYTES_MAX)?;
        bill.add(bytes.clone()).map_err(wrong)?;
        if !seen.insert(bytes) {
            return Err(wrong("an earlier file has the same content; name each file only once".to_owned()));
        }
    }
    let (client, zone) = (calls::client(settings)?, options.zone.iana_name().unwrap_or_default());
    let (selection, days) = common_days(&bill, &options, options.read(&client).await?)?;
    let (mut reports, mut warnings) = (Vec::new(), Vec::new());
    for (condition, _) in REPORTS {
        let mut selection = selection.clone();
        selection.filters.extend(usage::parse_filter(condition));
        let (by, zone) = (BY.map(str::to_owned).into(), zone.to_owned());
        let request = v1::UsageReportRequest { selection: Some(selection), by, zone, stale: false };
        let bar = super::progress("adding up");
        let report = client.usage_report(request, |done, rows| super::advance(&bar, done, rows)).await;
        reports.push(report.map_err(|error| failure("usage compare", error))?);
    }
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
    warnings.extend(
        bill.lacks_pages().then(|| {
            "an answer has `has_more`, so the statement is not whole; name its other pages too".into()
        }),
    );
    warnings.extend(
        (!bill.is_by_model())
            .then(|| "the statement is not by model, so the comparison is only by day".into()),
    );

    let stated = bill.lines().into_iter().filter(|((day, _), _)| (days.0..=days.1).contains(day));
    let mut lines: BTreeMap<_, _> = stated
        .map(|((day, model), provider)| ((day.to_string(), model), Line { provider, ..Line::default() }))
        .collect();
    let names = model_names(&lines.keys().map(|(_, model)| model.clone()).collect(), &reports[0].lines);
    if !options.model.is_empty() && bill.is_by_model() {
        let chosen: BTreeSet<&String> = options.model.iter().chain(names.values()).collect();
        lines.retain(|(_, model), _| chosen.contains(model));
    }
    let mut total = Line::default();
    total.provider.tokens = lines.values().map(|line| line.provider.tokens).sum();
    total.provider.micros = lines.values().map(|line| line.provider.micros).sum();
    for ((_, add), report) in REPORTS.iter().zip(&reports) {
        for sums in &report.lines {
            let model =
                names.get(&sums.values[1..3]).filter(|_| bill.is_by_model()).cloned().unwrap_or_default();
            add(lines.entry((sums.values[0].clone(), model)).or_default(), sums);
            add(&mut total, sums);
        }
    }
    let shown = Shown { tokens: bill.has_tokens(), cost: bill.has_cost(), currency };
    let each = lines.iter().map(|((day, model), line)| {
        document! { ..shown.document(line), day, model: (!model.is_empty()).then_some(model) }
    });
    let document = document! {
        lines: Vec::from_iter(each),
        total: document! { ..shown.document(&total), first_day: days.0.to_string(), last_day: days.1.to_string() },
        currency: (!shown.currency.is_empty()).then_some(&shown.currency),
    };
    warnings::show(settings, document, &warnings, || shown.table(&lines, &total))
}

/// Narrows the chosen rows to the days of the statement. Also returns the first and the last day that both have.
fn common_days(
    bill: &ProviderBill,
    options: &Selection,
    mut chosen: v1::UsageSelection,
) -> Outcome<(v1::UsageSelection, (Date, Date))> {
    let stated = bill.days().filter(|_| bill.has_cost() || bill.has_tokens());
    let stated = stated.ok_or_else(|| Failure::usage("the statement has neither costs nor tokens"))?;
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
    let is_chosen = |day: &Date| {
        chosen.from_ms <= start_ms(*day) && (chosen.until_ms == 0 || end_ms(*day) <= chosen.until_ms)
    };
    let all = std::iter::successors(Some(*stated.start()), |day| day.tomorrow().ok())
        .take_while(|day| day <= stated.end());
    let days: Vec<Date> = all.filter(is_chosen).collect();
    let (Some(&first), Some(&last)) = (days.first(), days.last()) else {
        let problem = format!(
            "the statement is for {} to {}, and the chosen time has none of these days",
            stated.start(),
            stated.end()
        );
        return Err(Failure::usage(problem)
            .advise("Without --month, --from, --until and --since, all its days are compared."));
    };
    (chosen.from_ms, chosen.until_ms) = (start_ms(first), end_ms(last));
    Ok((chosen, (first, last)))
}

/// The one currency of both sides.
fn currency(bill: &ProviderBill, record: &[v1::UsageLine]) -> Outcome<String> {
    let booked: BTreeSet<&str> = record.iter().map(|line| line.currency.as_str()).collect();
    let own = booked.last().copied().unwrap_or_default();
    let is_own = |stated: &String| {
        stated == own
            || SIGNS.iter().any(|(sign, codes)| sign == stated && codes.split(' ').any(|code| code == own))
    };
    let problem = match bill.currencies.iter().find(|stated| !is_own(stated)) {
        _ if !bill.has_cost() => return Ok(own.to_owned()),
        _ if booked.len() > 1 => "the plan's currency has changed on these days".to_owned(),
        _ if own.is_empty() => "the statement has costs, and the plan has no currency".to_owned(),
        Some(other) => format!("the statement is in {}, and the record in {own}", name(other)),
        None => return Ok(own.to_owned()),
    };
    Err(Failure::failed(problem).advise(
        "No currency is converted. Compare the tokens, with the answer of a usage API, or choose other days.",
    ))
}

/// The statement's name for each pair of the model that answered and the model that was asked for. A request without an answer
/// goes with the others for its model, if these all have one name.
fn model_names<'a>(stated: &BTreeSet<String>, record: &'a [v1::UsageLine]) -> BTreeMap<&'a [String], String> {
    let pairs: BTreeSet<&[String]> = record.iter().map(|line| &line.values[1..3]).collect();
    let name = |pair: &'a [String]| {
        let others: Vec<_> =
            pairs.iter().filter(|other| other[1] == pair[1] && !other[0].is_empty()).collect();
        let answered = if let [only] = others[..] { &only[0] } else { &pair[0] };
        let known = [answered, &pair[1]].into_iter().filter(|name| !name.is_empty());
        (pair, known.min_by_key(|name| !stated.contains(*name)).cloned().unwrap_or_default())
    };
    pairs.iter().copied().map(name).collect()
}

/// Which figures the statement has.
struct Shown {
    tokens: bool,
    cost: bool,
    currency: String,
}

impl Line {
    /// The statement, the record, and the first less the second.
    fn sides(&self) -> [Figures; 3] {
        let Line { provider, record, .. } = *self;
        [
            provider,
            record,
            Figures { tokens: provider.tokens - record.tokens, micros: provider.micros - record.micros },
        ]
    }
}

impl Shown {
    fn document(&self, line: &Line) -> impl Serialize {
        let figures = |of: Figures, has_tokens: bool, has_cost: bool| {
            let tokens = of.tokens.clamp(i64::MIN.into(), u64::MAX.into());
            let cost = ColumnType::Money.show(Value::Number(of.micros));
            document! { tokens: has_tokens.then_some(tokens), cost: has_cost.then_some(cost) }
        };
        let part = |(rows, sums): (i128, Figures)| document! { ..figures(sums, true, true), rows };
        let [provider, record, difference] = line.sides();
        document! {
            provider: figures(provider, self.tokens, self.cost),
            record: figures(record, true, true),
            difference: figures(difference, self.tokens, self.cost),
            estimates: part(line.estimates),
            reversals: part(line.reversals),
            unpriced_requests: line.unpriced_requests,
            requests_with_free_attempts: line.requests_with_free_attempts,
        }
    }

    fn table(&self, lines: &BTreeMap<(String, String), Line>, total: &Line) -> String {
        let titles = [
            (self.tokens, ["provider's tokens", "record's tokens", "difference"]),
            (self.cost, ["provider's cost", "record's cost", "difference"]),
        ];
        let titles = titles.into_iter().filter(|(is_shown, _)| *is_shown).flat_map(|(_, titles)| titles);
        let mut table = Rows::new(["day", "model"].into_iter().chain(titles).chain(["in the record"]));
        let amount = |of: Figures| {
            if self.cost {
                signed_money(of.micros, &self.currency)
            } else {
                format!("{} tokens", signed(of.tokens))
            }
        };
        let each = lines.iter().map(|((day, model), line)| {
            ([day.clone(), if model.is_empty() { "-".into() } else { one_line(&name(model)) }], line)
        });
        for (names, line) in each.chain([(["(in all)".to_owned(), String::new()], total)]) {
            let tokens = line.sides().map(|of| signed(of.tokens)).into_iter().filter(|_| self.tokens);
            let cost = line
                .sides()
                .map(|of| signed_money(of.micros, &self.currency))
                .into_iter()
                .filter(|_| self.cost);
            let parts = [
                ("estimates", line.estimates.0, format!(" ({})", amount(line.estimates.1))),
                ("reversals", line.reversals.0, format!(" ({})", amount(line.reversals.1))),
                ("requests with unpriced usage", line.unpriced_requests, String::new()),
                ("requests with free attempts", line.requests_with_free_attempts, String::new()),
            ];
            let parts = parts
                .into_iter()
                .filter(|(_, count, _)| *count != 0)
                .map(|(what, count, sum)| format!("{what}: {}{sum}", signed(count)));
            table.add(
                names.into_iter().chain(tokens).chain(cost).chain([parts.collect::<Vec<_>>().join("; ")]),
            );
        }
        table.text()
    }
}
