//! The restore of a backup into an empty store.

mod operation;
mod prepared;
mod protection;
mod request;
mod writer;

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::credentials::Credentials;
use aspen_core::{
    KeyRange, LOAD_REVISION_MAX, LoadId, LoadStep, Projection, ReadError, Revision, ScanRequest,
    ShardId, runtime,
};

use crate::follow::in_background;
use crate::loader::patience::patiently;
use crate::{BackupError, BackupHeader, BackupReader, FileBlock, Progress, StoreShards};
pub(crate) use operation::{RestoreOperation, Selection, Writers};
pub use prepared::{PreparedRestore, RestoreReport, RestoredState};
pub use request::{RestoreRequest, RestoreSource};
pub(crate) use writer::RestoreWriter;

/// How far the revisions of a restored store are above the highest of the backup: more than a
/// store writes in a day, so that whatever was written after the backup, and is lost, had lower
/// ones.
pub const REVISION_MARGIN: u64 = 1_000_000_000;

/// How long the keys of a finished restore are counted, retries included.
const COUNT_TIMEOUT: Duration = Duration::from_secs(120);

/// How a backup is restored.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// The keys to restore; all by default. The store must hold none of them. If a narrower range
    /// matches nothing in the backup, the store is left untouched and the summary has 0 keys.
    pub range: KeyRange,
    /// The revisions of the store go on above this one; by default [`REVISION_MARGIN`] above the
    /// highest of the backup.
    pub above: Option<Revision>,
}

impl Default for RestoreOptions {
    fn default() -> Self {
        Self { range: KeyRange::all(), above: None }
    }
}

/// What was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreSummary {
    /// How many keys.
    pub keys: u64,
    /// The revision from which every shard goes on.
    pub revision: Revision,
    /// Whether this has finished a restore that had been interrupted.
    pub is_continued: bool,
}

impl RestoreOptions {
    /// The revision from which every shard goes on.
    pub(crate) fn revision(
        &self,
        revisions: &BTreeMap<ShardId, Revision>,
    ) -> Result<Revision, BackupError> {
        let highest = revisions.values().copied().max().unwrap_or_default().get();
        let above = self.above.map_or(highest.saturating_add(REVISION_MARGIN), Revision::get);
        let revision = Revision::new(above.max(highest).saturating_add(1));
        aspen_core::InvalidRequest::check_limit(
            "LOAD_REVISION_MAX",
            LOAD_REVISION_MAX.get(),
            revision.get(),
        )?;
        Ok(revision)
    }

    /// The identity of the load: the same backup, the same moment, the same part of it.
    pub(crate) fn load_id(
        &self,
        header: &BackupHeader,
        revisions: &BTreeMap<ShardId, Revision>,
    ) -> LoadId {
        let mut digest = blake3::Hasher::new();
        digest.update(&header.id);
        for revision in revisions.values() {
            digest.update(&revision.get().to_le_bytes());
        }
        digest.update(&self.range.start);
        digest.update(self.range.end.as_deref().unwrap_or(b"\xff\xff\xff"));
        let [a, b, c, d, e, f, g, h, ..] = *digest.finalize().as_bytes();
        LoadId::new(u64::from_be_bytes([a, b, c, d, e, f, g, h]))
    }
}

/// Puts what a backup holds into a store that holds none of it, with the same versions, revisions
/// and leases. The number of shards need not be the same.
///
/// Meanwhile the store refuses what others write. After an interruption, call it again with the
/// same backup and options; until it has ended, the store stays closed.
///
/// # Errors
/// `Invalid` when the store is not empty; [`BackupError::Damaged`] when the backup is.
pub async fn restore<R: Read + Send + 'static>(
    store: &StoreShards,
    reader: BackupReader<R>,
    options: &RestoreOptions,
    progress: &Arc<Progress>,
) -> Result<RestoreSummary, BackupError> {
    let header = reader.header().clone();
    let credentials = reader.manifest().and_then(|manifest| manifest.credentials.clone());
    let blocks = blocks_of(reader, progress.clone());
    restore_file(store, &header, credentials.as_deref(), blocks, options, progress).await
}

/// Like [`restore`], from any source of blocks and without credentials. The iterator may block.
///
/// # Errors
/// As [`restore`].
pub async fn restore_blocks(
    store: &StoreShards,
    header: &BackupHeader,
    blocks: Blocks,
    options: &RestoreOptions,
    progress: &Arc<Progress>,
) -> Result<RestoreSummary, BackupError> {
    restore_file(store, header, None, blocks, options, progress).await
}

async fn restore_file(
    store: &StoreShards,
    header: &BackupHeader,
    credentials: Option<&Credentials>,
    blocks: Blocks,
    options: &RestoreOptions,
    progress: &Arc<Progress>,
) -> Result<RestoreSummary, BackupError> {
    let revisions = header.revisions.clone();
    let operation =
        RestoreOperation::prepare(store, header, revisions, credentials, options).await?;
    load_file(operation, blocks, options, progress).await
}

async fn load_file(
    mut operation: RestoreOperation,
    mut blocks: Blocks,
    options: &RestoreOptions,
    progress: &Arc<Progress>,
) -> Result<RestoreSummary, BackupError> {
    // Closing a shard erases its history and ends its watches.
    if options.range != KeyRange::all() {
        let (range, is_etcd) = (options.range.clone(), operation.is_etcd_only);
        match in_background(move || skip_to_match(blocks, &range, is_etcd)).await? {
            Some(rest) => blocks = rest,
            None => return Ok(operation.summary(0)),
        }
    }
    let before = progress.keys();
    let Some(mut writers) = operation.close(progress).await? else {
        operation.open(None).await?;
        return operation.counted().await;
    };
    load_blocks(&mut writers, blocks, &options.range, false).await?;
    operation.open(Some(writers)).await?;
    Ok(operation.summary(progress.keys() - before))
}

/// Returns the blocks from the first one that has a key of the range in a keyspace.
fn skip_to_match(
    mut blocks: Blocks,
    range: &KeyRange,
    is_etcd: bool,
) -> Result<Option<Blocks>, BackupError> {
    while let Some(block) = blocks.next().transpose()? {
        if let FileBlock::Keys { entries, .. } = &block
            && block.has_etcd_keys() == is_etcd
            && entries.iter().any(|entry| range.contains(entry.key().as_bytes()))
        {
            return Ok(Some(Box::new(std::iter::once(Ok(block)).chain(blocks))));
        }
    }
    Ok(None)
}

/// Counts the keys of a restore that has finished.
pub(crate) async fn count_keys(store: &StoreShards, range: &KeyRange) -> Result<u64, BackupError> {
    let request =
        ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(range.clone()) };
    let count = || async { Ok(store.probe(request.clone()).await?.count) };
    let reason = match runtime::timeout(COUNT_TIMEOUT, patiently(&Progress::default(), count)).await
    {
        Ok(Ok(count)) => return Ok(count),
        Ok(Err(error)) => error.to_string(),
        Err(elapsed) => elapsed.to_string(),
    };
    Err(BackupError::Read(ReadError::Unavailable(format!(
        "the restore has finished and need not be repeated, but counting its keys failed: {reason}"
    ))))
}

/// Loads what a backup holds of a range. `is_etcd` is the keyspace of the first block.
pub(crate) async fn load_blocks(
    writers: &mut Writers,
    mut blocks: Blocks,
    range: &KeyRange,
    mut is_etcd: bool,
) -> Result<(), BackupError> {
    loop {
        let read = runtime::spawn_blocking(move || (blocks.next(), blocks)).await;
        let (block, rest) = read.map_err(BackupError::io("cannot read the backup"))?;
        blocks = rest;
        let Some(block) = block.transpose()? else { return Ok(()) };
        is_etcd |= block.has_etcd_keys();
        let Some(writer) = writers.of(is_etcd) else { continue };
        match block {
            FileBlock::Leases(leases) if *range == KeyRange::all() => {
                writer.leases(leases).await?;
            }
            // The store may have revoked them since. Restored keys bring their own leases along.
            FileBlock::Leases(_) => {}
            FileBlock::Keys { mut entries, .. } => {
                entries.retain(|entry| range.contains(entry.key().as_bytes()));
                writer.keys(entries).await?;
            }
        }
    }
}

/// Opens the shards that a restore which was given up has left closed. What it has restored stays.
///
/// # Errors
/// When a shard cannot be reached.
pub async fn give_up_restore(store: &StoreShards) -> Result<(), BackupError> {
    for shard in store.groups() {
        shard.load(LoadStep::End { load: None }).await?;
    }
    Ok(())
}

type Blocks = Box<dyn Iterator<Item = Result<FileBlock, BackupError>> + Send>;

pub(crate) fn blocks_of<R: Read + Send + 'static>(
    mut reader: BackupReader<R>,
    progress: Arc<Progress>,
) -> Blocks {
    Box::new(std::iter::from_fn(move || {
        let block = reader.next_block().transpose();
        progress.set_bytes(reader.len_bytes());
        block
    }))
}
