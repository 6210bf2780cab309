//! The default of `access.lower_case_users`. A ledger that began without it may have balances and freezes under names with
//! capitals, so it must never get it by accident, and the reverse.
//!
//! An entry of the registry says that the ledger began with the setting, so the fact is in every backup. The node needs the setting
//! before the registry can be read, so a file repeats the entry.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;

use holdfast_client::{CallError, Client, v1};
use holdfast_node::storage::write_secret;

use super::directory::{Directory, FOUNDED};
use crate::calls;
use crate::failure::{Failure, Outcome};

const FILE: &str = "lower-case-users";

/// How long the ledger may take to write the entry.
const WRITE_MS: u64 = 60_000;

/// The default for the installation in a directory, or for a new one.
pub fn is_lower_case(path: &Path) -> bool {
    !path.join(FOUNDED).exists() || path.join(FILE).exists()
}

/// Gives a new ledger its entry if `is_on`, and makes the file agree with the ledger. Returns whether that has changed the default,
/// as it may after a restore.
pub async fn follow_ledger(client: &Client, directory: &Directory, is_on: bool) -> Outcome<bool> {
    let is_new = !directory.is_founded();
    let has_entry = read_or_write_entry(client, is_new && is_on).await;
    let has_entry = has_entry.map_err(|error| calls::failure("setting up the ledger", error))?;
    let file = directory.path.join(FILE);
    if has_entry == file.exists() {
        return Ok(false);
    }
    let changed = if has_entry { write_secret(&file, "") } else { std::fs::remove_file(&file) };
    changed.map_err(|error| Failure::failed(format!("cannot change {}: {error}", file.display())))?;
    Ok(!is_new)
}

async fn read_or_write_entry(client: &Client, must_exist: bool) -> Result<bool, CallError> {
    let key = v1::EntryKey { space: "installation".into(), tenant: None, name: "lower_case_users".into() };
    if !must_exist {
        return Ok(client.entry(key).await?.is_some());
    }
    let id = rand::random::<[u8; 16]>().to_vec().into();
    let write = Some(v1::WriteId { id, deadline_ms: client.ledger_ms() + WRITE_MS });
    let value = Some(v1::EntryValue::default());
    // After a crash, the entry may be there already. The conflict then does no harm.
    client.write_entry(v1::WriteEntryRequest { key: Some(key), expected: None, value, write }).await?;
    Ok(true)
}

/// Replaces this process with the same command. Returns only if that fails.
pub fn start_again() -> io::Result<!> {
    Err(std::process::Command::new(std::env::current_exe()?).args(std::env::args_os().skip(1)).exec())
}
