//! `holdfast usage export`: writes rows of the usage record to standard output, to a file or into PostgreSQL.
//!
//! A later export can continue at the cursor of an earlier one. A database stores its own cursor. For other targets,
//! the command prints it.

use std::io::{IsTerminal, Write};
use std::path::Path;

use holdfast_client::{Client, v1};
use indicatif::ProgressBar;
use serde_json::json;

use super::selection::{Selection, list_name_warnings};
use crate::calls;
use crate::commands::cluster::snapshot::put_in_place;
use crate::commands::warnings;
use crate::export::postgres::{Address, Export, Table};
use crate::export::{Cursor, ExportProgress, Focus, Layout, Pages};
use crate::failure::{Failure, Outcome};
use crate::output::{self, document, format_count};
use crate::settings::Settings;
use crate::stopping::wait_for_signal;

/// Options of `usage export`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A new file, or a database: postgres://USER@HOST/DATABASE, with its password in PGPASSWORD [default: standard output]
    #[arg(long, value_name = "FILE|URL", value_parser = secret)]
    to: Option<Secret>,
    /// Taken only to refuse it, since the parser's own error would show the password of a URL.
    #[arg(hide = true, value_parser = secret)]
    stray: Vec<Secret>,
    /// The format [default: csv for a file whose name ends in .csv, else jsonl]
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Continue after an earlier export, with the cursor that it has printed
    #[arg(long, value_name = "CURSOR")]
    after: Option<Cursor>,
    /// For jsonl: also write what each row has booked on each total
    #[arg(long)]
    legs: bool,
    /// For focus: who provides and charges the usage, for example your platform team [default: Holdfast]
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    provider: Option<String>,
    /// For a database: the table, perhaps after its schema and a dot [default: holdfast_usage]
    #[arg(long, value_name = "NAME")]
    table: Option<Table>,
    /// For a database: keep running and add new rows as they come; wait if the database or the cluster is unavailable
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    /// One JSON document a line
    Jsonl,
    /// One column for each column of the record
    Csv,
    /// CSV in the columns of FOCUS 1.2; only rows with usage
    Focus,
}

/// Text that may have a password.
#[derive(Clone)]
struct Secret(String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

fn secret(text: &str) -> Result<Secret, !> {
    Ok(Secret(text.to_owned()))
}

/// Also true of a mistyped URL, which must not become the name of a file.
fn is_for_a_database(to: &str) -> bool {
    ["://", "postgres:", "postgresql:", "password="].iter().any(|part| to.contains(part))
}

enum Target<'a> {
    /// A file, or standard output if there is no path.
    Stream(Option<&'a Path>, Layout),
    Database(Box<Address>),
}

impl Args {
    /// Where the rows go. An option that has no effect there is an error.
    fn target(&self) -> Outcome<Target<'_>> {
        if !self.stray.is_empty() {
            return Err(Failure::usage(
                "usage export takes only options: name the file or the database with --to",
            ));
        }
        let to = self.to.as_ref().map(|to| to.0.as_str());
        let url = to.filter(|to| is_for_a_database(to));
        let format_by_extension = if to.is_some_and(|to| to.to_lowercase().ends_with(".csv")) {
            Format::Csv
        } else {
            Format::Jsonl
        };
        let format = url.is_none().then(|| self.format.unwrap_or(format_by_extension));
        check_options(self, url, format)?;
        if let Some(url) = url {
            let address = Address::read(url, |name| std::env::var(name).ok());
            return address.map(|address| Target::Database(Box::new(address)));
        }
        let layout = match format {
            Some(Format::Csv) => Layout::Csv,
            Some(Format::Focus) => Layout::Focus(Focus::new(
                self.provider.as_deref().unwrap_or("Holdfast"),
                self.selection.zone.clone(),
            )),
            _ => Layout::JsonLines,
        };
        Ok(Target::Stream(to.filter(|to| *to != "-").map(Path::new), layout))
    }
}

/// Refuses options that have no effect on the target. A database has a `url`, and every other target has a `format`.
fn check_options(args: &Args, url: Option<&str>, format: Option<Format>) -> Outcome {
    for (is_wrong, option, valid_for) in [
        (args.follow && url.is_none(), "--follow", "a database"),
        (args.table.is_some() && url.is_none(), "--table", "a database"),
        (args.format.is_some() && url.is_some(), "--format", "files"),
        (args.after.is_some() && url.is_some(), "--after", "files: a database keeps its own cursor"),
        (
            args.selection.since.is_some() && url.is_some(),
            "--since",
            "files: give a database a fixed start with --from",
        ),
        (args.legs && format != Some(Format::Jsonl), "--legs", "the format jsonl"),
        (args.provider.is_some() && format != Some(Format::Focus), "--provider", "the format focus"),
    ] {
        if is_wrong {
            return Err(Failure::usage(format!("{option} is only for {valid_for}")));
        }
    }
    Ok(())
}

/// Exports, and says how many rows and with which cursor.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let target = args.target()?;
    let client = calls::client(settings)?;
    let selection = args.selection.read(&client).await?;
    let warnings = list_name_warnings(&client, &selection, &[]).await;
    warnings::write(settings, &warnings);
    let request = v1::ListUsageRequest {
        selection: Some(selection),
        after: args.after.map(|cursor| cursor.0),
        whole: args.legs,
        ..Default::default()
    };

    let is_stdout = matches!(target, Target::Stream(None, _));
    let keeps_no_cursor = matches!(target, Target::Stream(..));
    let writes_to_terminal = is_stdout && std::io::stdout().is_terminal();
    let bar = if writes_to_terminal { ProgressBar::hidden() } else { super::progress("exporting") };
    let mut exported = ExportProgress::new(args.after, bar);
    let destination = match target {
        Target::Stream(None, layout) => {
            let copied = copy(&client, request, layout, &mut exported, output::write).await;
            // The reader has closed the pipe. It is unknown how many rows it has read, so print no cursor.
            if !copied.map_err(|failure| with_cursor(failure, &exported))? {
                return Ok(());
            }
            "standard output".to_owned()
        }
        Target::Stream(Some(path), layout) => {
            export_to_file(&client, request, layout, &mut exported, path).await?;
            path.display().to_string()
        }
        Target::Database(address) => {
            let table = args.table.clone().unwrap_or_default();
            let export =
                Export { client: &client, request, address: &address, table: &table, follow: args.follow };
            tokio::select! {
                outcome = export.run(&mut exported, settings.output.is_json()) => outcome?,
                Ok(_) = wait_for_signal(), if args.follow => {}
            }
            format!("table {table} at {address}")
        }
    };

    // Print the summary. It goes to standard error if the rows went to standard output.
    let coverage_warnings = Vec::from_iter(exported.warning());
    let coverage = exported.coverage.as_ref().map(holdfast_client::usage::Coverage::from);
    let (rows, cursor) = exported.finish();
    warnings::write(settings, &coverage_warnings);
    let document =
        document! { to: destination, rows, coverage, cursor: cursor.map(|cursor| cursor.to_string()) };
    let document = warnings::add_to_document(document, &[warnings, coverage_warnings].concat());
    let next = cursor.filter(|_| keeps_no_cursor).map(|cursor| format!("; continue with --after {cursor}"));
    let text =
        format!("{} to {destination}{}\n", format_count(rows as usize, "row"), next.unwrap_or_default());
    match (is_stdout, settings.output.is_json()) {
        (true, true) => eprintln!("{}", json!(document)),
        (true, false) => eprint!("{text}"),
        (false, _) => settings.output.show(&document, || text)?,
    }
    Ok(())
}

/// Tells how to go on after the rows that standard output has got.
fn with_cursor(mut failure: Failure, exported: &ExportProgress) -> Failure {
    if let Some(cursor) = exported.cursor
        && exported.rows > 0
    {
        failure.problem += &format!("; the export is incomplete, and the rest follows with --after {cursor}");
    }
    failure
}

/// Hands all rows to `write`, page by page. False: `write` wants no more.
async fn copy(
    client: &Client,
    request: v1::ListUsageRequest,
    mut layout: Layout,
    exported: &mut ExportProgress,
    mut write: impl FnMut(&[u8]) -> Outcome<bool>,
) -> Outcome<bool> {
    let mut pages = Pages::read(client, request, false);
    let mut bytes = Vec::new();
    layout.header(&mut bytes);
    while let Some(page) = pages.next().await? {
        let rows = page.rows.iter().filter(|row| layout.add(&mut bytes, row)).count();
        if !write(&bytes)? {
            return Ok(false);
        }
        bytes.clear();
        exported.add(rows as u64, &[page]);
    }
    write(&bytes)
}

/// The file gets its name when it is whole and synced. Until then its name ends in `.partial`.
async fn export_to_file(
    client: &Client,
    request: v1::ListUsageRequest,
    layout: Layout,
    exported: &mut ExportProgress,
    path: &Path,
) -> Outcome {
    if path.symlink_metadata().is_ok() {
        let exists = Failure::failed(format!("{} exists already, and nothing was changed", path.display()));
        return Err(exists.advise("Give another name, or remove the file first."));
    }
    let write_failure =
        |error: &dyn std::fmt::Display| Failure::failed(format!("cannot write {}: {error}", path.display()));
    let name = path.file_name().ok_or_else(|| write_failure(&"it is not the name of a file"))?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let prefix = format!("{}.", name.to_string_lossy());
    let partial = tempfile::Builder::new().prefix(&prefix).suffix(".partial").tempfile_in(folder);
    let mut partial = partial.map_err(|error| write_failure(&error))?;
    let write = |bytes: &[u8]| partial.write_all(bytes).map(|()| true).map_err(|error| write_failure(&error));
    tokio::select! {
        biased;
        Ok(signal) = wait_for_signal() => return Err(write_failure(&format!("stopped by {signal}"))),
        copied = copy(client, request, layout, exported, write) => copied?,
    };
    partial.as_file().sync_all().map_err(|error| write_failure(&error))?;
    put_in_place(partial, folder, path).map_err(|error| write_failure(&error))
}
