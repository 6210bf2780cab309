//! Finds the `holdfast` program of this build, and builds it if necessary.
//!
//! `CARGO_BIN_EXE_…` exists only for binaries of the package under test, and the program is in another package. But tests and
//! binaries of a workspace share a target directory. So the program is in the directory of the running binary or the one above.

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
    let here = std::env::current_exe().map_err(BinaryError::Here)?;
    let profile_directory = profile_directory(&here);
    let program = profile_directory.join(format!("holdfast{}", std::env::consts::EXE_SUFFIX));
    if !is_up_to_date(&program) {
        build(&profile_directory)?;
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

/// `target/debug` for `target/debug/torment` and `target/debug/deps/cluster-…`.
fn profile_directory(here: &Path) -> PathBuf {
    let directory = here.parent().unwrap_or(Path::new("."));
    let is_deps = directory.file_name().is_some_and(|name| name == "deps");
    if is_deps { directory.parent().unwrap_or(directory) } else { directory }.to_path_buf()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_directory_is_found_from_tests_and_programs() {
        for here in ["/t/debug/deps/cluster-0a", "/t/debug/torment"] {
            assert_eq!(profile_directory(Path::new(here)), Path::new("/t/debug"));
        }
    }
}
