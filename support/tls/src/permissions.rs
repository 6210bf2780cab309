//! Files and directories that only their owner should read.

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// Logs a message if other users may read a file or a directory with secrets. Does not change the permissions, because they may
/// be intended.
pub fn report_permissions(path: &Path) {
    let Ok(metadata) = std::fs::metadata(path) else { return };
    let mode = metadata.permissions().mode() & 0o777;
    if is_too_open(metadata.uid(), mode) {
        let mode = format!("{mode:o}");
        let right = if metadata.is_dir() { "700" } else { "600" };
        tracing::warn!(path = %path.display(), mode, "other users may read this; to prevent it, use `chmod {right}`");
    }
}

/// Kubernetes mounts a secret as a read-only file of root. A pod can read it only through its group.
fn is_too_open(owner: u32, mode: u32) -> bool {
    let is_mounted_secret = owner == 0 && mode == 0o440;
    mode & 0o077 != 0 && !is_mounted_secret
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mounted_secret_may_be_open_to_its_group() {
        assert!(!is_too_open(0, 0o440) && !is_too_open(1000, 0o600));
        assert!(is_too_open(0, 0o444) && is_too_open(1000, 0o440));
    }
}
