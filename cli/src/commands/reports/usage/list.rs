//! `holdfast usage list`: lists rows of the usage record, or shows all rows of one request.

use std::collections::BTreeMap;
use std::iter::once_with;

use holdfast_client::{Client, ReservationId, usage, v1};

use super::recent_errors::{self, ErrorSearch};
use super::selection::{Selection, list_name_warnings};
use crate::calls;
use crate::commands::cluster::doctor::sources::Url;
use crate::commands::warnings;
use crate::export::{Cursor, amount, failure};
use crate::failure::{Failure, Outcome};
use crate::listing::Listing;
use crate::output::{document, group_digits};
use crate::settings::Settings;
use crate::show::unit_name;
use crate::show::{format_signed, instant, name, one_line, request_text, signed_amount, signed_money};

/// Options of `usage list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Show one request: its request id, or the id that the provider gave it
    #[arg(conflicts_with_all = ["after", "oldest_first"])]
    id: Option<String>,
    /// Also look for the id among this gateway's recent errors, and send it your credential; can be repeated
    #[arg(long, value_name = "URL", requires = "id", value_parser = Url::parse)]
    gateway_url: Vec<Url>,
    /// Maximum number of rows to show
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    most: u32,
    /// Begin with the oldest row
    #[arg(long)]
    oldest_first: bool,
    /// Continue a list, with the cursor at its end
    #[arg(long, value_name = "CURSOR")]
    after: Option<Cursor>,
    #[command(flatten)]
    selection: Selection,
}

/// Shows a table of rows, or one request.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let client = calls::client(settings)?;
    let selection = args.selection.read(&client).await?;
    crate::commands::money::load_unit_name(settings, &client).await;
    let mut warnings = list_name_warnings(&client, &selection, &[]).await;
    if let Some(id) = &args.id {
        return show_request(settings, &client, selection, id, &args.gateway_url, args.most, warnings).await;
    }
    let request = v1::ListUsageRequest {
        selection: Some(selection),
        after: args.after.map(|cursor| cursor.0),
        newest_first: !args.oldest_first,
        rows_max: args.most,
        ..Default::default()
    };
    let titles = ["row", "time", "kind", "who", "model", unit_name::of_tokens(), "cost", "id or detail"];
    let (rows, next, coverage) = read(&client, request).await?;
    let is_shown = titles.map(|title| match title {
        "model" if unit_name::is_own() => rows.iter().any(|row| !row.model.is_empty()),
        "cost" if unit_name::is_own() => rows.iter().any(|row| amount(row, v1::Unit::Micros) != 0),
        _ => true,
    });
    let mut list = Listing::new(settings.output, "rows", keep_shown(titles, is_shown));
    warnings.extend(coverage.as_ref().and_then(v1::UsageCoverage::warning));
    let coverage = coverage.as_ref().map(usage::Coverage::from);
    for row in &rows {
        list.add(|| usage::row_json(row), once_with(|| keep_shown(cells(row), is_shown)));
    }
    if !list.end_page()? {
        return Ok(());
    }
    let about =
        warnings::add_to_document(document! { next: next.map(|next| next.to_string()), coverage }, &warnings);
    let more = next.map(|next| format!("there may be more rows: continue with --after {next}\n"));
    list.end(about, "no rows found\n", &more.unwrap_or_default())?;
    warnings::write(settings, &warnings);
    Ok(())
}

/// Reads pages until there are `rows_max` rows. Returns them, a cursor if the record goes on, and the time that they cover.
pub(super) async fn read(
    client: &Client,
    mut request: v1::ListUsageRequest,
) -> Outcome<(Vec<v1::UsageRow>, Option<Cursor>, Option<v1::UsageCoverage>)> {
    let bar = super::progress("searching");
    let mut rows = Vec::new();
    let mut coverage = None;
    loop {
        let page = client.usage_page(request.clone()).await.map_err(|error| failure("usage list", error))?;
        request.rows_max = request.rows_max.saturating_sub(page.rows.len() as u32);
        request.after = page.next;
        rows.extend(page.rows);
        coverage = coverage.or(page.coverage);
        if !page.more || request.rows_max == 0 {
            let next = if page.more { page.next.map(Cursor) } else { None };
            return Ok((rows, next, coverage));
        }
        let at = page.next.map_or(0, |next| next.number);
        super::advance(&bar, if request.newest_first { page.last.saturating_sub(at) } else { at }, page.last);
    }
}

/// The id of a request, and what was unusual about it.
fn describe_request(row: &v1::UsageRow) -> String {
    let mut words = vec![row.id.clone()];
    if let Some(details) = &row.details {
        words.extend((details.status >= 400).then(|| format!("status {}", details.status)));
        words.extend(details.marks.iter().cloned());
    }
    words.join(" ")
}

fn keep_shown<T>(cells: [T; 8], is_shown: [bool; 8]) -> impl Iterator<Item = T> {
    cells.into_iter().zip(is_shown).filter_map(|(cell, is_shown)| is_shown.then_some(cell))
}

fn cells(row: &v1::UsageRow) -> [String; 8] {
    let unless_zero = |amount: i128, text: String| if amount == 0 { String::new() } else { text };
    let tokens = amount(row, v1::Unit::Tokens);
    let micros = amount(row, v1::Unit::Micros);
    let who = match row.user.as_str() {
        "" => name(&row.tenant),
        user => format!("{}/{}", name(&row.tenant), name(user)),
    };
    let detail = match (&row.event, &row.statement) {
        (Some(event), _) => format!("{} {}", event.kind, unit_name::rename_in(&event.text)),
        (_, Some(statement)) => {
            statement.subject.as_ref().map(|subject| subject.limit.clone()).unwrap_or_default()
        }
        _ if row.refused > 0 => {
            format!("refused {}: {} {}", group_digits(row.refused), row.reason, row.limit)
        }
        _ if usage::kind_of_row(row) == "reversal" => format!("{} {}", row.id, row.reason),
        _ => match usage::adjusted(row) {
            Some((unit, amount)) => {
                format!("{} {} by {}", row.id, row.limit, signed_amount(unit, amount, &row.currency))
            }
            None => describe_request(row),
        },
    };
    [
        group_digits(row.number),
        instant(row.at_ms / 1_000 * 1_000),
        usage::kind_of_row(row).to_owned(),
        who,
        name(&row.model),
        unless_zero(tokens, format_signed(tokens)),
        unless_zero(micros, signed_money(micros, &row.currency)),
        one_line(&detail),
    ]
}

/// Shows every request that has this id. It tries the id as a reservation's id first, then as the id that the provider
/// gave. Callers report the provider's id themselves, so several requests may have the same.
async fn show_request(
    settings: &Settings,
    client: &Client,
    selection: v1::UsageSelection,
    id: &str,
    gateways: &[Url],
    most: u32,
    mut warnings: Vec<String>,
) -> Outcome {
    if id.is_empty() {
        return Err(Failure::usage("the id is empty"));
    }
    let mut is_truncated = false;
    let mut coverage_warning = None;
    let mut find = async |mut selection: v1::UsageSelection, filter, most| {
        selection.filters.push(filter);
        let selection = Some(selection);
        let request = v1::ListUsageRequest { selection, rows_max: most, whole: true, ..Default::default() };
        let (rows, next, coverage) = read(client, request).await?;
        coverage_warning = coverage.and_then(|coverage| coverage.warning());
        is_truncated |= next.is_some();
        Outcome::Ok(rows)
    };

    let mut rows = match id.parse::<ReservationId>() {
        Ok(id) => find(selection.clone(), usage::is("id", usage::list_booking_ids(id)), most).await?,
        Err(_) => Vec::new(),
    };
    if rows.is_empty() {
        // Find the reservation ids first, then all their rows. A request can have several rows, and an estimate may
        // lack the provider's id that its correction has.
        let matching_rows = find(selection, usage::is("provider_id", [id]), most).await?;
        if !matching_rows.is_empty() {
            let ids = usage::is("id", matching_rows.iter().map(|row| &row.id));
            rows = find(v1::UsageSelection::default(), ids, most.saturating_mul(4)).await?;
        }
    }
    if rows.is_empty() {
        let search = match id.parse() {
            Ok(id) => recent_errors::search(settings, client, gateways, id).await?,
            Err(_) => ErrorSearch::default(),
        };
        let Some(error) = &search.found else {
            return Err(explain_unknown_id(id, coverage_warning, &search.misses));
        };
        let found = serde_json::json!({"requests": [], "recent_error": error});
        return warnings::show(settings, found, &warnings, || recent_errors::format_error(error));
    }
    if is_truncated {
        warnings.push("more rows may have this id: raise --most, or name the --tenant".to_owned());
    }

    // Group the rows by request.
    let mut requests: BTreeMap<String, Vec<v1::UsageRow>> = BTreeMap::new();
    for row in rows {
        requests.entry(row.id.clone()).or_default().push(row);
    }
    let documents = Vec::from_iter(requests.values().map(|rows| usage::RequestRows::of(rows)));
    warnings::show(settings, document! { requests: documents }, &warnings, || {
        requests.values().map(|rows| request_text(rows)).collect::<Vec<_>>().join("\n")
    })
}

fn explain_unknown_id(id: &str, coverage_warning: Option<String>, misses: &[String]) -> Failure {
    let mut advice =
        vec!["A request gets its row when it ends; `holdfast get ID` shows one that is still open."];
    advice.extend(misses.iter().map(String::as_str));
    advice.push(
        "If the request got an error, another gateway may have it: name that with `--gateway-url URL`.",
    );
    Failure::failed(format!(
        "the usage record has no request with the id {}{}",
        one_line(&name(id)),
        coverage_warning.map(|why| format!("; {why}")).unwrap_or_default()
    ))
    .advise(advice.join(" "))
}
