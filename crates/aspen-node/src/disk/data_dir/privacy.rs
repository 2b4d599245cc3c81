//! Closing the data that earlier versions, or a copy, have left open to other users.
//!
//! The directory itself keeps its mode: it may be a mount point, or hold files of other programs.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use aspen_backup::make_private;

use super::{DataDirError, LOG_FILE};

/// The entries that hold data or secrets, apart from the shards.
const PRIVATE: [&str; 8] =
    [LOG_FILE, "log.new", "meta", "meta.copy", "etcd", "removed", "secret.key", "ticket"];

/// Makes the node's own entries private. Fails if other users could still read one.
pub(super) fn close_to_others(dir: &Path) -> Result<(), DataDirError> {
    let failed = |error| DataDirError::io(dir, &error);
    let can_be_entered = fs::metadata(dir).map_err(failed)?.mode() & 0o001 != 0;
    for entry in fs::read_dir(dir).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let is_own = |name: &str| PRIVATE.contains(&name) || name.starts_with("shard-");
        if entry.file_name().to_str().is_some_and(is_own)
            && let Err(error) = File::open(entry.path()).and_then(make_private)
            && error.kind() != ErrorKind::NotFound
            && can_be_entered
        {
            let detail = format!(
                "cannot make it private: {error}; give it to this user, or run `chmod o= {}`",
                dir.display()
            );
            return Err(DataDirError::Io { path: entry.path(), detail });
        }
    }
    Ok(())
}
