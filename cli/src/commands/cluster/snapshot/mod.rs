//! `holdfast snapshot`: takes a backup of the ledger, checks one, and begins a new cluster with one.
//!
//! A backup may include the usage record. A *gap* is a range of rows that the backup lacks.

mod owner;
mod survivor;

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_client::{Client, v1};
use holdfast_config::Layer;
use holdfast_node::backup::{self, BackupError, Contents};
use holdfast_node::config::NodeConfig;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::{Map, Value, json};
use tempfile::NamedTempFile;

use self::owner::ForeignDirectory;
use crate::calls;
use crate::commands::warnings;
use crate::failure::{Failure, Kind, Outcome};
use crate::output::{Rows, document, group_digits};
use crate::service;
use crate::settings::Settings;
use crate::show::instant;
use crate::stopping::wait_for_signal;

/// Commands on backups.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Take a backup of the whole ledger from a running cluster, or from one stopped node
    Save(SaveArgs),
    /// Check every byte of a backup and show what is in it; needs no cluster
    Status(FileArgs),
    /// Begin a new cluster with a backup: fill the data directory of its first node, which must be empty
    Restore(RestoreArgs),
}

/// Options of `snapshot save`.
#[derive(Debug, clap::Args)]
pub struct SaveArgs {
    /// The backup's file
    file: PathBuf,
    /// Include the usage record, from which bills are made. This is the default
    #[arg(long)]
    with_usage: bool,
    /// Leave out the usage record, which may be much larger than the ledger
    #[arg(long, conflicts_with_all = ["with_usage", "data_dir"])]
    without_usage: bool,
    /// Read the data directory of one stopped node, if the quorum is lost permanently. Includes the usage record, changes nothing in
    /// the directory, and says what may be missing
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// The backup.
#[derive(Debug, clap::Args)]
pub struct FileArgs {
    /// The backup's file, or a directory: then its newest backup
    file: PathBuf,
}

/// Options of `snapshot restore`.
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// The backup's file, or a directory: then its newest backup
    file: PathBuf,
    /// The configuration file of the new cluster's first node, with a new cluster_id
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a key, as for `holdfast serve`; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = service::layer)]
    set: Vec<Layer>,
    /// For a step before each start of every node: succeed without a restore, unless this node has the lowest id of `members`, its
    /// directory is empty, and no other node answers that the cluster runs
    #[arg(long)]
    if_needed: bool,
}

/// Runs the command.
pub fn run(settings: &Settings, command: Command) -> Outcome {
    match command {
        Command::Save(args) => crate::commands::as_client(settings, save(settings, &args)),
        Command::Status(args) => status(settings, &args.file),
        Command::Restore(args) => restore(settings, args),
    }
}

async fn save(settings: &Settings, args: &SaveArgs) -> Outcome {
    let path = args.file.as_path();
    if path.symlink_metadata().is_ok() {
        let exists = Failure::failed(format!("{} exists already, and nothing was changed", path.display()));
        return Err(exists.advise("Give another name, or remove the file first."));
    }
    let write_failure = |error: &dyn std::fmt::Display| {
        Failure::failed(format!("cannot write the backup {}: {error}", path.display()))
    };
    let Some(name) = path.file_name() else { return Err(write_failure(&"it is not the name of a file")) };
    let folder = match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    };
    if let Some(data_dir) = &args.data_dir {
        survivor::check_outside(data_dir, folder)?;
    }

    // The file name shows that the file is unfinished. Dropping `partial` removes the file.
    let mut partial = tempfile::Builder::new()
        .prefix(&format!("{}.", name.to_string_lossy()))
        .suffix(".partial")
        .tempfile_in(folder)
        .map_err(|error| write_failure(&error))?;
    // Hidden if standard error is not a terminal.
    let bar = ProgressBar::new(0).with_finish(ProgressFinish::AndClear);
    if let Ok(style) = ProgressStyle::with_template("{msg} {wide_bar} {elapsed}") {
        bar.set_style(style);
    }

    // Fill the file, from the directory of a stopped member or from the running cluster.
    let writing = async {
        Outcome::Ok(match &args.data_dir {
            Some(data_dir) => {
                let salvaged_backup = survivor::save(data_dir, partial.path(), &bar).await?;
                (salvaged_backup.revision, salvaged_backup.bytes, Some(salvaged_backup))
            }
            None => {
                let sent =
                    receive(&calls::client(settings)?, !args.without_usage, &mut partial, &bar).await?;
                (sent.revision, sent.bytes, None)
            }
        })
    };
    let (revision, bytes, salvaged) = tokio::select! {
        written = writing => written?,
        Ok(signal) = wait_for_signal() => return Err(write_failure(&format!("stopped by {signal}"))),
    };

    // The file gets its final name only after it is synced and verified.
    bar.set_message("checking the file");
    bar.enable_steady_tick(Duration::from_secs(1));
    partial.as_file().sync_all().map_err(|error| write_failure(&error))?;
    let (rows, gaps) = backup::verify_with_gaps(partial.path()).map_err(|error| write_failure(&error))?;
    bar.finish_and_clear();
    put_in_place(partial, folder, path).map_err(|error| write_failure(&error))?;

    let (survivor, notes) = salvaged.as_ref().map(survivor::report).unzip();
    let file = path.display().to_string();
    let notes = notes.unwrap_or_default();
    let document = document! { ..rows.as_ref().map(|rows| rows_document(rows, &gaps)), ..survivor, file, revision, bytes };
    warnings::show(settings, document, &gap_warnings(&gaps), || {
        let revision = group_digits(revision);
        let bytes = group_digits(bytes);
        let rows = rows.as_ref().map_or(String::new(), |rows| format!(", usage record: {}", rows_text(rows)));
        format!("{}: backup at revision {revision}, {bytes} bytes{rows}\n{notes}", path.display())
    })
}

/// The rows of the usage record in a backup.
fn rows_document(rows: &Range<u64>, gaps: &[Range<u64>]) -> Map<String, Value> {
    let missing: u64 = gaps.iter().map(|gap| gap.end - gap.start).sum();
    let usage_gaps = Vec::from_iter(gaps.iter().map(|gap| document! { first: gap.start, last: gap.end - 1 }));
    document! { usage_rows: rows.end - rows.start - missing, usage_last_row: rows.end - 1, usage_gaps? }
}

fn gap_warnings(gaps: &[Range<u64>]) -> Vec<String> {
    gaps.iter()
        .map(|gap| {
            format!(
                "the backup lacks {} of the usage record; the balances include their usage",
                rows_text(gap)
            )
        })
        .collect()
}

/// Reads a backup, or the newest one in a directory. Returns its path, what it has, and warnings.
fn read(
    path: &Path,
    open_backup: impl FnOnce(&Path) -> Result<Contents, BackupError>,
) -> Result<(PathBuf, Contents, Vec<String>), BackupError> {
    let bar =
        ProgressBar::new_spinner().with_message("reading the backup").with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(Duration::from_secs(1));
    let (path, skipped) =
        if path.is_dir() { backup::newest_in(path)? } else { (path.to_owned(), Vec::new()) };
    // Resolve a symbolic link, because the files with usage rows are in the directory of its target.
    let contents = open_backup(&if path.is_symlink() { path.canonicalize()? } else { path.clone() })?;
    let warnings = skipped
        .iter()
        .map(|error| format!("skipped a file: {error}"))
        .chain(gap_warnings(&contents.usage_gaps))
        .collect();
    Ok((path, contents, warnings))
}

fn rows_text(rows: &Range<u64>) -> String {
    if rows.is_empty() {
        "no rows".to_owned()
    } else {
        format!("rows {} to {}", group_digits(rows.start), group_digits(rows.end - 1))
    }
}

/// Gives a finished file in `folder` its name, durably. Never replaces another file.
pub fn put_in_place(partial: NamedTempFile, folder: &Path, path: &Path) -> io::Result<()> {
    match partial.persist_noclobber(path) {
        Ok(_) => {}
        // Some network file systems have neither hard links nor a way to rename without replacing.
        Err(failed) if path.symlink_metadata().is_err() => {
            failed.file.persist(path).map_err(|failed| failed.error)?;
        }
        Err(failed) => return Err(failed.error),
    }
    match File::open(folder)?.sync_all() {
        // Some network file systems cannot sync a directory.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

/// Writes what a member sends to a file. Returns the totals.
async fn receive(
    client: &Client,
    with_usage: bool,
    partial: &mut NamedTempFile,
    bar: &ProgressBar,
) -> Outcome<v1::BackupProgress> {
    let failed = |error| {
        let failure = calls::failure("snapshot save", error);
        let Some(advice) = failure.advice.clone().filter(|_| failure.kind == Kind::Unavailable) else {
            return failure;
        };
        failure.advise(format!("{advice} If the quorum is lost for good, stop a node and use --data-dir."))
    };
    let backup = if with_usage { client.backup_with_usage().await } else { client.backup().await };
    let mut backup = backup.map_err(failed)?;
    while let Some(bytes) = backup.next().await.map_err(failed)? {
        partial
            .write_all(&bytes)
            .map_err(|error| Failure::failed(format!("cannot write the backup: {error}")))?;
        let progress = backup.progress();
        // While the total size is still 0, measure the progress in records.
        let (what, done, all) = match progress.bytes {
            0 if backup.received_bytes() > 0 => ("receiving", progress.records_written, progress.records),
            0 => ("the node writes", progress.records_written, progress.records),
            bytes => ("receiving", backup.received_bytes(), bytes),
        };
        bar.set_message(what);
        bar.set_length(all);
        bar.set_position(done);
    }
    Ok(*backup.progress())
}

fn status(settings: &Settings, path: &Path) -> Outcome {
    let (path, contents, warnings) =
        read(path, backup::inspect).map_err(|error| Failure::failed(error.to_string()))?;
    let document = document! { ..contents_document(&contents), file: path.display().to_string() };
    warnings::show(settings, document, &warnings, || contents_text(&path, &contents))
}

fn restore(settings: &Settings, args: RestoreArgs) -> Outcome {
    let RestoreArgs { file, config, set, if_needed } = args;
    crate::logs::keep_text();
    let Some(config) = service::load_config::<NodeConfig>(settings, config.as_deref(), set, false)? else {
        return Ok(());
    };
    let foreign = ForeignDirectory::find(&config.data_dir);
    let outcome = restore_node(settings, &file, &config, if_needed);
    // A restore that has failed may still have made the directory and its lock file.
    let handed_over = foreign.as_ref().map_or(Ok(()), ForeignDirectory::hand_over_new_files);
    outcome.and(handed_over.map_err(|error| {
        Failure::failed(format!(
            "the restored files in {} still belong to root: {error}",
            config.data_dir.display()
        ))
        .advise("Give them to the service's user with `chown -R`.")
    }))
}

fn restore_node(settings: &Settings, file: &Path, config: &NodeConfig, if_needed: bool) -> Outcome {
    let restore_failure = |error| Failure::failed(format!("cannot restore the backup: {error}"));
    if if_needed && let Some(why) = backup::why_not_needed(config).map_err(restore_failure)? {
        let document = json!({"restored": false, "why": why});
        return settings.output.show(&document, || format!("nothing to restore: {why}\n"));
    }
    let (file, contents, mut warnings) =
        read(file, |file| backup::restore(file, config)).map_err(restore_failure)?;
    if contents.usage_rows.is_none() {
        let warning = "the backup has no usage record, and no files of rows (*.rows) lie beside it, so reports will lack all earlier usage";
        warnings.push(warning.to_owned());
    }
    let NodeConfig { cluster_id, node_id, data_dir, .. } = config;
    let document = json!({
        "restored": true,
        "file": file.display().to_string(),
        "cluster_id": cluster_id,
        "node_id": node_id,
        "data_dir": data_dir.display().to_string(),
        "backup": contents_document(&contents),
    });
    warnings::show(settings, document, &warnings, || {
        format!(
            "{} begins cluster {cluster_id:?} with the ledger of cluster {:?} at {}.\n\
             Start node {node_id} with `holdfast serve` and the same configuration, then add the other nodes.\n\
             If the directory belongs to `holdfast up`, start `holdfast up` instead.\n",
            data_dir.display(),
            contents.head.cluster_id,
            instant(contents.head.taken_at_ms)
        )
    })
}

fn contents_document(contents: &Contents) -> Map<String, Value> {
    let member = |member: &v1::BackupMember| {
        json!({
            "id": member.id,
            "client": member.client_address,
            "peer": member.peer_address,
            "voter": member.voter,
        })
    };
    let Contents { head, rules_version, revision, index, term, book_ms, generation, bytes, .. } = contents;
    let Contents { tenants, reservations, reservations_open, shards, shards_open, .. } = contents;
    document! {
        ..contents.usage_rows.as_ref().map(|rows| rows_document(rows, &contents.usage_gaps)),
        rules_version, revision, index, term, book_ms, generation, bytes,
        tenants, reservations, reservations_open, shards, shards_open,
        cluster_id: head.cluster_id,
        taken_at: instant(head.taken_at_ms),
        taken_at_ms: head.taken_at_ms,
        program: head.program,
        members: Value::from_iter(head.members.iter().map(member)),
        digest: format!("{:032x}", contents.digest),
    }
}

fn contents_text(path: &Path, contents: &Contents) -> String {
    let head = &contents.head;
    let members = head.members.iter().map(|member| {
        if member.voter {
            format!("{} ({})", member.id, member.client_address)
        } else {
            format!("{} ({}, learner)", member.id, member.client_address)
        }
    });
    let open = |all: u64, open: u64| format!("{} ({} open)", group_digits(all), group_digits(open));
    let mut rows = Rows::new(["backup", ""]);
    for (name, value) in [
        ("file", path.display().to_string()),
        ("cluster", head.cluster_id.clone()),
        ("taken at", instant(head.taken_at_ms)),
        ("revision", group_digits(contents.revision)),
        ("term, index", format!("{}, {}", contents.term, contents.index)),
        ("rules version", contents.rules_version.to_string()),
        ("plan generation", contents.generation.to_string()),
        ("digest", format!("{:032x}", contents.digest)),
        ("members", members.collect::<Vec<_>>().join(", ")),
        ("tenants", group_digits(contents.tenants)),
        ("reservations", open(contents.reservations, contents.reservations_open)),
        ("shards", open(contents.shards, contents.shards_open)),
        ("usage record", contents.usage_rows.as_ref().map_or("not included".to_owned(), rows_text)),
        ("bytes", group_digits(contents.bytes)),
    ] {
        rows.add_fact(name, value);
    }
    rows.text()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_backup_replaces_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ledger.backup");
        let finished = |text: &str| {
            let mut partial = NamedTempFile::new_in(folder.path()).unwrap();
            partial.write_all(text.as_bytes()).unwrap();
            partial
        };
        put_in_place(finished("first"), folder.path(), &path).unwrap();
        let refused = put_in_place(finished("second"), folder.path(), &path).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "first");
        // The refused file is gone.
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
