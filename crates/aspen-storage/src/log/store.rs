//! The log of all groups of a node, in one redb file.

use std::io;
use std::path::Path;
use std::sync::Arc;

use aspen_core::{ClusterId, DurationCounts, GroupId, NodeId, runtime};
use redb::{Builder, Database, ReadableDatabase, StorageBackend};
use tokio::sync::mpsc::Sender;

use super::core::{LogCore, closed};
use super::error::guarded;
use super::file_disk::FileDisk;
use super::group::{RedbGroupLog, ask};
use super::header::{self, FileOwner};
use super::journal::Journal;
use super::recovery::{recover, replay};
use super::request::{Request, Write};
use super::writer::Writer;
use super::{GroupLog, LogDisk, LogError, LogMetrics, LogOptions};
use crate::sync_mark::copy_in_parts;

/// The logs of all groups of a node in one redb file.
///
/// Entries are in one table in the order of their arrival, whatever their group, so that a commit
/// for 64 groups costs as much as one for a single group. The index of each group's entries is kept
/// in memory, 16 bytes an entry, and rebuilt when the file opens. One writer merges all waiting
/// writes into one durable commit.
///
/// # Failures
///
/// After a commit fails, its waiters get the error and every later write [`LogError::Stopped`]:
/// whether the commit became durable is unknown until the file is opened again. A disk that is
/// nearly full is noticed before an append touches the file; such a [`LogError::DiskFull`] changes
/// nothing and the append may be retried. Reads go on.
///
/// Purged space is used again. It is returned to the file system only when that is short of space.
pub struct RedbLogStore {
    core: Arc<LogCore>,
    sender: Sender<Request>,
}

/// What [`RedbLogStore::verify`] read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogCheck {
    /// Groups with anything in the file.
    pub groups: usize,
    /// Entries in the file, purged ones that still take space included.
    pub entries: u64,
}

impl RedbLogStore {
    /// Opens or creates the file, and reads all of it: blocks, so call it off the async workers.
    /// Its directory must exist.
    ///
    /// # Errors
    /// [`LogError::InUse`] when another process holds the file, [`LogError::Incompatible`] when
    /// another version of the program wrote it, [`LogError::Corrupt`] when bytes fail a check,
    /// [`LogError::Io`].
    pub fn open(path: &Path, options: LogOptions) -> Result<Arc<Self>, LogError> {
        let disk = FileDisk::open(path);
        disk.and_then(|disk| Self::open_on(disk, options)).map_err(|error| error.at(path))
    }

    /// Opens a node's log, which may use nearly all of the disk because the node refuses writes
    /// earlier. It holds room for a checkpoint of its journal in a second file.
    ///
    /// # Errors
    /// As [`RedbLogStore::open`].
    #[doc(hidden)]
    pub fn open_with_reserve(path: &Path) -> Result<Arc<Self>, LogError> {
        let journal_bytes = LogOptions::default().journal_bytes;
        // redb rounds rows up to a power of two.
        let checkpoint_bytes = 2 * journal_bytes as u64;
        let options = LogOptions { disk_reserve_bytes: checkpoint_bytes, ..LogOptions::default() };
        let opened = FileDisk::open(path).and_then(|disk| {
            disk.keep_reserve(path, checkpoint_bytes + journal_bytes as u64);
            Self::open_on(disk, options)
        });
        opened.map_err(|error| error.at(path))
    }

    /// Opens or creates the log on a disk that is not a file.
    ///
    /// # Errors
    /// As [`RedbLogStore::open`].
    pub fn open_on(disk: Arc<impl LogDisk>, options: LogOptions) -> Result<Arc<Self>, LogError> {
        rewrite_after_failed_sync(&*disk)?;
        let journal = Journal::open(disk.clone(), options.journal_bytes)?;
        let file = journal.redb_region();
        match journal.is_sealed() {
            true if file.len().map_err(std::io::Error::from)? == 0 => {
                return Err(LogError::Corrupt(
                    "the file is truncated after its journal".to_owned(),
                ));
            }
            true => {}
            // Its creation was interrupted, and redb refuses to open what was left.
            false => file.set_len(0).map_err(std::io::Error::from)?,
        }
        let database = guarded(|| Ok(builder(&options).create_with_backend(file)?))?;
        Self::start(database, journal, options)
    }

    fn start(
        database: Database,
        mut journal: Journal,
        options: LogOptions,
    ) -> Result<Arc<Self>, LogError> {
        let (queue_max, batch_max) = (options.queue_max, options.batch_max);
        let recovered = guarded(|| {
            header::initialize(&database, journal.is_sealed())?;
            replay(&database, &mut journal)?;
            recover(&database.begin_read()?)
        })?;
        let next_sequence = recovered.next_sequence;
        let core = Arc::new(LogCore::new(database, recovered, options));
        let mut writer = Writer::new(Arc::clone(&core), journal, next_sequence);
        let step = move |requests: &mut Vec<Request>| writer.step(requests);
        let sender = runtime::spawn_worker("aspen-log", queue_max, batch_max, step)
            .map_err(|error| LogError::Io(error.to_string()))?;
        core.set_waker(sender.downgrade());
        core.wake();
        Ok(Arc::new(Self { core, sender }))
    }

    /// The groups of which the log holds anything, or whose log a caller has asked for.
    pub fn groups(&self) -> Vec<GroupId> {
        self.core.groups()
    }

    /// The group's log; any number of groups, any number of handles.
    pub fn group(&self, id: GroupId) -> Arc<dyn GroupLog> {
        Arc::new(RedbGroupLog {
            core: Arc::clone(&self.core),
            group: self.core.group(id),
            sender: self.sender.clone(),
        })
    }

    /// Removes everything of a group, durably; the space of its entries becomes free as that of
    /// purged ones does. Handles that exist are refused from then on, and a new one begins an empty
    /// log. Only for a replica that nobody will ask again: its votes are lost.
    ///
    /// # Errors
    /// As any write.
    pub async fn forget(&self, id: GroupId) -> Result<(), LogError> {
        let group = self.core.group(id);
        let write = Write::Forget;
        ask(&self.sender, |responder| Request::Write { group, write, responder }).await
    }

    /// Binds the file to its owner, durably; later calls compare.
    ///
    /// # Errors
    /// [`LogError::Incompatible`] when the file belongs to another node or cluster.
    pub async fn stamp(&self, cluster: ClusterId, node: NodeId) -> Result<(), LogError> {
        let owner = FileOwner { cluster, node };
        let known = *self.core.owner.lock();
        match known {
            Some(known) => known.check(owner),
            None => self.set_owner(owner, false).await,
        }
    }

    /// Binds the file to another cluster, durably, whichever it belonged to. Only for a node that
    /// leaves its cluster for good: it must never answer a peer of the old one again.
    ///
    /// # Errors
    /// As any write.
    pub async fn rebind(&self, cluster: ClusterId, node: NodeId) -> Result<(), LogError> {
        self.set_owner(FileOwner { cluster, node }, true).await
    }

    async fn set_owner(&self, owner: FileOwner, replaces: bool) -> Result<(), LogError> {
        ask(&self.sender, |responder| Request::SetOwner { owner, replaces, responder }).await
    }

    /// The cluster that the file was bound to.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.core.owner.lock().map(|owner| owner.cluster)
    }

    /// The node that the file was bound to.
    pub fn node(&self) -> Option<NodeId> {
        self.core.owner.lock().map(|owner| owner.node)
    }

    /// Makes durable what was only kept in memory, purges and committed positions, and empties the
    /// journal.
    ///
    /// # Errors
    /// As any write.
    pub async fn flush(&self) -> Result<(), LogError> {
        ask(&self.sender, |responder| Request::Flush { responder }).await
    }

    /// Reads every row and checks it, those of the journal too unless the writer has stopped;
    /// writers go on.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] naming the row.
    pub async fn verify(&self) -> Result<LogCheck, LogError> {
        let flushed = self.flush().await;
        flushed
            .or_else(|error| matches!(error, LogError::Stopped(_)).then_some(()).ok_or(error))?;
        let core = Arc::clone(&self.core);
        let check = move || {
            let database = core.database.read();
            let database = database.as_ref().ok_or_else(closed)?;
            let recovered = guarded(|| recover(&database.begin_read()?))?;
            Ok(LogCheck { groups: recovered.groups.len(), entries: recovered.rows })
        };
        runtime::spawn_blocking(check).await.map_err(|error| LogError::Io(error.to_string()))?
    }

    /// Counters since the file was opened.
    pub fn metrics(&self) -> LogMetrics {
        let queue_len = self.sender.max_capacity() - self.sender.capacity();
        let rows_purgeable = self.core.purged_rows.lock().len();
        self.core.counters.snapshot(queue_len, rows_purgeable)
    }

    /// How long each durable commit took since the file was opened.
    pub fn commit_durations(&self) -> DurationCounts {
        self.core.counters.durations()
    }

    /// Flushes and closes the file; when it returns, another process may open it. Writes and reads
    /// of every handle fail from then on. Closing a closed store does nothing.
    ///
    /// # Errors
    /// When the last flush failed; the file is closed nevertheless.
    pub async fn close(&self) -> Result<(), LogError> {
        if self.core.database.read().is_none() {
            return Ok(());
        }
        let flushed = self.flush().await;
        ask(&self.sender, |responder| Request::Close { responder }).await?;
        flushed
    }
}

/// After a failed sync, writes everything again as it is read: it may only be in the page cache.
fn rewrite_after_failed_sync(disk: &impl LogDisk) -> io::Result<()> {
    if disk.is_doubtful() && !runtime::planted("trust-what-is-read-back") {
        let read = |offset, part: &mut [u8]| disk.read(offset, part);
        copy_in_parts(disk.len_bytes()?, read, |offset, part| disk.write(offset, part))?;
        disk.sync()?;
    }
    disk.settled();
    Ok(())
}

fn builder(options: &LogOptions) -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(options.cache_bytes);
    builder
}
