//! The command `aspen restore`.

mod past;
pub(super) mod source;

use std::path::Path;
use std::sync::Arc;

use aspen_backup::{
    BackupError, ETCD_SHARD, FileBlock, Progress, RestoreOptions, RestoreSummary, StoreShards,
    give_up_restore, restore, restore_blocks,
};
use aspen_client::txn::{Database, RangeQuery, Transaction};
use aspen_client::{Client, ShardClient};
use aspen_core::{KeyRange, KeyValueStore, Revision, ScanRequest, ShardId};
use aspen_layers::Namespace;
use aspen_layers::directory::{Directory, DirectoryError, DirectoryLayer};
use aspen_layers::document::DocumentError;
use serde_json::json;

use self::source::{Directories, open, read_all};
use super::backup::failed;
use super::backup::shown::{bar, counter, watched};
use super::doc::names;
use crate::args::backup::RestoreArgs;
use crate::exit::CliError;
use crate::output::Output;

pub(super) async fn run(
    client: Arc<Client>,
    namespace: &Namespace,
    args: RestoreArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let store = StoreShards::new(client.sharded().await?);
    let Some(from) = &args.from else {
        give_up_restore(&store.with_etcd(client.etcd_keyspace().await?)).await.map_err(failed)?;
        return output.line("the cluster accepts writes again");
    };
    let mut options =
        RestoreOptions { above: args.above.map(Revision::new), ..RestoreOptions::default() };
    if let Some(prefix) = &args.prefix {
        options.range = KeyRange::prefix(args.key.bytes(prefix)?);
    }
    if from.is_dir() {
        let (restored, moment) = past::restore_at(&client, &store, from, &args, &options).await?;
        return summary(&restored, Some(moment), output);
    }
    if args.at.is_some() {
        let detail = "--at needs the directory of `aspen backup --follow`";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    let directories = verify(from, namespace, args.collection.is_some()).await?;
    if let Some(name) = &args.collection {
        let layer = DirectoryLayer::in_namespace(namespace);
        let directory = directory(directories, &layer, name).await?;
        adopt(&Database::new(client.clone()), &layer, &directory).await?;
        options.range = KeyRange::prefix(directory.subspace().prefix().clone());
    }
    let restored = from_path(&client, (!args.etcd).then_some(store), from, &options).await?;
    summary(&restored, None, output)
}

/// Reads a file before anything is written, to the end. Standard input can be read only once: what
/// it holds is verified before the cluster is opened.
async fn verify(
    from: &Path,
    namespace: &Namespace,
    needs_directories: bool,
) -> Result<Directories, CliError> {
    let mut directories = Directories::of(namespace);
    if from.as_os_str() != "-" {
        read_all(open(from)?, |block| directories.add(block))
            .await
            .map_err(|error| error.at(from.display().to_string()))?;
    } else if needs_directories {
        let detail = "--collection needs a file, because it reads the backup twice";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    Ok(directories)
}

/// Without `shards`, only the etcd keyspace is restored.
async fn from_path(
    client: &Client,
    shards: Option<StoreShards>,
    from: &Path,
    options: &RestoreOptions,
) -> Result<RestoreSummary, CliError> {
    let (backup, progress) = (open(from)?, Arc::<Progress>::default());
    if backup.reader.header().is_stale {
        eprintln!(
            "aspen: warning: this backup was taken with --stale: the last writes may be missing, \
             and cross-shard transactions may be incomplete"
        );
    }
    let (mut reader, bar) = (backup.reader, bar(backup.total_bytes));
    let mut header = reader.header().clone();
    let keyspace = match header.has_etcd() && (shards.is_none() || options.range == KeyRange::all())
    {
        true => Some(etcd_target(client).await?),
        false => None,
    };
    if let Some(shards) = shards {
        let store = shards.with_etcd(keyspace);
        watched(&bar, &progress, restore(&store, reader, options, &progress))
            .await
            .map_err(restore_failed)
    } else {
        let (store, shard) = (StoreShards::single(keyspace.ok_or_else(no_etcd)?), ShardId::new(0));
        header.revisions = [(shard, header.revisions[&ETCD_SHARD])].into();
        let blocks = std::iter::from_fn(move || reader.next_block().transpose())
            .skip_while(|block| block.as_ref().is_ok_and(|block| !block.has_etcd_keys()))
            .map(move |block| match block {
                Ok(FileBlock::Keys { entries, .. }) => Ok(FileBlock::Keys { shard, entries }),
                other => other,
            });
        let work = restore_blocks(&store, &header, Box::new(blocks), options, &progress);
        let restored = watched(&counter(), &progress, work).await.map_err(restore_failed);
        restored.map_err(|error| error.at("the etcd keyspace".to_owned()))
    }
}

pub(super) async fn has_etcd_keys(client: &Client) -> Result<bool, CliError> {
    let Some(keyspace) = client.etcd_keyspace().await? else { return Ok(false) };
    let first = ScanRequest { limit: 1, ..ScanRequest::new(KeyRange::all()) };
    Ok(!keyspace.scan(first).await?.entries.is_empty())
}

async fn etcd_target(client: &Client) -> Result<ShardClient, CliError> {
    eprintln!("aspen: backups have no etcd users or roles; only those of this cluster apply");
    Ok(client.create_etcd_keyspace().await?)
}

fn no_etcd() -> CliError {
    CliError::Invalid("the backup has no etcd keyspace".to_owned())
}

fn restore_failed(error: BackupError) -> CliError {
    if error.to_string().contains("is not empty") {
        eprintln!(
            "aspen: the store is not empty. If you meant to resume a restore, it has already \
             finished, unless it was given up or `aspen cluster status` lists it as unfinished"
        );
    }
    failed(error)
}

/// The directory of a collection as the backup has it.
async fn directory(
    directories: Directories,
    layer: &DirectoryLayer,
    name: &str,
) -> Result<Directory, CliError> {
    let database = Database::new(Arc::new(directories.into_store().await?));
    let open = async |tx: Transaction| layer.open(&tx, names(name), b"").await;
    database.run(open).await.map_err(|error| match error {
        DirectoryError::Missing { .. } => {
            CliError::Invalid(format!("the backup does not contain collection {name}"))
        }
        error => DocumentError::from(error).into(),
    })
}

/// Creates the directory in the cluster, with the prefix that it had; a repeated restore finds it.
async fn adopt(
    database: &Database,
    directories: &DirectoryLayer,
    directory: &Directory,
) -> Result<(), CliError> {
    let (path, layer) = (directory.path(), directory.layer());
    let adopt = async |tx: Transaction| {
        let prefix = directory.subspace().prefix();
        match directories.open(&tx, path, layer).await {
            Ok(found) if found.subspace().prefix() == prefix => Ok(()),
            Ok(_) => Err(DirectoryError::Exists { path: path.to_vec() }),
            Err(DirectoryError::Missing { .. }) => {
                directories.adopt(&tx, path, layer, prefix.clone()).await.map(drop)
            }
            Err(DirectoryError::OtherLayer { found, .. }) if found.is_empty() => {
                replace_parent(&tx, directories, directory).await
            }
            Err(error) => Err(error),
        }
    };
    Ok(database.run(adopt).await.map_err(DocumentError::from)?)
}

/// Replaces the plain directory that was created as the parent of a nested collection, and keeps
/// its subdirectories.
async fn replace_parent(
    tx: &Transaction,
    directories: &DirectoryLayer,
    directory: &Directory,
) -> Result<(), DirectoryError> {
    let path = directory.path();
    let plain = directories.open(tx, path, b"").await?;
    let keys = RangeQuery::new(KeyRange::prefix(plain.subspace().prefix().clone())).limit(1);
    if !tx.get_range(keys).await?.entries.is_empty() {
        return Err(DirectoryError::Exists { path: path.to_vec() });
    }
    // The plain directory may have the very prefix that is needed, so it goes first. The names
    // that hold its children meanwhile exist only within this transaction.
    let aside = |child: &str| [format!("restoring {}/{child}", path.join("/"))];
    let children = directories.list(tx, path).await?;
    for child in &children {
        directories.move_to(tx, path.iter().chain([child]), aside(child)).await?;
    }
    directories.remove(tx, path).await?;
    directories.adopt(tx, path, directory.layer(), directory.subspace().prefix().clone()).await?;
    for child in &children {
        directories.move_to(tx, aside(child), path.iter().chain([child])).await?;
    }
    Ok(())
}

fn summary(
    restored: &RestoreSummary,
    moment: Option<past::RestoredMoment>,
    output: &mut Output,
) -> Result<(), CliError> {
    let RestoreSummary { keys, revision, is_continued } = restored;
    if output.is_json() {
        let mut shown = json!({
            "keys": keys, "revision": revision.get(), "continued": is_continued,
        });
        if let Some(past::RestoredMoment { time_ms, position, requested_ms }) = moment {
            shown["time_ms"] = json!(time_ms);
            shown["position"] = json!(position);
            shown["requested_ms"] = json!(requested_ms);
        }
        return output.json(&shown);
    }
    let continued = match is_continued {
        true => " (finished a restore that had been interrupted)",
        false => "",
    };
    output.line(format!("restored {keys} keys; new revisions are above {revision}{continued}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::MemoryStore;
    use aspen_layers::document::Collections;

    use super::*;

    #[tokio::test]
    async fn a_collection_is_restored_after_one_that_is_nested_in_it() {
        // Prefixes are drawn from 64, so some rounds give the plain parent the one that is needed.
        for _ in 0..300 {
            restore_nested_first().await;
        }
    }

    async fn restore_nested_first() {
        let [from, to] = [(); 2].map(|()| Database::new(Arc::new(MemoryStore::new())));
        let open = async |database: &Database, name: &str| {
            let open = async |tx| DirectoryLayer::new().open(&tx, names(name), b"").await;
            database.run(open).await.unwrap()
        };
        for name in ["shop", "shop/sub"] {
            Collections::default().create(&from, names(name), Default::default()).await.unwrap();
        }
        for name in ["shop/sub", "shop"] {
            adopt(&to, &DirectoryLayer::new(), &open(&from, name).await).await.unwrap();
        }
        for name in ["shop", "shop/sub"] {
            let (restored, original) = (open(&to, name).await, open(&from, name).await);
            assert_eq!(restored.subspace().prefix(), original.subspace().prefix());
            assert_eq!(restored.layer(), original.layer());
        }
    }
}
