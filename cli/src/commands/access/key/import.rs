//! `holdfast key import`: keys for many people, from a CSV file.

use std::path::PathBuf;

use holdfast_client::Client;
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::plan::Plan;
use holdfast_proto::csv::put_text;
use holdfast_review::{KEY_FILE_BYTES_MAX, KeyFile, KeyRow};
use serde::Serialize;

use crate::calls::{self, named_actor, read_active_plan};
use crate::commands::limits::plan::read_bytes;
use crate::commands::warnings;
use crate::failure::{Failure, Outcome};
use crate::output::{self, Rows, document, format_count};
use crate::settings::Settings;
use crate::show::instant;

const EXAMPLE: &str = "Example:
  holdfast key import people.csv > secrets.csv

  user,tenant,name,budget,expires
  ada@example.com,web,Ada,50,2030-06-30

Only user (or email) and tenant (or team) are needed. Other columns: id, a label of keys, a limit of keys.";

/// Options of `key import`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLE)]
pub struct Import {
    /// The CSV file; - is standard input
    file: PathBuf,
    /// The tenant of rows that have none
    #[arg(long)]
    tenant: Option<TenantId>,
    /// Leave out the rows whose keys exist; those keys do not change
    #[arg(long)]
    skip_existing: bool,
    /// Check the file and show its keys, but create none
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct ShownKey<'a> {
    user: &'a str,
    tenant: &'a str,
    id: &'a str,
    budget: Option<String>,
    expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
}

impl<'a> ShownKey<'a> {
    fn new(row: &'a KeyRow, plan: &Plan) -> Self {
        ShownKey {
            user: row.user(),
            tenant: row.tenant(),
            id: row.key.id.as_str(),
            budget: row.describe_budget(plan),
            expires_at: row.key.expires_at_ms.map(instant),
            secret: None,
        }
    }
}

pub async fn run(settings: &Settings, client: &Client, import: Import) -> Outcome {
    let bytes = read_bytes(&import.file, KEY_FILE_BYTES_MAX)?;
    let plan = read_active_plan(client).await?;
    let file = KeyFile::check(client, &plan, &bytes, import.tenant.as_ref(), import.skip_existing).await;
    let file = file.map_err(|error| calls::failure("key import", error))?;
    if !file.problems.is_empty() {
        let count = format_count(file.problems.len(), "problem");
        let problem = format!("{} has {count}:\n  {}", import.file.display(), file.problems.join("\n  "));
        return Err(Failure::usage(problem).advise("No key was created."));
    }
    let mut keys: Vec<ShownKey<'_>> = file.rows.iter().map(|row| ShownKey::new(row, &plan)).collect();
    if import.dry_run {
        return warnings::show(settings, document! { keys, skipped: file.skipped }, &file.warnings, || {
            make_table(&keys)
        });
    }
    let outcome = create(settings, client, &file.rows, &mut keys).await;
    keys.retain(|key| key.secret.is_some());
    warnings::show(settings, document! { keys, skipped: file.skipped }, &file.warnings, String::new)?;
    if !settings.output.is_json() {
        eprintln!(
            "Created {}, skipped {}. Keep the secrets: they are not shown again.",
            format_count(keys.len(), "key"),
            file.skipped
        );
    }
    outcome
}

/// Stops at the first failure. As CSV, each secret is written at once, so that an interruption does not lose it.
async fn create(settings: &Settings, client: &Client, rows: &[KeyRow], keys: &mut [ShownKey<'_>]) -> Outcome {
    let actor = named_actor()?;
    let progress = output::progress("keys");
    write_line(settings, ["user", "tenant", "id", "secret"])?;
    for (row, shown) in rows.iter().zip(keys) {
        let issued = client.issue_key(&row.key, actor.clone()).await.map_err(|error| {
            let failure = super::failure(&row.key.id, error);
            let rest =
                format!("This was row {}. Repeat with --skip-existing, and another output file.", row.number);
            let advice = failure.advice.iter().fold(rest, |rest, first| format!("{first}\n{rest}"));
            failure.advise(advice)
        })?;
        progress.suspend(|| write_line(settings, [shown.user, shown.tenant, shown.id, &issued.secret]))?;
        shown.secret = Some(issued.secret);
        progress.inc(1);
    }
    Ok(())
}

fn write_line(settings: &Settings, cells: [&str; 4]) -> Outcome {
    let mut line = Vec::new();
    for (cell, end) in cells.into_iter().zip(*b",,,\n") {
        put_text(&mut line, cell);
        line.push(end);
    }
    if settings.output.is_json() || output::write(&line)? {
        return Ok(());
    }
    Err(Failure::failed("nobody reads the secrets, so no further key is created"))
}

fn make_table(keys: &[ShownKey<'_>]) -> String {
    let mut rows = Rows::new(["user", "tenant", "id", "budget", "expires"]);
    for key in keys {
        let cells = [
            Some(key.user),
            Some(key.tenant),
            Some(key.id),
            key.budget.as_deref(),
            key.expires_at.as_deref(),
        ];
        rows.add(cells.map(|cell| cell.unwrap_or_default().to_owned()));
    }
    format!("{}{} would be created.\n", rows.text(), format_count(keys.len(), "key"))
}
