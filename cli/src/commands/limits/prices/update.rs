//! `holdfast prices update`: puts the prices of a public list into the active plan.

use std::path::Path;
use std::time::Duration;

use holdfast_ledger::plan::PlanError;
use holdfast_proto::v1::plan_ref::Plan as Ref;
use holdfast_proto::{json, v1};
use holdfast_review::{ReplacementWarnings, Review};
use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;

use super::{LIST_BYTES_MAX, Ownership, Selection, Target};
use crate::calls;
use crate::commands::limits::plan::{publish, read_text};
use crate::failure::{Failure, Outcome};
use crate::output::{document, format_count};
use crate::settings::Settings;
use crate::show::{Money, changes_text};

const LIST: &str =
    "https://raw.githubusercontent.com/BerriAI/litellm/main/model_prices_and_context_window.json";

/// The providers without `--provider`. models.dev calls Gemini `google`.
const PROVIDERS: [&str; 4] = ["openai", "anthropic", "gemini", "google"];

const CONNECT_MAX: Duration = Duration::from_secs(10);
const FETCH_MAX: Duration = Duration::from_mins(2);

/// Options of `prices update`.
#[derive(Debug, clap::Args)]
pub struct Update {
    /// The URL or the file of a price list of LiteLLM or models.dev
    #[arg(long, value_name = "LIST", default_value = LIST)]
    from: String,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    ownership: Ownership,
    /// Only show what would change, and which prices a plan cannot hold
    #[arg(long)]
    dry_run: bool,
}

/// Runs the command.
pub async fn run(settings: &Settings, args: Update) -> Outcome {
    let client = calls::client(settings)?;
    let failed = |error| calls::failure("prices update", error);
    // The publish below expects this generation. It may be later than the plan's own, because a change of a tenant also
    // raises it.
    let generation_before = client.plans().await.map_err(failed)?.generation;
    let active = client.plan(None).await.map_err(failed)?;
    let target = Target::parse(Path::new("the active plan"), active.document)?;

    let list = read_list(settings, &args.from).await?;
    let rules_version = client.rules_in_force().await.unwrap_or(0);
    let mut chosen = args.selection.choose((&args.from, &list), Some(&target), &PROVIDERS, rules_version)?;
    chosen.trim_dated_entries(Some(&target));
    chosen.keep_own_prices(&target, &args.ownership)?;
    if args.dry_run && !settings.output.is_json() {
        eprint!("{}", chosen.notes.text());
    }

    // Merge the prices into the plan. Publish it if it differs, unless this is a dry run.
    let (merged, changed) = target.merge_prices(&chosen)?;
    let is_new =
        |name: &&str| target.plan.prices.as_ref().is_none_or(|book| !book.models.contains_key(*name));
    let added: Vec<&str> = chosen.lines.keys().map(String::as_str).filter(is_new).collect();
    // Generation 0 stands for the active plan.
    let [from, to] =
        [Ref::Generation(0), Ref::Document(merged.clone())].map(|plan| v1::PlanRef { plan: Some(plan) });
    let mut diff = client.diff_plans(from, to).await.map_err(failed)?;
    let replacement = ReplacementWarnings::find(&client, Ref::Document(merged.clone())).await;
    let is_current = changed == 0 && chosen.obsolete.is_empty();
    let applied = !is_current && !args.dry_run;
    let generation = if applied {
        publish(&client, &merged, Some(generation_before), false).await?.generation
    } else {
        generation_before
    };

    let mut warnings =
        Review::of(&merged).map(|review| review.list_edit_warnings(&target.plan)).unwrap_or_default();
    if chosen.lacks_later_prices {
        let problem = "the list announces later prices; to get them, repeat this command after `holdfast upgrade finish`".to_owned();
        warnings.push(PlanError { line: 1, path: "prices".to_owned(), problem });
    }
    let warning_lines: Vec<String> =
        warnings.iter().map(ToString::to_string).chain(replacement.sentences()).collect();
    warnings.extend(replacement.findings());
    crate::commands::warnings::write(settings, &warning_lines);
    let notes = chosen.notes.document();
    let document = document! { ..json::Differences::of(&diff), changed, added: &added, removed: &chosen.obsolete, kept: &chosen.kept, applied, generation, notes, warnings?: json::Findings::of(&warnings).0 };
    settings.output.show(&document, || {
        // Hundreds of new or removed entries would hide the few prices that have changed.
        let is_summed_up = |name: &str| added.contains(&name) || chosen.obsolete.contains(name);
        diff.changes.retain(|change| !change.path.strip_prefix("prices.models.").is_some_and(is_summed_up));
        let money = Money::new(Some(target.plan.clone()));
        let added_text = describe_additions(&added);
        let closing_text = match (is_current, applied) {
            (true, _) => "The prices are up to date.".to_owned(),
            (_, false) => "Nothing was changed, because of --dry-run.".to_owned(),
            _ => format!("These prices are active: generation {generation}. `holdfast plan rollback` undoes the change."),
        };
        format!("{added_text}{}{}{closing_text}\n", chosen.describe_removals() + &chosen.describe_kept(), changes_text(&diff.changes, &money, &money))
    })
}

/// Reads the price list from `source`, which is a URL or a file.
async fn read_list(settings: &Settings, source: &str) -> Outcome<String> {
    if source.starts_with("https://") || source.starts_with("http://") {
        if !settings.output.is_json() {
            eprintln!("fetching the price list");
        }
        let fetched = tokio::time::timeout(FETCH_MAX, fetch(source)).await;
        fetched.unwrap_or_else(|_| Err(format!("it takes longer than {FETCH_MAX:?}"))).map_err(|why| {
            Failure::failed(format!("cannot fetch the price list: {why}")).advise(
                "Nothing was changed. Set HTTPS_PROXY, or download the list elsewhere and pass --from FILE.",
            )
        })
    } else {
        read_text(Path::new(source), LIST_BYTES_MAX)
    }
}

/// Lists the new models, four on each line.
fn describe_additions(added: &[&str]) -> String {
    if added.is_empty() {
        return String::new();
    }
    let count = format_count(added.len(), "new model");
    let lines = Vec::from_iter(added.chunks(4).map(|names| names.join(", ")));
    format!("+ {count}: {}\n", lines.join(",\n  "))
}

async fn fetch(url: &str) -> Result<String, String> {
    let request = Request::get(url).header("user-agent", concat!("holdfast/", env!("CARGO_PKG_VERSION")));
    let mut request = request.body(Full::default()).map_err(|error| error.to_string())?;
    holdfast_https::authorize(&request.uri().clone(), request.headers_mut());
    let response = holdfast_https::client(CONNECT_MAX).request(request).await;
    let response = response.map_err(|error| holdfast_https::with_causes(&error))?;
    if !response.status().is_success() {
        return Err(format!("the server answers {}", response.status()));
    }
    let body = Limited::new(response.into_body(), LIST_BYTES_MAX).collect().await;
    holdfast_config::decode(body.map_err(|error| error.to_string())?.to_bytes().into())
}
