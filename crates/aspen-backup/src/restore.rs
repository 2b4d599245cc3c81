//! The restore of a backup into an empty store.

mod writer;

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    KeyRange, KeyValueStore, LOAD_REVISION_MAX, LoadId, LoadStep, Projection, ReadError, Revision,
    ScanRequest, ShardId, runtime,
};

use crate::loader::Loader;
use crate::loader::patience::patiently;
use crate::{BackupError, BackupHeader, BackupReader, FileBlock, Progress, StoreShards, closing};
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
    /// The keys to restore; all by default. The store must hold none of them.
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
    restore_blocks(store, &header, blocks_of(reader, progress.clone()), options, progress).await
}

/// Like [`restore`], from any source of blocks. The iterator may block.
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
    let needs_etcd = header.has_etcd() && options.range == KeyRange::all();
    if needs_etcd && store.etcd.is_none() {
        let detail = "the backup has an etcd keyspace; add one with `StoreShards::with_etcd`";
        return Err(aspen_core::InvalidRequest::new(detail).into());
    }
    let store = &StoreShards { etcd: store.etcd.clone().filter(|_| needs_etcd), ..store.clone() };
    let revision = options.revision(&header.revisions)?;
    let load = options.load_id(header, &header.revisions);
    if let Some(finished) = finish_if_loaded(store, load, options, revision).await? {
        return Ok(finished);
    }
    let before = progress.keys();
    let loader = Loader::begin_restore(store, load, &options.range, revision, progress).await?;
    let mut writer = RestoreWriter::new(loader);
    load_blocks(&mut writer, blocks, &options.range).await?;
    let is_continued = writer.end().await?;
    Ok(RestoreSummary { keys: progress.keys() - before, revision, is_continued })
}

/// Finishes a restore that was interrupted after it had loaded everything.
pub(crate) async fn finish_if_loaded(
    store: &StoreShards,
    load: LoadId,
    options: &RestoreOptions,
    revision: Revision,
) -> Result<Option<RestoreSummary>, BackupError> {
    if !closing::is_loaded(store, load).await? {
        return Ok(None);
    }
    closing::open(store, load).await?;
    let mut keys = count_keys(store, &options.range).await?;
    if let Some(etcd) = &store.etcd {
        keys += count_keys(etcd, &options.range).await?;
    }
    Ok(Some(RestoreSummary { keys, revision, is_continued: true }))
}

/// Counts the keys of a restore that has finished.
pub(crate) async fn count_keys(store: &StoreShards, range: &KeyRange) -> Result<u64, BackupError> {
    let request =
        ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(range.clone()) };
    let count = || async { Ok(store.whole.scan(request.clone()).await?.count) };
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

/// Loads what a backup holds of a range.
pub(crate) async fn load_blocks(
    shards: &mut RestoreWriter,
    mut blocks: Blocks,
    range: &KeyRange,
) -> Result<(), BackupError> {
    let (mut etcd, mut is_etcd) = (shards.for_etcd(), false);
    loop {
        let read = runtime::spawn_blocking(move || (blocks.next(), blocks)).await;
        let (block, rest) = read.map_err(BackupError::io("cannot read the backup"))?;
        blocks = rest;
        let Some(block) = block.transpose()? else { break };
        is_etcd |= block.has_etcd_keys();
        let Some(writer) = (if is_etcd { etcd.as_mut() } else { Some(&mut *shards) }) else {
            continue;
        };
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
    match etcd {
        Some(mut etcd) => etcd.flush().await,
        None => Ok(()),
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
