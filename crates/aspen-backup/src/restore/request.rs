//! The first half of every front end's restore: choosing a state, and verifying its files.

use std::io::Read;
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{InvalidRequest, KeyRange};
use futures_util::future::BoxFuture;

use super::prepared::{PreparedRestore, RestoredState, Verified};
use super::{RestoreOptions, Selection};
use crate::follow::{Choice, KeyQuery, PastKeys, in_background};
use crate::warnings::{self, STALE_RISKS};
use crate::{
    BackupError, BackupReader, Location, Manifest, PastMoment, PastState, Progress, StoreShards,
};

/// Where a backup is read.
#[non_exhaustive]
pub enum RestoreSource {
    /// A backup file, or a directory of periodic or continuous backups.
    Location(Location),
    /// A backup that can be read only once. It is verified while it is loaded, so damage leaves the
    /// store closed.
    Stream(Box<dyn Read + Send>),
}

/// A restore to run: `request.prepare(source, &store).await?.run().await?`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RestoreRequest {
    /// The state to restore from a directory.
    pub moment: PastMoment,
    /// The name of a [`Candidate`](crate::Candidate), if the directory has several.
    pub branch: Option<String>,
    /// The keys to restore, and their new revisions.
    pub options: RestoreOptions,
    /// Keys to hold in memory for [`PreparedRestore::extracted`], which decide what is restored.
    pub extract: Option<KeyRange>,
    /// Counts the keys and bytes that are loaded.
    pub progress: Arc<Progress>,
    /// Announces warnings before anything is written. By default they are logged, as the warning
    /// about etcd's protection always is.
    pub warn: fn(&str),
}

impl Default for RestoreRequest {
    fn default() -> Self {
        let (moment, options, progress) = Default::default();
        Self { moment, branch: None, options, extract: None, progress, warn: warnings::log }
    }
}

impl RestoreRequest {
    /// Chooses the state and verifies the files that it needs. This changes nothing.
    ///
    /// # Errors
    /// `Invalid` if no state matches, or several do; it lists them with their times.
    /// [`BackupError::Damaged`] if a needed file is damaged or missing.
    pub fn prepare(
        self,
        source: RestoreSource,
        store: &StoreShards,
    ) -> BoxFuture<'static, Result<PreparedRestore, BackupError>> {
        let store = store.clone();
        in_background(move || {
            let (verified, mut warnings) = self.verify(source, &store)?;
            let state = self.describe(&verified, &store, &mut warnings);
            warnings.iter().for_each(|warning| (self.warn)(warning));
            let Self { options, progress, .. } = self;
            Ok(PreparedRestore { store, verified, state, options, progress, warnings })
        })
    }

    fn verify(
        &self,
        source: RestoreSource,
        store: &StoreShards,
    ) -> Result<(Verified, Vec<String>), BackupError> {
        let location = match source {
            RestoreSource::Location(location) => location,
            RestoreSource::Stream(source) => {
                self.require_latest()?;
                if self.extract.is_some() || self.branch.is_some() {
                    let detail = "a collection or a branch needs a file or directory, not a stream";
                    return Err(InvalidRequest::new(detail).into());
                }
                return Ok((Verified::Stream(Box::new(BackupReader::open(source)?)), Vec::new()));
            }
        };
        let choice = Choice::of(&location, &self.moment, self.branch.as_deref())?;
        let query = KeyQuery {
            range: self.options.range.clone(),
            extract: self.extract.clone(),
            finds_leases: !choice.is_file,
        };
        let (state, keys) = if choice.is_file {
            self.require_latest()?;
            PastKeys::read_file(&choice.location, &query)?
        } else {
            let has_only_shards = self.extract.is_some() && store.selection == Selection::All;
            let selection = if has_only_shards { Selection::Shards } else { store.selection };
            PastState::with_keys(&choice.location, &self.moment, selection, &query)?
        };
        choice.confirm(&state)?;
        let Choice { location, is_file, name, mut warnings, .. } = choice;
        let unneeded = state.warnings().iter();
        warnings.extend(
            unneeded.map(|problem| format!("{problem}; this restore does not need that file")),
        );
        warnings.extend(state.caveats.iter().cloned());
        let (state, keys) = (Box::new(state), Box::new(keys));
        Ok((Verified::Stored { location, is_file, name, state, keys }, warnings))
    }

    fn require_latest(&self) -> Result<(), InvalidRequest> {
        if self.moment == PastMoment::Latest {
            return Ok(());
        }
        Err(InvalidRequest::new("a point in time (--at) needs a directory of backups, not a file"))
    }

    fn describe(
        &self,
        verified: &Verified,
        store: &StoreShards,
        warnings: &mut Vec<String>,
    ) -> RestoredState {
        let (header, manifest, credentials) = verified.parts();
        if header.is_stale {
            warnings.push(format!("this backup was taken with --stale: {STALE_RISKS}"));
        }
        let is_whole = self.options.range == KeyRange::all() && self.extract.is_none();
        if is_whole && store.cluster.is_some() {
            warnings.extend(credentials_warning(manifest, credentials).map(str::to_owned));
        }
        let Verified::Stored { location, is_file, name, state, .. } = verified else {
            let revisions = header.revisions.clone();
            return RestoredState {
                time_ms: header.taken_ms,
                revisions,
                source: None,
                branch: None,
                file_bytes: None,
                may_advance: false,
            };
        };
        let shown =
            state.separate_etcd().filter(|_| store.selection == Selection::Etcd).unwrap_or(state);
        RestoredState {
            time_ms: shown.time_ms,
            revisions: shown.revisions.clone(),
            source: Some(location.path().to_owned()),
            branch: name.clone(),
            file_bytes: is_file.then_some(state.base.len_bytes),
            may_advance: !is_file && self.moment == PastMoment::Latest && manifest.is_some(),
        }
    }
}

fn credentials_warning(
    manifest: Option<&Manifest>,
    credentials: Option<&Credentials>,
) -> Option<&'static str> {
    Some(match credentials {
        Some(saved) if saved.tickets.is_empty() => return None,
        Some(_) => "after a full restore, `aspen ticket reissue --all` prints the named tickets",
        None if manifest.is_some() => "this backup omits credentials; the cluster keeps its own",
        None => {
            "this backup has an older format: it has no credentials, and cannot show whether it is \
             only one part of a continuous backup with an etcd keyspace"
        }
    })
}
