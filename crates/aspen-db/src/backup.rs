//! Backup to a file, and restore from one.

use std::io;
use std::path::Path;
use std::sync::Arc;

use aspen_backup::{
    BackupError, BackupReader, Location, Moment, RestoreOptions, StoreShards, restore,
};
use aspen_core::ErrorKind;

use crate::files::{file_error, with_file};
use crate::{Aspen, Error, Result};

impl Aspen {
    /// Writes a consistent backup of the whole database to a file while writes continue, and
    /// returns the number of keys. An existing file is replaced only once the backup is complete.
    ///
    /// The format is that of `aspen backup`. With the `s3` feature, the path may be
    /// `s3://bucket/name`, here and in [`Aspen::restore`].
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<u64> {
        let path = path.as_ref();
        let file = locate(path).await?;
        let store = StoreShards::of_cluster(self.if_open()?.client()).await?;
        let moment = Moment::newest(&store).await?;
        let written = file.write_backup(&store, &moment, &Arc::default()).await;
        moment.release().await;
        match written {
            Err(BackupError::Io { source, .. }) => Err(file_error(path, &source)),
            written => Ok(written?.keys),
        }
    }

    /// Restores a backup into this database, which must be empty, and returns the number of keys.
    /// The number of shards may differ from that of the original. Restore before you open any
    /// collection or time series, because that writes keys.
    ///
    /// The file is verified before anything is written. If the restore is interrupted, the database
    /// refuses reads and writes until it is run again with the same file.
    pub async fn restore(&self, path: impl AsRef<Path>) -> Result<u64> {
        let path = path.as_ref();
        let file = locate(path).await?;
        let verified = with_file(path, move |path| {
            if path.is_dir() {
                let hint = "is a directory; restore a continuous backup with `aspen restore`";
                return Err(io::Error::new(io::ErrorKind::IsADirectory, hint));
            }
            let open = || match file.open() {
                Err(BackupError::Io { source, .. }) => Err(source),
                opened => opened.map_err(io::Error::other),
            };
            Ok(open_verified(open()?.0, open()?.0))
        });
        let in_file =
            |error: Error| Error::new(error.kind(), format!("{}: {error}", path.display()));
        let reader = verified.await?.map_err(in_file)?;
        let store = StoreShards::of_cluster(self.if_open()?.client()).await?;
        match restore(&store, reader, &RestoreOptions::default(), &Arc::default()).await {
            Ok(summary) => Ok(summary.keys),
            Err(error) if error.is_target_not_empty() => Err(Error::invalid(format!(
                "{error}; restore into a new database, before opening any collection"
            ))),
            Err(error) if matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Denied) => {
                Err(error.into())
            }
            Err(error) => Err(Error::from(error).applied_if(true)),
        }
    }
}

#[cfg(feature = "s3")]
async fn locate(path: &Path) -> Result<Location> {
    let object = path.to_str().and_then(|url| url.strip_prefix("s3://"));
    if object.is_some_and(|object| !object.contains('/') || object.ends_with('/')) {
        return Err(Error::invalid("the URL must name an object, as in s3://bucket/name"));
    }
    Ok(with_file(path, |path| Ok(aspen_s3::locate(path, aspen_s3::RETRY_FOR_DEFAULT))).await??)
}

#[cfg(not(feature = "s3"))]
async fn locate(path: &Path) -> Result<Location> {
    if path.to_string_lossy().starts_with("s3://") {
        return Err(Error::invalid("an s3:// URL needs the `s3` feature of aspen-db"));
    }
    Ok(Location::local(path))
}

/// Reads one handle of a file to its end, and opens the other.
fn open_verified<R: io::Read>(first: R, second: R) -> Result<BackupReader<R>> {
    BackupReader::open(first)?.verify()?;
    Ok(BackupReader::open(second)?)
}

#[cfg(all(test, feature = "s3"))]
mod tests {
    #[tokio::test]
    async fn a_url_must_name_an_object() {
        for url in ["s3://bucket", "s3://bucket/folder/"] {
            let located = super::locate(url.as_ref()).await;
            assert!(located.is_err_and(|error| error.to_string().contains("name an object")));
        }
    }
}
