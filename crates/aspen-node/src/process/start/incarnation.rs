//! The files that record a directory's starts, and those of its peers.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use aspen_core::{NodeRecord, Transport, runtime};
use serde::de::DeserializeOwned;

use super::peer_files::PeerFiles;
use crate::base::peers::join::JoinFailure;
use crate::compose::{Acquaintances, IncarnationGuard, Lineage};
use crate::disk::data_dir::{DataDir, DataDirError, write_json};
use crate::process::error::StartError;

/// Records this start.
pub(super) async fn begin(
    dir: &DataDir,
    own: NodeRecord,
    transport: Arc<dyn Transport>,
) -> Result<Arc<IncarnationGuard>, StartError> {
    let (lineage_file, peers_file) = (dir.lineage_file(), dir.acquaintances_file());
    let recorded = runtime::spawn_blocking(move || {
        let acquaintances: Acquaintances = match read(&peers_file) {
            Err(DataDirError::Damaged { .. }) => Acquaintances::default(),
            read => read?.unwrap_or_default(),
        };
        if let Some(reason) = acquaintances.refusal(own.id) {
            return Err(StartError::from(JoinFailure::Refused(reason)));
        }
        Ok((extend(&lineage_file, own.addresses)?, acquaintances))
    });
    let (lineage, acquaintances) = recorded.await??;
    let sink = Arc::new(PeerFiles::new(dir));
    Ok(IncarnationGuard::new(own.id, lineage, acquaintances, transport, sink))
}

fn extend(path: &Path, addresses: Vec<String>) -> Result<Lineage, DataDirError> {
    let previous = read(path)?;
    let next = Lineage::next(previous.as_ref(), addresses);
    match write_json(path, &next) {
        Ok(()) => Ok(next),
        // A node must start on a full disk. Its peers take it for the previous process. A first
        // start must be recorded, or they would take the next one for a copy.
        Err(error) => {
            tracing::warn!(%error, "failed to record this start");
            previous.ok_or(error)
        }
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, DataDirError> {
    match std::fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|error| {
            DataDirError::Damaged { path: path.to_owned(), detail: error.to_string() }
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(DataDirError::io(path, &error)),
    }
}
