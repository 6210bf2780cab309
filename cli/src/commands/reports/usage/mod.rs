//! `holdfast usage`: commands on the usage record.

mod accept_gaps;
mod compare;
mod epochs;
mod export;
mod list;
mod recent_errors;
mod report;
mod reverse;
mod selection;
mod verify;

use indicatif::{ProgressBar, ProgressStyle};

use crate::failure::Outcome;
use crate::settings::Settings;

/// Commands on the usage record.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List rows, newest first; or show one request, with the arithmetic of its price
    List(list::Args),
    /// Add up rows, for example those of a month by tenant and model
    Report(report::Args),
    /// Write rows as JSON lines, CSV or FOCUS, or into PostgreSQL
    Export(export::Args),
    /// Compare a provider's own statement with the usage record, by day and model
    Compare(compare::Args),
    /// Refund what a request or report has booked, on all its limits and in all reports
    #[command(visible_alias = "refund")]
    Reverse(reverse::Args),
    /// Check that every member has the same rows, and that they add up to the accounts
    Verify,
    /// Find the rows that no member has, and let reports go on without them; for admins
    AcceptGaps(accept_gaps::Args),
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    match command {
        Command::List(args) => list::run(settings, args).await,
        Command::Report(args) => report::run(settings, args).await,
        Command::Export(args) => export::run(settings, args).await,
        Command::Compare(args) => compare::run(settings, args).await,
        Command::Reverse(args) => reverse::run(settings, args).await,
        Command::AcceptGaps(args) => accept_gaps::run(settings, args).await,
        Command::Verify => verify::run(settings).await,
    }
}

/// A bar of rows on standard error, which goes away when it is dropped. It is hidden if that is not a terminal.
fn progress(what: &'static str) -> ProgressBar {
    let bar = ProgressBar::new(0).with_message(what);
    if let Ok(style) =
        ProgressStyle::with_template("{msg} {wide_bar} {human_pos} of {human_len} rows, {elapsed}")
    {
        bar.set_style(style);
    }
    bar
}

fn advance(bar: &ProgressBar, done: u64, rows: u64) {
    bar.set_length(rows);
    bar.set_position(done);
}
