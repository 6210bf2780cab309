//! `holdfast import`: makes a plan from the limits of another gateway.
//!
//! The amounts of single keys, organizations and end users are not part of the plan. The command prints shell commands
//! for them, or sets them in the cluster with `--set-amounts`.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_client::Client;
use holdfast_ledger::ids::{ActorName, TenantId};
use holdfast_ledger::labels::SetAmount;
use holdfast_ledger::plan::Plan;
use holdfast_ledger::{Adjust, Adjustment, AdjustmentId};
use serde_json::json;

use crate::calls::{self, named_actor, read_active_plan};
use crate::commands::limits::limit::balance;
use crate::commands::limits::plan::{problems, read_text, wrong_document};
use crate::failure::{Failure, Outcome};
use crate::import::{self, Exports, ImportOutput, Notes, PriceList, Row, Spending, Upstreams};
use crate::output::progress;
use crate::settings::Settings;

/// Longest file, bytes. LiteLLM's price list has 5 MB.
const FILE_BYTES_MAX: usize = 64 << 20;

/// Amounts that are set at the same time. They share log entries, and leave room for other clients.
const AMOUNTS_AT_ONCE: usize = 256;

const AGAIN: &str =
    "The amounts before it are set. The same command can be run again: it changes only what differs.";

/// Commands that import.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Make a plan from the configuration of a LiteLLM proxy
    ///
    /// Every request begins in the shadow lane, so no limit refuses it. What does not fit into a plan is listed by line on standard
    /// error. LiteLLM has teams, keys and users in its database: save the responses of its API (/team/list,
    /// /key/list?return_full_object=true&size=100, /user/list?page_size=100, /organization/list, /customer/list?page_size=100, /tag/list,
    /// /budget/list, /v1/access_group) and name these files, too. The amounts of single keys, organizations and end users are no part of the plan: set
    /// them after `plan apply`, with the commands that are printed or with --set-amounts.
    #[command(name = "litellm")]
    LiteLlm(LiteLlm),
}

/// Options of `import litellm`.
#[derive(Debug, clap::Args)]
pub struct LiteLlm {
    /// The proxy's configuration, config.yaml; - reads standard input
    file: PathBuf,
    /// Write the plan to this new file, and the commands that set amounts and create keys to standard output
    #[arg(long, value_name = "PLAN")]
    out: Option<PathBuf>,
    /// Write the upstreams of a gateway, with the names that callers have for the models, to this new file
    #[arg(long, value_name = "CONFIG", conflicts_with = "set_amounts")]
    gateway_out: Option<PathBuf>,
    /// A saved response of /team/list; may be repeated
    #[arg(long, value_name = "FILE")]
    teams: Vec<PathBuf>,
    /// A saved response of /key/list?return_full_object=true; may be repeated, since it has pages
    #[arg(long, value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// A saved response of /user/list; may be repeated, since it has pages
    #[arg(long, value_name = "FILE")]
    users: Vec<PathBuf>,
    /// A saved response of /organization/list
    #[arg(long, value_name = "FILE")]
    organizations: Vec<PathBuf>,
    /// A saved response of /customer/list; may be repeated, since it has pages
    #[arg(long, value_name = "FILE")]
    end_users: Vec<PathBuf>,
    /// A team that serves these end users; may be repeated [default: all teams]
    #[arg(long, value_name = "TEAM_ID", requires = "end_users")]
    end_user_team: Vec<TenantId>,
    /// A saved response of /tag/list
    #[arg(long, value_name = "FILE")]
    tags: Vec<PathBuf>,
    /// A saved response of /budget/list, for budgets that the other files name by id
    #[arg(long, value_name = "FILE")]
    budgets: Vec<PathBuf>,
    /// A saved response of /v1/access_group or /access_group/list, for the groups in lists of models; may be repeated
    #[arg(long, value_name = "FILE")]
    access_groups: Vec<PathBuf>,
    /// Set the amounts, and what is spent of them, in the cluster, where the imported plan must be active; can be repeated without harm
    #[arg(long, conflicts_with = "out")]
    set_amounts: bool,
    /// LiteLLM's price list, model_prices_and_context_window.json, for models without a price in the configuration
    #[arg(long, value_name = "FILE")]
    prices: Option<PathBuf>,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let Command::LiteLlm(args) = command;
    let mut notes = Notes::default();
    let config = import::load(&args.file, &|path| read_text(path, FILE_BYTES_MAX), &mut notes)?;
    let exports = Exports {
        teams: read_exports(&args.teams)?,
        keys: read_exports(&args.keys)?,
        users: read_exports(&args.users)?,
        organizations: read_exports(&args.organizations)?,
        end_users: read_exports(&args.end_users)?,
        tags: read_exports(&args.tags)?,
        budgets: read_exports(&args.budgets)?,
        access_groups: read_exports(&args.access_groups)?,
        end_user_teams: args.end_user_team.iter().map(|team| team.as_str().to_owned()).collect(),
    };
    let price_list = args.prices.as_deref().map(read_prices).transpose()?;
    let source = import::display_name(&args.file);
    let imported = import::import(&source, &config, &exports, price_list.as_ref(), &mut notes);
    let plan_problems = problems(&imported.document);
    if !plan_problems.is_empty() {
        return Err(wrong_document(Path::new("the plan"), &plan_problems)
            .advise("Nothing was written. Change these limits in LiteLLM's files, or leave them out."));
    }
    if args.set_amounts {
        return set_amounts(settings, &imported, &notes).await;
    }
    let files = [(&args.out, &imported.document), (&args.gateway_out, &imported.upstreams.document)];
    let files = files.iter().filter_map(|(path, text)| Some((path.as_deref()?, text.as_str())));
    // Handle existing files first. If one has other content, the command fails before it creates a file.
    let (existing, new): (Vec<_>, Vec<_>) = files.partition(|(path, _)| path.exists());
    for (path, text) in existing.into_iter().chain(new) {
        write_new(path, text)?;
    }
    show(settings, &args, &imported, &notes)
}

/// Sets the rows in the cluster. It begins only if the active plan has all their limits.
async fn set_amounts(settings: &Settings, imported: &ImportOutput, notes: &Notes) -> Outcome {
    let rows = &imported.rows;
    let client = calls::client(settings)?;
    let actor = named_actor()?;
    let plan = read_active_plan(&client).await?;
    let sets = prepare_amounts(rows, &plan, &actor)?;
    let changed = send_amounts(&client, &sets, rows).await?;
    // Spending is copied only if its budget period in LiteLLM is still running.
    let ended = |(_, spent): &&(Row, Spending)| spent.until_ms.is_some_and(|ms| ms <= client.ledger_ms());
    let (ended, running): (Vec<_>, Vec<_>) = imported.spent.iter().partition(ended);
    let adjusted = set_spent(&client, &plan, &running).await?;
    if !settings.output.is_json() {
        eprint!("{}", notes.text());
    }
    let spent = json!({"budgets": running.len(), "changed": adjusted, "ended": ended.len()});
    let document =
        json!({"amounts": rows.len(), "changed": changed, "spent": spent, "notes": notes.document()});
    settings.output.show(&document, || {
        let mut text = format!("{} amounts are set; {changed} of them changed\n", rows.len());
        if !running.is_empty() {
            text += &format!(
                "{} budgets have what LiteLLM has spent; {adjusted} of them changed\n",
                running.len()
            );
        }
        if !ended.is_empty() {
            text += &format!(
                "{} budgets begin full: LiteLLM has reset them since the files were saved\n",
                ended.len()
            );
        }
        text
    })
}

/// Makes one command for each row. Fails if the plan lacks a limit or does not allow an amount.
fn prepare_amounts(rows: &[Row], plan: &Plan, actor: &ActorName) -> Outcome<Vec<SetAmount>> {
    let publish_first = "Nothing was set. Publish the imported plan first: `holdfast plan apply PLAN`.";
    let mut sets = Vec::new();
    for row in rows {
        let row_failure =
            |problem: String| Failure::failed(format!("{}: {}: {problem}", row.quota.at, row.limit));
        let set = row.to_set_amount(actor).map_err(row_failure)?;
        let Some(limit) = plan.limit(&set.subject.limit) else {
            return Err(
                row_failure("the active plan does not have this limit".to_owned()).advise(publish_first)
            );
        };
        set.amount.map_or(Ok(()), |amount| limit.check_amount(amount)).map_err(row_failure)?;
        sets.push(set);
    }
    Ok(sets)
}

/// Sends the commands, which are in the order of `rows`. Returns how many amounts have changed.
async fn send_amounts(client: &Client, sets: &[SetAmount], rows: &[Row]) -> Outcome<usize> {
    let bar = progress("amounts set");
    let mut changed = 0;
    for (sets, rows) in sets.chunks(AMOUNTS_AT_ONCE).zip(rows.chunks(AMOUNTS_AT_ONCE)) {
        let calls = sets.iter().cloned().map(|set| {
            let client = client.clone();
            async move { client.set_amount(&set).await }
        });
        for (answer, row) in calls::run_concurrently(calls).await?.into_iter().zip(rows) {
            let failure = |error| {
                calls::failure(&format!("setting {} of {}", row.limit, row.quota.at), error).advise(AGAIN)
            };
            changed += usize::from(answer.map_err(failure)?.changed);
            bar.inc(1);
        }
    }
    bar.finish_and_clear();
    Ok(changed)
}

/// Raises the usage of each budget to what LiteLLM has spent. It lowers none, so a repeated import gives nothing back. Returns how
/// many budgets it has changed.
async fn set_spent(client: &Client, plan: &Plan, budgets: &[&(Row, Spending)]) -> Outcome<usize> {
    let actor = named_actor()?;
    let bar = progress("budgets with spending");
    let mut changed = 0;
    let raise_usage = async |(row, spent): &(Row, Spending)| {
        let what = format!("setting what {} of {} has spent", row.limit, row.quota.at);
        let subject = row.subject().map_err(|problem| Failure::failed(format!("{what}: {problem}")))?;
        let line = balance(client, Some(plan), &subject).await;
        let line = line.ok_or_else(|| Failure::failed(format!("{what}: its balance cannot be read")))?;
        if line.used >= spent.micros {
            return Ok(false);
        }
        let adjust = Adjust {
            id: AdjustmentId::from_parts(client.ledger_ms(), rand::random()),
            lineage: Arc::new(subject.key()),
            epoch_start_ms: line.epoch_start_ms,
            what: Adjustment::SetUsed(spent.micros),
            actor: actor.clone(),
            reason: Spending::REASON.to_owned(),
            labels: subject.labels(),
        };
        let adjusted = client.adjust(&adjust).await;
        adjusted.map(|_| true).map_err(|error| calls::failure(&what, error))
    };
    for budgets in budgets.chunks(AMOUNTS_AT_ONCE) {
        for answer in join_all(budgets.iter().map(|budget| raise_usage(budget))).await {
            changed += usize::from(answer.map_err(|failure| failure.advise(AGAIN))?);
            bar.inc(1);
        }
    }
    bar.finish_and_clear();
    Ok(changed)
}

fn read_exports(files: &[PathBuf]) -> Outcome<Vec<import::Node>> {
    let read = |file: &PathBuf| {
        let text = read_text(file, FILE_BYTES_MAX)?;
        import::read_export(&text, file).ok_or_else(|| {
            let error = serde_json::from_str::<serde::de::IgnoredAny>(&text).err();
            let why = error.map_or_else(|| "it is nested too deeply".to_owned(), |error| error.to_string());
            Failure::failed(format!(
                "{} is not the JSON of an answer of LiteLLM's API: {why}",
                file.display()
            ))
        })
    };
    files.iter().map(read).collect()
}

fn read_prices(file: &Path) -> Outcome<PriceList> {
    PriceList::read(&read_text(file, FILE_BYTES_MAX)?)
        .ok_or_else(|| Failure::failed(format!("{} is not a price list of LiteLLM", file.display())))
}

/// Writes a new file. Never overwrites one, since the user may have edited the plan. An existing file with the same content is
/// accepted.
fn write_new(path: &Path, text: &str) -> Outcome {
    let cannot = |error: std::io::Error| Failure::failed(format!("cannot write {}: {error}", path.display()));
    match OpenOptions::new().write(true).create_new(true).open(path) {
        Ok(mut file) => {
            let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
            if written.is_err() {
                // Remove the incomplete plan. If the removal fails too, report only the first error.
                std::fs::remove_file(path).ok();
            }
            written.map_err(cannot)
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            if std::fs::read(path).is_ok_and(|known| known == text.as_bytes()) {
                Ok(())
            } else {
                Err(Failure::failed(format!("{} is there already, with other content", path.display()))
                    .advise("Nothing was written. Name another file, or remove this one."))
            }
        }
        Err(error) => Err(cannot(error)),
    }
}

/// Shows the plan, or the commands for amounts and keys if the plan went to a file.
fn show(settings: &Settings, args: &LiteLlm, imported: &ImportOutput, notes: &Notes) -> Outcome {
    let commands: Vec<String> = imported.credentials.iter().map(import::command).collect();
    let amounts: Vec<String> = imported.rows.iter().map(Row::command).collect();
    let spent: Vec<String> = imported.spent.iter().map(|(row, spent)| spent.command(row)).collect();
    let missing = [("teams", &args.teams), ("keys", &args.keys), ("users", &args.users)];
    let missing = missing.into_iter().filter(|(_, files)| files.is_empty()).map(|(name, _)| name);
    let missing: Vec<&str> = missing.collect();
    let mut document = json!({
        "limits": imported.limits,
        "models": imported.models,
        "tenants": imported.tenants,
        "notes": notes.document(),
        "amount_commands": amounts,
        "spent_commands": spent,
        "key_commands": commands,
        "not_given": missing,
        "aliases": imported.upstreams.aliases,
        "gateway_config": imported.upstreams.document,
        "ignored": imported.ignored,
    });
    if args.out.is_none() {
        document["document"] = imported.document.as_str().into();
    }
    if settings.output.is_json() {
        return settings.output.show(&document, String::new);
    }
    eprint!("{}", notes.text());
    if !imported.ignored.is_empty() {
        let all = crate::show::one_line(&imported.ignored.join(", "));
        eprintln!("{} settings limit nothing and are left out: {all}", imported.ignored.len());
    }
    eprint!("{}", describe_upstreams(args, &imported.upstreams));
    suggest_further_exports(args, &missing);
    let shell_script = build_shell_script(&amounts, &spent, &commands);
    let Some(out) = &args.out else {
        eprint!("{shell_script}");
        return settings.output.show(&document, || imported.document.clone());
    };
    eprintln!(
        "{}: {} limits, {} models, {} tenants",
        out.display(),
        imported.limits,
        imported.models,
        imported.tenants
    );
    if amounts.len() + spent.len() > 0 {
        eprintln!(
            "{} amounts are no part of the plan. After `holdfast plan apply`, run the printed commands, or this import with \
             --set-amounts in place of --out.",
            amounts.len() + spent.len()
        );
    }
    settings.output.show(&document, || shell_script)
}

/// Says what else LiteLLM's database may have. `missing`: those of teams, keys and users for which no file was given.
fn suggest_further_exports(args: &LiteLlm, missing: &[&str]) {
    let unused_flags =
        [("organizations", &args.organizations), ("end-users", &args.end_users), ("tags", &args.tags)];
    let unused_flags: Vec<String> = unused_flags
        .iter()
        .filter(|(_, files)| files.is_empty())
        .map(|(name, _)| format!("--{name}"))
        .collect();
    if missing.is_empty() && !unused_flags.is_empty() {
        eprintln!(
            "If LiteLLM has further budgets in its database, name their files with {}.",
            unused_flags.join(", ")
        );
    }
    if !missing.is_empty() {
        eprintln!(
            "LiteLLM has {} in its database. To import them, save the answers of its API and name the files: \
             `holdfast import litellm --help` says how.",
            missing.join(", ")
        );
    }
}

fn build_shell_script(amounts: &[String], spent: &[String], keys: &[String]) -> String {
    // The amounts come first, so that no new key is ever without them.

    script(
        "These commands set amounts, once the plan is active. --set-amounts does the same faster.",
        amounts,
    ) + &script("These commands set what is spent. Run them once, before LiteLLM resets the budgets.", spent)
        + &script("These commands create the keys anew. Each prints its new secret once.", keys)
}

/// What the gateway's configuration needs.
fn describe_upstreams(args: &LiteLlm, upstreams: &Upstreams) -> String {
    let Upstreams { document, aliases, incomplete, .. } = upstreams;
    match &args.gateway_out {
        None if *aliases == 0 => String::new(),
        None => format!(
            "{aliases} names of models are not the providers' names. A gateway in place of LiteLLM needs these upstreams with their \
             aliases, which --gateway-out writes to a file:\n{document}\n"
        ),
        Some(out) if *incomplete == 0 => format!("{}: {aliases} aliases\n", out.display()),
        Some(out) => format!(
            "{}: {aliases} aliases; the gateway does not start until you have filled in each CHANGE THIS, in {incomplete} upstreams\n",
            out.display()
        ),
    }
}

/// Lines for a shell below a comment. Empty without commands.
fn script(comment: &str, commands: &[String]) -> String {
    if commands.is_empty() { String::new() } else { format!("# {comment}\n{}\n", commands.join("\n")) }
}
