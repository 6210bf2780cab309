//! `holdfast plan`: check, apply, show, compare and roll back plans.
//!
//! In requests, generation 0 stands for the active plan.

pub mod first;
mod init;
mod notes;
mod summary;

use std::io::Read;
use std::path::{Path, PathBuf};

use holdfast_client::{Client, ErrorReason};
use holdfast_ledger::limits::PLAN_BYTES_MAX;
use holdfast_ledger::plan::{Plan, PlanError};
use holdfast_proto::json;
use holdfast_proto::v1;
use holdfast_review::{ReplacementWarnings, Review};
pub use holdfast_review::{problems, with_lookalikes};
use serde_json::{Map, Value, json};

use crate::calls::{self, actor};
use crate::commands::labels::if_there;
use crate::commands::{money, warnings};
use crate::failure::{Failure, Kind, Outcome};
use crate::output::{Rows, document, print};
use crate::settings::Settings;
use crate::show::{
    Money, NO_PLAN_TEXT, changes_text, hidden_changes_text, instant, losses_text, plan_status_text,
};

/// Commands on plans.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Check a plan without a cluster, time zones included, and list every problem and warning with its line
    Check {
        /// The plan file (schema admissionBudget.v1); - reads standard input
        file: PathBuf,
    },
    /// Publish a plan, which activates it
    ///
    /// The result lists the changes. A file that would undo an earlier publish is refused, since it is probably an old copy.
    ///
    /// Records, amounts and labels that commands have set stay active. The result names each change that they hide.
    Apply {
        /// The plan file; - reads standard input
        file: PathBuf,
        #[command(flatten)]
        guards: Guards,
    },
    /// Publish a plan for an installer: only if the cluster has none, or still has the one of this command
    ///
    /// It waits for a leader until --deadline.
    Init(init::Args),
    /// Print the active plan, unchanged
    Get {
        /// Print the plan of this generation instead
        #[arg(long, value_name = "N")]
        generation: Option<u64>,
    },
    /// List the stored generations, newest first
    List,
    /// Activate an earlier plan again, as a new generation
    ///
    /// Reservations and debts of the generations in between stay valid. `plan status` shows which are still open.
    Rollback {
        /// The generation to go back to [default: the one before the active generation]
        #[arg(long, value_name = "N")]
        to: Option<u64>,
        /// Refuse unless this generation is active
        #[arg(long, value_name = "N")]
        expected_generation: Option<u64>,
    },
    /// Show the decisions of the shadow lane, and what is still open after rollbacks
    Status,
    /// Show what a plan file or another generation would change, and which changes commands hide
    Diff {
        /// The plan file; - reads standard input
        #[arg(required_unless_present = "to")]
        file: Option<PathBuf>,
        /// Compare with this generation instead of the active one
        #[arg(long, value_name = "N")]
        from: Option<u64>,
        /// Compare to this generation instead of a file
        #[arg(long, value_name = "N", conflicts_with = "file")]
        to: Option<u64>,
    },
}

/// The options of `plan apply` that say when it refuses.
#[derive(Debug, Default, clap::Args)]
pub struct Guards {
    /// Refuse unless this generation, or this same document, is active. The file may then undo earlier publishes
    #[arg(long, value_name = "N")]
    expected_generation: Option<u64>,
    /// Publish even if the file undoes an earlier publish: for a deliberate step back, or a pipeline that owns the plan
    #[arg(long)]
    overwrite: bool,
    /// Publish even if reservations, debt or a lifetime budget are lost, if tiers, overrides or freezes stop applying, or if money
    /// lacks its currency; `plan diff` lists the losses
    #[arg(long)]
    force: bool,
}

impl Guards {
    /// Refuses what the ledger would accept, but the author has probably not meant.
    fn check(&self, file: &Path, document: &str, replacement: &ReplacementWarnings) -> Outcome {
        if !self.overwrite && self.expected_generation.is_none() {
            let advice = "Make your change in a new copy from `holdfast plan get`. To replace those changes, add --overwrite.";
            refuse_any(&replacement.undone, advice)?;
        }
        if self.force {
            return Ok(());
        }
        let without_currency =
            Review::of(document).map(|review| review.without_currency()).unwrap_or_default();
        if !without_currency.is_empty() {
            let advice = "Nothing was published. Write each amount with its currency, or add --force.";
            return Err(wrong_document(file, &without_currency).advise(advice));
        }
        refuse_any(
            &[replacement.describe_lost(), replacement.lifted.clone()].concat(),
            "If you want that, add --force.",
        )
    }
}

/// Each problem continues a sentence that begins with "the plan".
fn refuse_any(problems: &[String], advice: &str) -> Outcome {
    if problems.is_empty() {
        return Ok(());
    }
    let failure = Failure::new(Kind::Refused, format!("the plan {}", problems.join("\nthe plan ")));
    Err(failure.advise(format!("Nothing was published. {advice}")))
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    match command {
        Command::Check { file } => check(settings, &file),
        Command::Apply { file, guards } => apply(settings, &file, &guards).await,
        Command::Init(args) => init::run(settings, args).await,
        Command::Get { generation } => get(settings, generation).await,
        Command::List => list(settings).await,
        Command::Rollback { to, expected_generation } => rollback(settings, to, expected_generation).await,
        Command::Status => status(settings).await,
        Command::Diff { file, from, to } => diff(settings, file.as_deref(), from, to).await,
    }
}

fn check(settings: &Settings, file: &Path) -> Outcome {
    let document = read_document(file)?;
    let problems = problems(&document);
    let summary = document! { ok: problems.is_empty(), problems: json::Findings::of(&problems) };
    if problems.is_empty() {
        let (remarks, lines) = remarks(&document, None, &ReplacementWarnings::default());
        let text = || {
            format!(
                "{}: the plan has no problems\n{lines}{}",
                file.display(),
                notes::explain_budgets_per_team(&document)
            )
        };
        return settings.output.show(&document! { ..summary, ..remarks, }, text);
    }
    settings.output.show(&summary, String::new)?;
    Err(wrong_document(file, &problems))
}

/// The warnings and notes of a valid plan, as JSON fields and as text. `replaced` is the plan that it replaces.
/// The warnings of `replacement` are only in the fields, because their text follows the result.
fn remarks(
    document: &str,
    replaced: Option<&Plan>,
    replacement: &ReplacementWarnings,
) -> (Map<String, Value>, String) {
    let review = Review::of(document);
    let mut warnings = review
        .as_ref()
        .map(|review| review.warnings(&holdfast_gateway::describe_for_review()))
        .unwrap_or_default();
    warnings
        .extend(review.iter().zip(replaced).flat_map(|(review, before)| review.list_edit_warnings(before)));
    let notes = notes::notes(document);
    // Scripts for earlier releases look for money without a currency in the notes.
    let missing_currency = review.iter().flat_map(Review::without_currency);
    let missing_currency = missing_currency
        .map(|finding| format!("line {}: {}: {}", finding.line, finding.path, finding.problem));
    let all_notes = Vec::from_iter(missing_currency.chain(notes.clone()));
    let all_warnings = [replacement.findings(), warnings.clone()].concat();
    let json_fields = document! { warnings?: json::Findings::of(&all_warnings).0, notes?: all_notes };
    let warnings = warnings.iter().map(|warning| format!("warning: {warning}\n"));
    (json_fields, warnings.chain(notes.iter().map(|note| format!("note: {note}\n"))).collect())
}

/// The failure for a plan with problems: one line for each.
pub fn wrong_document(file: &Path, problems: &[PlanError]) -> Failure {
    let count =
        if problems.len() == 1 { "1 problem".to_owned() } else { format!("{} problems", problems.len()) };
    let lines: Vec<String> = problems.iter().map(|error| format!("\n  {}:{error}", file.display())).collect();
    Failure::failed(format!("{} has {count}:{}", file.display(), lines.concat()))
}

/// Reads a document from a file; `-` is standard input.
pub fn read_document(file: &Path) -> Outcome<String> {
    read_text(file, PLAN_BYTES_MAX)
}

/// Reads a text of at most `bytes_max` bytes from a file; `-` is standard input.
pub fn read_text(file: &Path, bytes_max: usize) -> Outcome<String> {
    let text = holdfast_config::decode(read_bytes(file, bytes_max)?);
    text.map_err(|e| Failure::usage(format!("cannot read {}: {e}", file.display())))
}

/// Reads a file, or standard input for `-`.
pub fn read_bytes(file: &Path, bytes_max: usize) -> Outcome<Vec<u8>> {
    let cannot = |e: &dyn std::fmt::Display| Failure::usage(format!("cannot read {}: {e}", file.display()));
    let from: Box<dyn Read> = if file == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(file).map_err(|e| cannot(&e))?)
    };
    // Reads at most one byte more than is allowed, since a device may never end.
    let mut bytes = Vec::new();
    from.take(bytes_max as u64 + 1).read_to_end(&mut bytes).map_err(|e| cannot(&e))?;
    if bytes.len() > bytes_max {
        return Err(cannot(&format!("it is longer than {bytes_max} bytes")));
    }
    Ok(bytes)
}

/// Reads a plan document and refuses one that has problems.
fn read_plan(file: &Path) -> Outcome<String> {
    let document = read_document(file)?;
    let problems = problems(&document);
    if problems.is_empty() { Ok(document) } else { Err(wrong_document(file, &problems)) }
}

async fn apply(settings: &Settings, file: &Path, guards: &Guards) -> Outcome {
    let unchanged_advice = "Nothing was published; the active plan has not changed.";
    let document = read_plan(file).map_err(|failure| failure.advise(unchanged_advice))?;
    apply_document(settings, file, &document, guards).await
}

async fn apply_document(settings: &Settings, file: &Path, document: &str, guards: &Guards) -> Outcome {
    let client = calls::client(settings)?;
    let next = v1::plan_ref::Plan::Document(document.to_owned());
    let diff = compare_with_active(&client, "plan apply", next.clone()).await?;
    let replacement = ReplacementWarnings::find(&client, next).await;
    guards.check(file, document, &replacement)?;
    let before = Money::new(try_get_plan(&client, None).await);
    let (remarks, remarks_text) = remarks(document, before.plan(), &replacement);
    if !settings.output.is_json() {
        eprint!("{remarks_text}");
    }
    let answer = publish(&client, document, guards.expected_generation, guards.force).await?;
    money::load_unit_name(settings, &client).await;
    let (result, changes) = add_changes(&answer, &diff, &before, &Money::new(Plan::parse(document).ok()));
    let result = document! { ..result, ..remarks, };
    settings.output.show(&result, || published_text(&answer, &file.display().to_string()) + &changes)?;
    warnings::write(settings, &replacement.sentences());
    Ok(())
}

/// Compares the active plan with one that is about to be published. Fails only if no member answers: the first plan
/// has nothing to compare with, and the publish reports other problems itself.
async fn compare_with_active(client: &Client, what: &str, plan: v1::plan_ref::Plan) -> Outcome<Comparison> {
    use ErrorReason::{NoLeader, NoQuorum, NotLeader, Unreachable};
    let side = |plan| v1::PlanRef { plan: Some(plan) };
    match if_there(client.diff_plans(side(v1::plan_ref::Plan::Generation(0)), side(plan)).await) {
        Err(error) if matches!(error.reason(), Some(NoLeader | NoQuorum | NotLeader | Unreachable)) => {
            Err(calls::failure(what, error))
        }
        answer => Ok(answer.map(Option::unwrap_or_default).map_err(|error| error.to_string())),
    }
}

/// The differences from the active plan, or why they are not known.
type Comparison = Result<v1::DiffPlansResponse, String>;

/// The result of a publish with its changes, also those that commands hide, and these changes as text.
fn add_changes(
    answer: &v1::PublishResponse,
    comparison: &Comparison,
    before: &Money,
    after: &Money,
) -> (Map<String, Value>, String) {
    let text = match comparison {
        Ok(diff) => {
            summary::summarize_changes(&diff.changes, before, after) + &hidden_changes_text(diff, after)
        }
        Err(why) => format!("! it is not known whether commands hide changes of this plan: {why}\n"),
    };
    let changes = Vec::from_iter(comparison.iter().flat_map(|diff| &diff.changes).map(json::PlanChange::of));
    let known = comparison.as_ref().ok().and_then(json::Hidden::if_any);
    let late_periods =
        Vec::from_iter(comparison.iter().flat_map(|diff| &diff.late_periods).map(json::LatePeriod::of));
    (
        document! { ..json::Changed::published(answer), ..known, changes?, late_periods?, hidden_unknown?: comparison.as_ref().err() },
        text,
    )
}

/// Publishes a document.
pub async fn publish(
    client: &Client,
    document: &str,
    expected_generation: Option<u64>,
    force: bool,
) -> Outcome<v1::PublishResponse> {
    let published = client.publish_plan(document, expected_generation, force, &actor()).await;
    published.map_err(|error| calls::failure("plan apply", error))
}

/// Shows the result of a publish.
pub fn show_publish_result(settings: &Settings, answer: &v1::PublishResponse, what: &str) -> Outcome {
    settings.output.show(&json::Changed::published(answer), || published_text(answer, what))
}

/// The result of a publish, as text. `what` names the plan or record that was published.
pub fn published_text(answer: &v1::PublishResponse, what: &str) -> String {
    if answer.changed {
        format!("{what} is active: generation {}\n", answer.generation)
    } else {
        format!("{what} changes nothing: generation {} stays active\n", answer.generation)
    }
}

/// Reads a published plan; `None`: the active one.
async fn get_plan(client: &Client, generation: Option<u64>) -> Outcome<v1::GetPlanResponse> {
    client.plan(generation).await.map_err(|error| calls::failure("plan get", error))
}

async fn get(settings: &Settings, generation: Option<u64>) -> Outcome {
    let answer = get_plan(&calls::client(settings)?, generation).await?;
    if !settings.output.is_json() {
        return print(&answer.document);
    }
    let v1::PlanHead { generation, published_at_ms, actor, .. } = answer.head.unwrap_or_default();
    let published_at = instant(published_at_ms);
    let document = answer.document;
    let result = document! { generation, published_at_ms, published_at, actor, document };
    settings.output.show(&result, String::new)
}

async fn list(settings: &Settings) -> Outcome {
    let answer = plans(&calls::client(settings)?).await?;
    let plans: Vec<_> = answer.plans.iter().map(json::PlanHead::of).collect();
    let document = json!({"generation": answer.generation, "plans": plans});
    settings.output.show(&document, || {
        if answer.plans.is_empty() {
            return NO_PLAN_TEXT.to_owned();
        }
        let mut rows = Rows::new(["generation", "published", "by", "note"]);
        for head in &answer.plans {
            let note =
                head.restored.map_or_else(String::new, |restored| format!("rolled back to {restored}"));
            let published = instant(head.published_at_ms);
            rows.add([head.generation.to_string(), published, head.actor.clone(), note]);
        }
        rows.text()
    })
}

/// Reads the list of stored generations.
async fn plans(client: &Client) -> Outcome<v1::ListPlansResponse> {
    client.plans().await.map_err(|error| calls::failure("plan list", error))
}

async fn rollback(settings: &Settings, to: Option<u64>, expected_generation: Option<u64>) -> Outcome {
    let client = calls::client(settings)?;
    let (to, expected) = match to {
        Some(to) => (to, expected_generation),
        None => {
            let stored = plans(&client).await?;
            // The list has the newest plan first.
            let previous = stored.plans.get(1).map(|head| head.generation);
            let to = previous
                .ok_or_else(|| Failure::failed("no plan is stored from before the active generation"))?;
            // Refuse the rollback if another generation has come into force since `plans` was read.
            (to, expected_generation.or(Some(stored.generation)))
        }
    };
    let next = v1::plan_ref::Plan::Generation(to);
    let diff = compare_with_active(&client, "plan rollback", next.clone()).await?;
    let replacement = ReplacementWarnings::find(&client, next).await;
    let advice = format!(
        "If you want that, save `holdfast plan get --generation {to}` in a file, and run `holdfast plan apply FILE --overwrite --force`."
    );
    refuse_any(&replacement.describe_lost(), &advice)?;
    let before = Money::new(try_get_plan(&client, None).await);
    let answer = client
        .roll_back_plan(to, expected, &actor())
        .await
        .map_err(|error| calls::failure("plan rollback", error))?;
    let after = Money::new(try_get_plan(&client, None).await);
    let (result, changes) = add_changes(&answer, &diff, &before, &after);
    let result = document! { ..result, warnings?: json::Findings::of(&replacement.findings()).0 };
    settings
        .output
        .show(&result, || published_text(&answer, &format!("the plan of generation {to}")) + &changes)?;
    warnings::write(settings, &replacement.sentences());
    Ok(())
}

async fn status(settings: &Settings) -> Outcome {
    let client = calls::client(settings)?;
    let answer = client.plan_status().await;
    let answer = answer.map_err(|error| calls::failure("plan status", error))?;
    let has_money =
        answer.rollbacks.iter().any(|rollback| !rollback.held.is_empty() || !rollback.debts.is_empty());
    let money = money::load_table_format(settings, &client, has_money).await;
    settings.output.show(&json::PlanStatus::of(&answer), || plan_status_text(&answer, &money))
}

async fn diff(settings: &Settings, file: Option<&Path>, from: Option<u64>, to: Option<u64>) -> Outcome {
    use v1::plan_ref::Plan as Ref;
    let document = file.map(read_plan).transpose()?;
    let plan = document.as_ref().and_then(|document| Plan::parse(document).ok());
    // Generation 0 stands for the active plan.
    let [from, to] = [from, to].map(|generation| generation.filter(|generation| *generation > 0));
    let target = match document {
        Some(document) => Ref::Document(document),
        None => Ref::Generation(to.unwrap_or_default()),
    };
    let side = |plan| v1::PlanRef { plan: Some(plan) };
    let client = calls::client(settings)?;
    let answer = client
        .diff_plans(side(Ref::Generation(from.unwrap_or_default())), side(target.clone()))
        .await
        .map_err(|error| calls::failure("plan diff", error))?;
    let replacement = if from.is_none() && !answer.same_content {
        ReplacementWarnings::find(&client, target).await
    } else {
        ReplacementWarnings::default()
    };
    if answer.same_content || settings.output.is_json() {
        let document = document! { ..json::Differences::of(&answer), ..json::Hidden::if_any(&answer), warnings?: json::Findings::of(&replacement.findings()).0 };
        return settings.output.show(&document, || "no difference\n".to_owned());
    }
    // The plans may have different currencies.
    money::load_unit_name(settings, &client).await;
    let before = Money::new(try_get_plan(&client, from).await);
    let after = Money::new(if plan.is_some() { plan } else { try_get_plan(&client, to).await });
    let changes = changes_text(&answer.changes, &before, &after);
    print(&(changes + &losses_text(&answer.losses, &before) + &hidden_changes_text(&answer, &after)))?;
    warnings::write(settings, &replacement.sentences());
    Ok(())
}

/// The plan of a generation; `None`: it cannot be read.
async fn try_get_plan(client: &Client, generation: Option<u64>) -> Option<Plan> {
    Plan::parse(&get_plan(client, generation).await.ok()?.document).ok()
}
