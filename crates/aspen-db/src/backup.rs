//! Backup to a file, and restore from one.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use aspen_backup::{BackupReader, Moment, NewFile, RestoreOptions, StoreShards, back_up, restore};
use aspen_core::ErrorKind;

use crate::files::with_file;
use crate::{Aspen, Error, Result};

impl Aspen {
    /// Writes a consistent backup of the whole database to a file while writes continue, and
    /// returns the number of keys. An existing file is replaced only once the backup is complete.
    ///
    /// The format is that of `aspen backup`.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<u64> {
        let path = path.as_ref();
        let (new, sink) = with_file(path, |path| {
            let new = NewFile::create(path)?;
            let sink = new.file().try_clone()?;
            Ok((new, sink))
        })
        .await?;
        let client = self.if_open()?.client();
        let store = StoreShards::new(client.sharded().await?);
        let store = store.with_etcd(client.etcd_keyspace().await.map_err(refused)?);
        let moment = Moment::newest(&store).await?;
        let written = back_up(&store, &moment, sink, &Arc::default()).await;
        moment.release().await;
        let (_, summary) = written?;
        with_file(path, |_| new.publish()).await?;
        Ok(summary.keys)
    }

    /// Restores a backup into this database, which must be empty, and returns the number of keys.
    /// The number of shards may differ from that of the original. Restore before you open any
    /// collection or time series, because that writes keys.
    ///
    /// The file is verified before anything is written. If the restore is interrupted, the database
    /// refuses reads and writes until it is run again with the same file.
    pub async fn restore(&self, path: impl AsRef<Path>) -> Result<u64> {
        let path = path.as_ref();
        let verified = with_file(path, |path| {
            if path.is_dir() {
                let hint = "is a directory; restore a continuous backup with `aspen restore`";
                return Err(io::Error::new(io::ErrorKind::IsADirectory, hint));
            }
            let (first, second) = (File::open(path)?, File::open(path)?);
            Ok(open_verified(first, second))
        });
        let in_file =
            |error: Error| Error::new(error.kind(), format!("{}: {error}", path.display()));
        let reader = verified.await?.map_err(in_file)?;
        let client = self.if_open()?.client();
        let mut store = StoreShards::new(client.sharded().await?);
        if reader.header().has_etcd() {
            store = store.with_etcd(Some(client.create_etcd_keyspace().await.map_err(refused)?));
        }
        match restore(&store, reader, &RestoreOptions::default(), &Arc::default()).await {
            Ok(summary) => Ok(summary.keys),
            Err(error) if error.to_string().contains("is not empty") => Err(Error::invalid(
                format!("{error}; restore into a new database, before opening any collection"),
            )),
            Err(error) if matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Denied) => {
                Err(error.into())
            }
            Err(error) => Err(Error::from(error).applied_if(true)),
        }
    }
}

fn refused(error: aspen_core::request::RequestError) -> Error {
    Error::new(error.kind(), error.to_string())
}

/// Reads one handle of a file to its end, and opens the other.
fn open_verified(first: File, second: File) -> Result<BackupReader<File>> {
    BackupReader::open(first)?.verify()?;
    Ok(BackupReader::open(second)?)
}
