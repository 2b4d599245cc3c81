//! The second half of every front end's restore: loading a verified state, and the report.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{InvalidRequest, Key, KeyRange, Revision, ShardId, Value};
use futures_util::future::BoxFuture;

use super::{RestoreOperation, RestoreOptions, RestoreSummary, blocks_of, load_file};
use crate::follow::{KeyQuery, PastKeys, in_background, load_past};
use crate::{
    BackupError, BackupHeader, BackupReader, Location, Manifest, PastState, Progress, StoreShards,
};

/// The state that a restore brings back.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RestoredState {
    /// When it was the store's state, in Unix milliseconds.
    pub time_ms: u64,
    /// The revision that each shard had then.
    pub revisions: BTreeMap<ShardId, Revision>,
    /// The file or directory that holds it, unless it comes from a stream.
    pub source: Option<PathBuf>,
    /// The name of its [`Candidate`](crate::Candidate), if the directory has several.
    pub branch: Option<String>,
    /// The length of the source, if that is a file.
    pub file_bytes: Option<u64>,
    /// Whether a running backup may add later states. An interrupted restore must then be repeated
    /// with this state's time and branch.
    pub may_advance: bool,
}

/// The outcome of a restore.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RestoreReport {
    /// The state that was restored.
    pub state: RestoredState,
    /// The number of keys, and the store's new revision.
    pub summary: RestoreSummary,
    /// All warnings, one sentence each.
    pub warnings: Vec<String>,
}

/// A source that has been verified as far as it can be.
pub(super) enum Verified {
    Stream(Box<BackupReader<Box<dyn Read + Send>>>),
    Stored {
        location: Location,
        is_file: bool,
        name: Option<String>,
        state: Box<PastState>,
        keys: Box<PastKeys>,
    },
}

impl Verified {
    pub(super) fn parts(&self) -> (&BackupHeader, Option<&Manifest>, Option<&Credentials>) {
        match self {
            Self::Stream(reader) => (
                reader.header(),
                reader.manifest(),
                reader.manifest().and_then(Manifest::credentials),
            ),
            Self::Stored { state, .. } => {
                (&state.base.header, state.base.manifest.as_ref(), state.credentials())
            }
        }
    }
}

/// A restore that has chosen and verified its state, and has changed nothing yet.
pub struct PreparedRestore {
    pub(super) store: StoreShards,
    pub(super) verified: Verified,
    pub(super) state: RestoredState,
    pub(super) options: RestoreOptions,
    pub(super) progress: Arc<Progress>,
    pub(super) warnings: Vec<String>,
}

impl PreparedRestore {
    /// Returns the state that will be restored.
    pub fn state(&self) -> &RestoredState {
        &self.state
    }

    /// Returns the state's keys in [`RestoreRequest::extract`](crate::RestoreRequest::extract).
    pub fn extracted(&self) -> Vec<(Key, Value)> {
        match &self.verified {
            Verified::Stream(_) => Vec::new(),
            Verified::Stored { keys, .. } => keys.extracted.clone().into_iter().collect(),
        }
    }

    /// Limits a restore of all keys to a range. If the range `may_be_empty`, the backup is read
    /// again to find out.
    ///
    /// # Errors
    /// `Invalid` if the range is empty or the restore already has one; and if a read fails.
    pub fn limit_to(
        mut self,
        range: KeyRange,
        may_be_empty: bool,
    ) -> BoxFuture<'static, Result<Self, BackupError>> {
        in_background(move || {
            if self.options.range != KeyRange::all() {
                return Err(InvalidRequest::new("give either a prefix or a collection").into());
            }
            if may_be_empty && let Verified::Stored { state, keys, .. } = &mut self.verified {
                **keys = PastKeys::read(state, &KeyQuery::of(&range))?;
                if !keys.has_keys(false) {
                    let detail = "the backup has no keys under that name, so nothing was restored";
                    return Err(InvalidRequest::new(detail).into());
                }
            }
            self.options.range = range;
            Ok(self)
        })
    }

    /// Loads the state, as [`restore`](crate::restore()) describes.
    ///
    /// # Errors
    /// `Invalid` if the store is not empty, or if the backup has no key in the range.
    pub fn run(self) -> BoxFuture<'static, Result<RestoreReport, BackupError>> {
        let (header, _, credentials) = self.verified.parts();
        let (header, credentials) = (header.clone(), credentials.cloned());
        let Self { store, verified, state, options, progress, mut warnings } = self;
        let revisions = match &verified {
            Verified::Stream(_) => header.revisions.clone(),
            Verified::Stored { state, .. } => state.all_revisions(),
        };
        Box::pin(async move {
            let operation = RestoreOperation::prepare(
                &store,
                &header,
                revisions,
                credentials.as_ref(),
                &options,
            )
            .await?;
            warnings.extend(operation.notice().map(str::to_owned));
            let summary = load(verified, operation, &options, &progress).await?;
            if summary.keys == 0 && !summary.is_continued && options.range != KeyRange::all() {
                let detail = "no key in the backup has this prefix, so nothing was restored";
                return Err(InvalidRequest::new(detail).into());
            }
            Ok(RestoreReport { state, summary, warnings })
        })
    }
}

async fn load(
    verified: Verified,
    operation: RestoreOperation,
    options: &RestoreOptions,
    progress: &Arc<Progress>,
) -> Result<RestoreSummary, BackupError> {
    let reader = match verified {
        Verified::Stream(reader) => *reader,
        Verified::Stored { is_file: true, state, .. } => {
            in_background(move || state.reopen_base()).await?
        }
        Verified::Stored { state, keys, .. } => {
            return load_past(operation, &state, *keys, &options.range, progress).await;
        }
    };
    load_file(operation, blocks_of(reader, progress.clone()), options, progress).await
}
