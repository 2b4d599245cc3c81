//! A single backup from start to finish, as every front end takes it.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt, pending};

use crate::follow::utc;
use crate::warnings::{self, OMITTED_CREDENTIALS, STALE_CREDENTIALS, STALE_RISKS};
use crate::{
    BackupError, BackupHeader, BackupSummary, Location, Moment, Progress, StoreShards, back_up,
};

const UNPINNED: &str = "cannot pin the state (insufficient rights or space): the backup will fail \
                        if it outlasts the history retention";

/// Where a backup is written.
#[non_exhaustive]
pub enum BackupTarget {
    /// A file or object, which is replaced once the backup is complete. A file that exists must be
    /// a backup, or empty.
    File(Location),
    /// A directory, which gets a new file that is named after the time.
    Directory(Location),
    /// A pipe or device.
    Stream(Box<dyn Write + Send>),
}

/// A backup to take.
#[non_exhaustive]
pub struct BackupRequest {
    /// Where it is written.
    pub target: BackupTarget,
    /// Whether to read from single nodes; see [`Moment::stale`].
    pub is_stale: bool,
    /// Counts the keys and bytes.
    pub progress: Arc<Progress>,
    /// Announces warnings before the keys are read. By default they are logged, as warnings about
    /// credentials always are.
    pub warn: fn(&str),
}

/// The outcome of a backup.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BackupReport {
    /// The path or URL of the backup, unless it went to a stream.
    pub file: Option<PathBuf>,
    /// The time and the revisions of its state.
    pub header: BackupHeader,
    /// The numbers of keys, leases and bytes.
    pub summary: BackupSummary,
    /// Whether it has the named tickets, and etcd's users and roles.
    pub has_credentials: bool,
    /// All warnings, one sentence each.
    pub warnings: Vec<String>,
}

impl BackupRequest {
    /// Creates a request for the newest consistent state.
    pub fn new(target: BackupTarget) -> Self {
        Self { target, is_stale: false, progress: Arc::default(), warn: warnings::log }
    }

    /// Takes the backup.
    ///
    /// # Errors
    /// If the store cannot be read or the target cannot be written.
    pub fn run(self, store: &StoreShards) -> BoxFuture<'_, Result<BackupReport, BackupError>> {
        self.run_until(store, pending().boxed())
    }

    /// Like [`Self::run`], but gives up when `interrupt` is ready. Unlike dropping the future, that
    /// waits until the store's revisions are unpinned.
    ///
    /// # Errors
    /// As [`Self::run`], or the output of `interrupt`.
    pub fn run_until<'a>(
        self,
        store: &'a StoreShards,
        mut interrupt: BoxFuture<'a, BackupError>,
    ) -> BoxFuture<'a, Result<BackupReport, BackupError>> {
        Box::pin(async move {
            let moment = if self.is_stale {
                Moment::stale(store).boxed()
            } else {
                Moment::newest(store).boxed()
            };
            let moment = tokio::select! {
                biased;
                moment = moment => moment?,
                error = &mut interrupt => return Err(error),
            };
            let written = tokio::select! {
                biased;
                error = interrupt => Err(error),
                written = self.write(store, &moment) => written,
            };
            moment.release().await;
            written
        })
    }

    async fn write(
        self,
        store: &StoreShards,
        moment: &Moment,
    ) -> Result<BackupReport, BackupError> {
        let Self { target, is_stale, progress, warn } = self;
        let mut warnings = Vec::new();
        if is_stale {
            warnings.push(format!("read from individual nodes without a majority: {STALE_RISKS}"));
        } else if !moment.is_pinned() {
            warnings.push(UNPINNED.to_owned());
        }
        warnings.iter().for_each(|warning| warn(warning));
        let has_credentials =
            moment.manifest().is_some_and(|manifest| manifest.credentials().is_some());
        if let Some(cluster) = &store.cluster {
            warnings.extend((!has_credentials).then(|| OMITTED_CREDENTIALS.to_owned()));
            warnings.extend(cluster.lacked_quorum().then(|| STALE_CREDENTIALS.to_owned()));
        }
        let header = moment.header().clone();
        let file = match target {
            BackupTarget::File(file) => file,
            BackupTarget::Directory(directory) => directory.join(file_name(&header)),
            BackupTarget::Stream(sink) => {
                let (_, summary) = back_up(store, moment, sink, &progress).await?;
                return Ok(BackupReport { file: None, header, summary, has_credentials, warnings });
            }
        };
        let summary = file.write_backup(store, moment, &progress).await?;
        let file = Some(file.path().to_owned());
        Ok(BackupReport { file, header, summary, has_credentials, warnings })
    }
}

/// Returns a name that sorts by time, and that no other backup has.
fn file_name(header: &BackupHeader) -> String {
    let taken = utc(header.taken_ms / 1000 * 1000).replace(".000", "").replace(['-', ':'], "");
    format!("aspen-{taken}-{}.backup", data_encoding::HEXLOWER.encode(&header.id[..4]))
}
