//! `holdfast prices`: imports the prices of models from public price lists, or sets one.

mod cost;
mod dated;
mod own;
mod set;
mod update;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_client::admission::engine::policy::strip_date;
use holdfast_ledger::Plan;
use holdfast_ledger::limits::{PLAN_BYTES_MAX, PRICES_PER_PLAN_MAX};
use holdfast_ledger::plan::{Price, PriceBook, pattern_of};
use holdfast_ledger::rules::{DATED_PRICES, RULES_VERSION_MAX};
use holdfast_review::edit::without_entries;
use serde_json::json;

use self::own::Ownership;
use super::plan::{problems, read_text, wrong_document};
use crate::failure::{Failure, Outcome};
use crate::output::format_count;
use crate::prices::marks::{Origin, write_import_date, write_marks};
use crate::prices::{self, Choice, Decimal, Line, Model, Notes, Reader, Reason};
use crate::settings::Settings;

/// Longest price list, bytes. LiteLLM's has 5 MB.
const LIST_BYTES_MAX: usize = 64 << 20;

/// The currency of both lists.
const DOLLARS: &str = "USD";

/// Commands on prices.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Write the `prices` of a plan from a price list of LiteLLM or models.dev
    ///
    /// Download the list first: model_prices_and_context_window.json from LiteLLM's repository, or api.json from models.dev. What
    /// does not fit into a plan is summed up on standard error, and listed in full with --json.
    Import(Import),
    /// Fetch a public price list, show what changes, and apply it to the active plan
    ///
    /// Without --provider, it takes the models of OpenAI, Anthropic and Gemini. Your own prices stay, and so does what the
    /// list lacks.
    Update(update::Update),
    /// Give one model a price in the active plan, for example a model on your own server
    ///
    /// Prices are for a million tokens. If the model has an entry already, what you do not name stays.
    Set(set::Set),
    /// Say what a gateway would book for responses of a provider
    ///
    /// Each line of standard input is a JSON object with `model` and `answer`, and optionally `upstream`, `request` and `form` (chat, responses,
    /// messages, embeddings). Needs no cluster.
    Cost(cost::Cost),
}

/// Options of `prices import`.
#[derive(Debug, clap::Args)]
pub struct Import {
    /// The price list; - reads standard input
    file: PathBuf,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    ownership: Ownership,
    /// Put the prices into this plan file. Comments and everything else in it stay
    #[arg(long, value_name = "PLAN")]
    into: Option<PathBuf>,
}

/// Which prices of a list to take.
#[derive(Debug, clap::Args)]
struct Selection {
    /// Only prices of these providers, separated by commas. If several have a model, the first one counts
    #[arg(long = "provider", value_delimiter = ',', value_name = "PROVIDER", value_parser = prices::check_provider)]
    providers: Vec<String>,
    /// Only these models, separated by commas: names, or beginnings of names and *
    #[arg(long = "model", value_delimiter = ',', value_name = "PATTERN", value_parser = prices::check_pattern)]
    models: Vec<String>,
    /// Take the prices of the providers' addresses in this region, such as eu for eu.api.openai.com, or a location of Vertex AI
    #[arg(long, value_parser = prices::check_provider)]
    region: Option<String>,
    /// The currency of the plan [default: that of the plan, or USD]
    #[arg(long, value_name = "CODE", value_parser = currency_code)]
    currency: Option<String>,
    /// What 1 USD costs in the plan's currency, for example 0.92
    #[arg(long, value_parser = rate)]
    rate: Option<Decimal>,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let args = match command {
        Command::Import(args) => args,
        Command::Update(args) => return update::run(settings, args).await,
        Command::Set(args) => return set::run(settings, args).await,
        Command::Cost(args) => return cost::run(settings, &args),
    };
    let target = args.into.as_deref().map(Target::read).transpose()?;
    let list = read_text(&args.file, LIST_BYTES_MAX)?;
    let mut chosen = args.selection.choose(
        (&args.file.display().to_string(), &list),
        target.as_ref(),
        &[],
        RULES_VERSION_MAX,
    )?;
    chosen.trim_dated_entries(target.as_ref());
    if !settings.output.is_json() {
        eprint!("{}", chosen.notes.text());
    }
    let all = chosen.lines.len();
    let mut document = json!({"models": all, "notes": chosen.notes.document()});
    let Some(target) = target else {
        let marks = chosen.lines.keys().map(|key| (key.clone(), Origin::Imported)).collect();
        let block = write_marks(&prices::block(chosen.lines.values()), &marks);
        document["document"] = block.as_str().into();
        return settings.output.show(&document, || block);
    };
    chosen.keep_own_prices(&target, &args.ownership)?;
    let (merged, changed) = target.merge_prices(&chosen)?;
    let name = target.path.display();
    if merged != target.document {
        write_atomically(&target.path, &merged)
            .map_err(|error| Failure::failed(format!("cannot write {name}: {error}")))?;
    }
    document["changed"] = changed.into();
    document["removed"] = json!(chosen.obsolete);
    document["kept"] = json!(chosen.kept);
    let removed = chosen.describe_removals() + &chosen.describe_kept();
    settings
        .output
        .show(&document, || format!("{removed}{name}: {changed} of {all} prices are new or changed\n"))
}

/// The prices that were taken from a list, as text and as the ledger reads them.
struct ChosenPrices {
    lines: BTreeMap<String, Line>,
    book: PriceBook,
    currency: String,
    notes: Notes,
    /// The entries with a date in their name, such as `gpt-4o-2024-08-06`, that the plan has and no longer needs.
    obsolete: BTreeSet<String>,
    /// The plan's own prices that differ from the list's.
    kept: Vec<String>,
    /// The marks of the plan's prices after the import.
    marks: BTreeMap<String, Origin>,
    /// Whether the list has later prices that the active rules version does not accept.
    lacks_later_prices: bool,
}

impl ChosenPrices {
    /// A line about the own prices that stay, if there are some.
    fn describe_kept(&self) -> String {
        if self.kept.is_empty() {
            return String::new();
        }
        format!("= your own prices stay, unless you pass --replace NAME: {}\n", self.kept.join(", "))
    }

    /// A line about the obsolete entries, if there are some.
    fn describe_removals(&self) -> String {
        match self.obsolete.len() {
            0 => String::new(),
            count => format!(
                "- {} without an entry now: each has the price of its plain name\n",
                format_count(count, "dated name")
            ),
        }
    }
}

impl Selection {
    /// Reads the selected prices from the text `list`, and converts them to the plan's currency. `name` names the list
    /// in errors. `default_providers` has the providers to take if the user chose none; a list need not have all of them.
    fn choose(
        self,
        (name, list): (&str, &str),
        target: Option<&Target>,
        default_providers: &[&str],
        rules_version: u32,
    ) -> Outcome<ChosenPrices> {
        let (currency, rate) = choose_currency(&self, target)?;
        let uses_defaults = self.providers.is_empty();
        let providers = if uses_defaults {
            default_providers.iter().copied().map(String::from).collect()
        } else {
            self.providers
        };
        let mut reader = Reader::new(rate, Choice { providers, models: self.models });
        let listed = prices::read(list, &mut reader).ok_or_else(|| {
            Failure::failed(format!("{name} is not a price list of LiteLLM or models.dev"))
                .advise("Give model_prices_and_context_window.json of LiteLLM, or api.json of models.dev.")
        })?;
        if uses_defaults {
            reader.forget_missing_providers();
        }
        let mut models = prices::choose(listed, &mut reader).map_err(Failure::usage)?;
        if let Some(book) = target.and_then(|target| target.plan.prices.as_ref()) {
            prices::add_retired_models(&mut models, book, &reader);
        }
        let mut notes = reader.notes;
        if models.is_empty() {
            return Err(match notes.text().trim_end() {
            "" => Failure::failed("the list has none of the chosen models").advise(
                "Small and large letters differ. A pattern such as 'gpt-*' takes all names that begin so.",
            ),
            text => {
                Failure::failed("none of the chosen models has a price that a plan can hold").advise(text)
            }
        });
        }

        // Keep only as many models as the plan has room for, and apply the region's prices.
        let other_models = target.map_or(0, |target| target.count_other_models(&models));
        prices::drop_excess_models(&mut models, PRICES_PER_PLAN_MAX.saturating_sub(other_models), &mut notes);
        let in_force =
            target.and_then(|target| target.plan.prices.as_ref()).map(|book| book.at(prices::now_ms()));
        let mut lacks_later_prices = false;
        for model in models.values_mut() {
            if rules_version < DATED_PRICES {
                lacks_later_prices |= !std::mem::take(&mut model.price.later).is_empty();
            }
            match &self.region {
                Some(region) => model.move_to(region),
                None if model.regions.is_empty() => {}
                None => notes.add(Reason::Regions, &model.name, ""),
            }
            let find_entry = |name: &str| in_force.as_ref()?.models.get(&*pattern_of(name));
            // A date without an entry has the price of its plain name.
            if let Some(before) = find_entry(&model.name).or_else(|| find_entry(strip_date(&model.name)?))
                && model.price.keep_unlisted(before)
            {
                notes.add(Reason::NotListed, &model.name, "");
            }
        }
        let lines: BTreeMap<String, Line> = models
            .values()
            .map(|model| (pattern_of(&model.name).into_owned(), Line::from_model(model, &currency)))
            .collect();
        let block = prices::block(lines.values());
        let book = read_back(&block, &currency)?;
        Ok(ChosenPrices {
            lines,
            book,
            currency,
            notes,
            obsolete: BTreeSet::new(),
            kept: Vec::new(),
            marks: BTreeMap::new(),
            lacks_later_prices,
        })
    }
}

fn currency_code(text: &str) -> Result<String, String> {
    if text.len() == 3 && text.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        Ok(text.to_ascii_uppercase())
    } else {
        Err("is not three letters such as EUR".into())
    }
}

fn rate(text: &str) -> Result<Decimal, String> {
    Decimal::parse(text)
        .filter(|rate| !rate.is_zero())
        .ok_or_else(|| "is not a number above 0, such as 0.92".into())
}

/// The currency of the plan, and what a dollar costs in it.
fn choose_currency(args: &Selection, target: Option<&Target>) -> Outcome<(String, Decimal)> {
    let plan_currency = target.and_then(|target| target.plan.currency.clone());
    if let (Some(plan_currency), Some(wanted)) = (&plan_currency, &args.currency)
        && plan_currency != wanted
    {
        return Err(Failure::usage(format!("the plan's currency is {plan_currency}, not {wanted}")));
    }
    let currency = plan_currency.or_else(|| args.currency.clone()).unwrap_or_else(|| DOLLARS.to_owned());
    match (currency == DOLLARS, args.rate) {
        (true, None) => Ok((currency, Decimal::ONE)),
        (false, Some(rate)) => Ok((currency, rate)),
        (false, None) => Err(Failure::usage(format!("the list is in USD, and the plan in {currency}"))
            .advise(format!("Say with --rate what 1 USD costs in {currency}."))),
        (true, Some(_)) => Err(Failure::usage("--rate is for a plan in a currency other than USD")
            .advise("Name the currency with --currency.")),
    }
}

/// Parses the generated prices as part of a plan, so that invalid prices are never written.
fn read_back(block: &str, currency: &str) -> Outcome<PriceBook> {
    let minimal_plan = format!(
        "schema: admissionBudget.v1\ncurrency: {currency}\nroutes: [{{ name: all }}]\nlimits: {{}}\n"
    );
    check_size(minimal_plan.len() + block.len())?;
    let plan = Plan::parse(&format!("{minimal_plan}{block}"));
    let plan = plan.map_err(|problems| wrong_document(Path::new("the result"), &problems))?;
    Ok(plan.prices.unwrap_or_default())
}

fn check_size(plan_bytes: usize) -> Outcome {
    if plan_bytes <= PLAN_BYTES_MAX {
        return Ok(());
    }
    let problem =
        format!("with these prices a plan has {plan_bytes} bytes; at most {PLAN_BYTES_MAX} are possible");
    Err(Failure::failed(problem)
        .advise("Nothing was written. Choose fewer models with --provider or --model."))
}

/// The plan that gets the prices.
struct Target {
    path: PathBuf,
    document: String,
    plan: Plan,
}

impl Target {
    fn read(path: &Path) -> Outcome<Target> {
        if path == Path::new("-") {
            return Err(Failure::usage("--into needs a file; without it, the prices go to standard output"));
        }
        Target::parse(path, super::plan::read_document(path)?)
    }

    fn parse(path: &Path, document: String) -> Outcome<Target> {
        let plan = Plan::parse(&document).map_err(|_| wrong_document(path, &problems(&document)))?;
        Ok(Target { path: path.to_owned(), document, plan })
    }

    /// How many models in the plan are not among `models`.
    fn count_other_models(&self, models: &BTreeMap<String, Model>) -> usize {
        let names = self.plan.prices.iter().flat_map(|prices| prices.models.keys());
        names.filter(|name| !models.contains_key(*name)).count()
    }

    /// The plan's text with these prices, and how many of them are new or changed.
    fn merge_prices(
        &self,
        ChosenPrices { lines, book, currency, obsolete, marks, lacks_later_prices, .. }: &ChosenPrices,
    ) -> Outcome<(String, usize)> {
        let mut lines = lines.clone();
        // The text is edited in place, so that its comments stay. The same change is made to the parsed plan, and the
        // edit is accepted only if its text parses to that plan.
        let mut expected_plan = self.plan.clone();
        let expected_prices = expected_plan.prices.get_or_insert_default();
        lines.retain(|name, line| {
            let Some(listed) = book.models.get(name) else { return true };
            // No list has `final`, and some lack a model's maximum.
            let before = expected_prices.models.get(name);
            line.is_final = before.is_some_and(|price| price.is_final);
            line.output_max = line.output_max.or(before.and_then(|price| price.output_max));
            let price = Arc::new(Price {
                is_final: line.is_final,
                output_max: line.output_max,
                ..Price::clone(listed)
            });
            expected_prices.models.insert(name.clone(), Arc::clone(&price)) != Some(price)
        });
        expected_prices.models.retain(|key, _| !obsolete.contains(key));
        let currency_line = match expected_plan.currency.replace(currency.to_owned()) {
            Some(_) => String::new(),
            None => format!("currency: {currency}\n"),
        };
        let merged = prices::merge_into_plan(&self.document, &lines, &currency_line);
        let merged = merged.and_then(|merged| without_entries(&merged, &["prices", "models"], obsolete));
        let merged = merged.map(|merged| write_marks(&merged, marks));
        let merged = merged.map(|merged| {
            if lines.is_empty() || *lacks_later_prices { merged } else { write_import_date(&merged) }
        });
        check_size(merged.as_ref().map_or(0, String::len))?;
        let merged = merged.filter(|merged| Plan::parse(merged).is_ok_and(|plan| plan == expected_plan));
        let merged = merged.ok_or_else(|| {
            Failure::failed(format!(
                "{} is laid out in a way that cannot be changed here",
                self.path.display()
            ))
            .advise(
                "Nothing was written. Run `prices import` without --into, and put its output into the plan.",
            )
        })?;
        Ok((merged, lines.len()))
    }
}

/// Replaces the content of a file. After a crash it has either the old or the new content.
fn write_atomically(path: &Path, text: &str) -> std::io::Result<()> {
    // If the path is a link, the file behind it changes.
    let path = path.canonicalize()?;
    let folder = path.parent().unwrap_or(Path::new("/"));
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(text.as_bytes())?;
    file.as_file().set_permissions(std::fs::metadata(&path)?.permissions())?;
    file.as_file().sync_all()?;
    file.persist(&path)?;
    Ok(())
}
