//! One-off backups, and what they contain.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::Arc;

use aspen_backup::{BackupError, BackupReader, FileBlock, Moment, StoreShards, back_up};
use aspen_core::{ErrorKind, Key, LoadEntry};
use bytes::Bytes;

use super::model::Model;
use crate::check::Violation;
use crate::workload::Context;
use crate::workload::retry::ServeDeadline;
use crate::workload::write_outcome::BEING_RESTORED;

/// Keys with their versions, revisions, leases and TTLs.
pub(super) type Contents = BTreeMap<Key, LoadEntry>;

pub(super) async fn take(store: &StoreShards) -> Result<Bytes, BackupError> {
    let moment = Moment::newest(store).await?;
    let written = back_up(store, &moment, Vec::new(), &Arc::default()).await;
    moment.release().await;
    Ok(written?.0.into())
}

/// Takes a backup of the cluster; `None` if a fault prevents that.
async fn try_take(context: &Context) -> Result<Option<Bytes>, Violation> {
    let Ok(store) = StoreShards::of_cluster(&context.connection).await else { return Ok(None) };
    match take(&store).await {
        Ok(file) => Ok(Some(file)),
        Err(error) if is_explained(&error) => Ok(None),
        Err(error) => Err(Violation::new("a backup fails only for a fault", error.to_string())),
    }
}

/// The same, and compares it with the model.
pub(super) async fn take_checked(
    context: &Context,
    model: &Model,
) -> Result<Option<Bytes>, Violation> {
    let Some(file) = try_take(context).await? else { return Ok(None) };
    model.judge_backup(&contents(&file)?, &open(&file)?.header().revisions)?;
    Ok(Some(file))
}

/// Returns everything in the cluster, retrying until a backup succeeds.
pub(super) async fn cluster_contents(context: &Context) -> Result<Contents, Violation> {
    let deadline = ServeDeadline::new();
    loop {
        if let Some(file) = try_take(context).await? {
            return contents(&file);
        }
        deadline.check("backup")?;
        context.think().await;
    }
}

pub(super) fn is_explained(error: &BackupError) -> bool {
    use ErrorKind::{Conflict, Refresh, Retry, Unavailable};
    matches!(error.kind(), Retry | Refresh | Unavailable | Conflict)
        || error.to_string().contains(BEING_RESTORED)
}

pub(super) fn open(file: &Bytes) -> Result<BackupReader<Cursor<Bytes>>, Violation> {
    BackupReader::open(Cursor::new(file.clone())).map_err(unreadable)
}

pub(super) fn contents(file: &Bytes) -> Result<Contents, Violation> {
    let (mut reader, mut contents) = (open(file)?, Contents::new());
    while let Some(block) = reader.next_block().map_err(unreadable)? {
        if let FileBlock::Keys { entries, .. } = block {
            contents.extend(entries.into_iter().map(|entry| (entry.key().clone(), entry)));
        }
    }
    Ok(contents)
}

pub(super) fn unreadable(error: BackupError) -> Violation {
    Violation::new("a backup can be restored", error.to_string())
}
