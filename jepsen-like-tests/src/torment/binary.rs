//! Finds the `holdfast` program of this build, and builds it if necessary.
//!
//! Cargo puts all programs of a build into one folder, so `holdfast` is beside the harnesses. A test runs from another folder, but
//! Cargo tells it the path of each program of its own package.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

/// A command for the program, without the user's own settings. HOLDFAST_ENDPOINTS could lead it to a real cluster.
pub(crate) fn isolated_command(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("HOLDFAST_")) {
        command.env_remove(name);
    }
    command
}

/// Why the program is not available.
#[derive(Debug, thiserror::Error)]
pub enum BinaryError {
    /// The path of the running program is unknown.
    #[error("the path of this program is unknown: {0}")]
    Here(std::io::Error),
    /// Cargo could not be started.
    #[error("cannot run cargo to build holdfast: {0}")]
    Cargo(std::io::Error),
    /// Cargo failed.
    #[error("cargo could not build holdfast: {0}")]
    Build(String),
    /// The program was built but is not at the expected path.
    #[error("there is no holdfast program at {}", .0.display())]
    Missing(PathBuf),
}

/// The environment variable that names another program to use.
pub const BINARY_ENV: &str = "HOLDFAST_BIN";

/// The path of the program. Builds it first if it is missing or older than the sources, so that tests never use an old program.
/// If the environment names a program, uses that without building.
pub fn holdfast_binary() -> Result<PathBuf, BinaryError> {
    if let Some(named) = std::env::var_os(BINARY_ENV) {
        let named = PathBuf::from(named);
        return if named.is_file() { Ok(named) } else { Err(BinaryError::Missing(named)) };
    }
    let harness = match std::env::var_os("CARGO_BIN_EXE_torment") {
        Some(path) => PathBuf::from(path),
        None => std::env::current_exe().map_err(BinaryError::Here)?,
    };
    let program = harness.with_file_name("holdfast");
    if let Some(profile_directory) = program.parent()
        && !is_up_to_date(&program)
    {
        build(profile_directory)?;
    }
    if program.is_file() { Ok(program) } else { Err(BinaryError::Missing(program)) }
}

/// The folders with the program's sources.
const SOURCES: [&str; 8] = [
    "ledger/src",
    "proto/src",
    "client/src",
    "node/src",
    "gateway/src",
    "gateway/stand-in/src",
    "cli/src",
    "support",
];

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Whether the program is newer than every source file. Cargo would know exactly, but it waits for any other build.
fn is_up_to_date(program: &Path) -> bool {
    let Ok(built) = program.metadata().and_then(|data| data.modified()) else { return false };
    SOURCES
        .iter()
        .all(|folder| newest_change_time(&workspace().join(folder)).is_none_or(|newest| newest <= built))
}

fn newest_change_time(directory: &Path) -> Option<SystemTime> {
    let age = |entry: std::fs::DirEntry| {
        if entry.file_type().ok()?.is_dir() {
            newest_change_time(&entry.path())
        } else {
            entry.metadata().ok()?.modified().ok()
        }
    };
    std::fs::read_dir(directory).ok()?.flatten().filter_map(age).max()
}

fn build(profile_directory: &Path) -> Result<(), BinaryError> {
    let name = profile_directory.file_name().and_then(|name| name.to_str());
    let profile = name.filter(|name| *name != "debug").unwrap_or("dev");
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(workspace()).args(["build", "--quiet", "--bin", "holdfast", "--profile", profile]);
    if let Some(target) = profile_directory.parent() {
        command.env("CARGO_TARGET_DIR", target);
    }
    // Cargo and nextest set these for this process. Build scripts watch them, so their crates would be compiled again.
    let of_this_run = ["CARGO_PKG_", "CARGO_MANIFEST_"];
    for (name, _) in std::env::vars_os() {
        if of_this_run.iter().any(|start| name.to_string_lossy().starts_with(start)) {
            command.env_remove(name);
        }
    }
    let output = command.output().map_err(BinaryError::Cargo)?;
    if !output.status.success() {
        return Err(BinaryError::Build(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    Ok(())
}
