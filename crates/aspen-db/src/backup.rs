//! Backup to a file, and restore from a file or a directory of backups.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use aspen_backup::{
    BackupError, BackupReport, BackupRequest, BackupTarget, Location, PastMoment, PreparedRestore,
    RestoreReport, RestoreRequest, RestoreSource, StorageFailure, StoreShards,
};
use aspen_core::{ErrorKind, KeyRange};
#[cfg(feature = "documents")]
use aspen_layers::document::SavedCollection;

use crate::files::file_error;
use crate::{Aspen, Error, Result};

/// Selects what [`Aspen::restore_with`] restores. The default is all of the newest state.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct RestoreOptions {
    request: RestoreRequest,
    #[cfg(feature = "documents")]
    collection: Option<String>,
}

impl RestoreOptions {
    /// Restores the last restore point at or before a time, from a directory of backups.
    pub fn at(mut self, time: SystemTime) -> Self {
        let time_ms = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        self.request.moment = PastMoment::Time(time_ms.try_into().unwrap_or(u64::MAX));
        self
    }

    /// Chooses among several backups in one directory. Without it, the error lists their names.
    pub fn branch(mut self, name: impl Into<String>) -> Self {
        self.request.branch = Some(name.into());
        self
    }

    /// Restores only the keys with a prefix. The database may have other keys.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.request.options.range = KeyRange::prefix(prefix.as_ref().to_vec());
        self
    }

    /// Restores only a collection of the handle's namespace, with its schema and indexes. The
    /// database may have other data, but not this collection.
    #[cfg(feature = "documents")]
    pub fn collection(self, name: impl Into<String>) -> Self {
        Self { collection: Some(name.into()), ..self }
    }
}

impl Aspen {
    /// Writes a consistent backup of the whole database to a file while writes continue, and
    /// returns the number of keys. An existing file is replaced only once the backup is complete.
    ///
    /// The format is that of `aspen backup`. With the `s3` feature, the path may be
    /// `s3://bucket/name`, here and in [`Aspen::restore`]. Both log their warnings with `tracing`.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<u64> {
        Ok(self.backup_with_report(path).await?.summary.keys)
    }

    /// Like [`Aspen::backup`], but returns a report with the time and the warnings.
    pub async fn backup_with_report(&self, path: impl AsRef<Path>) -> Result<BackupReport> {
        let path = path.as_ref();
        require_object(path)?;
        self.refuse_in_namespace("a backup")?;
        let request = BackupRequest::new(BackupTarget::File(locate(path).await?));
        let store = StoreShards::of_cluster(self.if_open()?.client()).await?;
        match request.run(&store).await {
            Err(BackupError::Io { source, .. }) => Err(file_error(path, &source)),
            written => Ok(written?),
        }
    }

    /// Restores a backup into this database, which must be empty, and returns the number of keys.
    /// The number of shards may differ from that of the original. Restore before you open any
    /// collection or time series, because that writes keys. A namespace's handle restores only that
    /// namespace, and the database may have other keys.
    ///
    /// The path is a backup file, or a directory of automatic or continuous backups. The files are
    /// verified before anything is written. If the restore is interrupted, the database refuses
    /// reads and writes until it is run again with the same backup.
    pub async fn restore(&self, path: impl AsRef<Path>) -> Result<u64> {
        Ok(self.restore_with(path, RestoreOptions::default()).await?.summary.keys)
    }

    /// Like [`Aspen::restore`], but can select a time or a part of the data, and returns a report
    /// with the restored state and the warnings. A partial restore blocks writes while it runs, and
    /// ends the database's watches and snapshots.
    #[doc(alias("point_in_time_recovery", "pitr"))]
    pub async fn restore_with(
        &self,
        path: impl AsRef<Path>,
        options: RestoreOptions,
    ) -> Result<RestoreReport> {
        let path = path.as_ref();
        match self.prepare_restore(path, options).await?.run().await {
            Ok(report) => Ok(report),
            Err(error) if error.is_target_not_empty() => Err(Error::invalid(format!(
                "{error}; restore into a new database, before opening any collection"
            ))),
            Err(error) if matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Denied) => {
                Err(error.into())
            }
            Err(error) => Err(Error::from(error).applied_if(true)),
        }
    }

    async fn prepare_restore(
        &self,
        path: &Path,
        options: RestoreOptions,
    ) -> Result<PreparedRestore> {
        let source = RestoreSource::Location(locate(path).await?);
        let store = StoreShards::of_cluster(self.if_open()?.client()).await?;
        #[cfg(feature = "documents")]
        if let Some(name) = &options.collection {
            let (mut request, namespace) = (options.request, &self.layers.namespace);
            request.extract = Some(SavedCollection::directory_keys(namespace));
            let restore = request.prepare(source, &store).await.map_err(unreadable)?;
            let keys = restore.extracted();
            let saved = SavedCollection::find(keys, namespace, name).await?;
            let restore = restore.limit_to(saved.range(), saved.may_be_empty()).await?;
            saved.adopt(self.database()).await?;
            return Ok(restore);
        }
        let mut request = options.request;
        request.options.range = self.clamp(request.options.range)?;
        request.prepare(source, &store).await.map_err(unreadable)
    }
}

/// Keeps a missing or forbidden file from looking like a reason to retry.
fn unreadable(error: BackupError) -> Error {
    let kind = match (&error, error.storage_failure()) {
        (_, Some(StorageFailure::Archived)) => ErrorKind::Invalid,
        (BackupError::Io { source, .. }, _) => file_error(Path::new(""), source).kind(),
        _ => error.kind(),
    };
    Error::new(kind, error)
}

fn require_object(path: &Path) -> Result<()> {
    let object = path.to_str().and_then(|url| url.strip_prefix("s3://"));
    if object.is_some_and(|object| !object.contains('/') || object.ends_with('/')) {
        return Err(Error::invalid("the URL must name an object, as in s3://bucket/name"));
    }
    Ok(())
}

#[cfg(feature = "s3")]
async fn locate(path: &Path) -> Result<Location> {
    let locate = |path: &Path| Ok(aspen_s3::locate(path, aspen_s3::RETRY_FOR_DEFAULT));
    Ok(crate::files::with_file(path, locate).await??)
}

#[cfg(not(feature = "s3"))]
async fn locate(path: &Path) -> Result<Location> {
    if path.to_string_lossy().starts_with("s3://") {
        return Err(Error::invalid("an s3:// URL needs the `s3` feature of aspen-db"));
    }
    Ok(Location::local(path))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_url_must_name_an_object() {
        for url in ["s3://bucket", "s3://bucket/folder/"] {
            let located = super::require_object(url.as_ref());
            assert!(located.is_err_and(|error| error.to_string().contains("name an object")));
        }
    }
}
