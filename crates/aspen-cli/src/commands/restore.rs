//! The command `aspen restore`.

mod past;
pub(super) mod source;

use std::sync::Arc;

use aspen_backup::{
    BackupError, FileBlock, Location, Progress, RestoreOptions, RestoreSummary, StoreShards,
    give_up_restore, restore,
};
use aspen_client::Client;
use aspen_client::txn::{Database, RangeQuery, Transaction};
use aspen_core::request::credentials::Credentials;
use aspen_core::{KeyRange, KeyValueStore, MemoryStore, Revision, ScanRequest};
use aspen_import::path_segments;
use aspen_layers::Namespace;
use aspen_layers::directory::{Directory, DirectoryError, DirectoryLayer};
use aspen_layers::document::{Collections, DocumentError};
use serde_json::json;

use self::source::{Directories, open, read_all};
use super::backup::shown::{bar, watched};
use super::backup::{blocking, failed, locate};
use crate::args::backup::RestoreArgs;
use crate::exit::CliError;
use crate::output::Output;

pub(super) async fn run(
    client: Arc<Client>,
    namespace: &Namespace,
    args: RestoreArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let store = StoreShards::of_cluster(&*client).await.map_err(failed)?;
    let Some(from) = &args.from else {
        give_up_restore(&store).await.map_err(failed)?;
        return output.line("the cluster accepts writes again");
    };
    let mut options =
        RestoreOptions { above: args.above.map(Revision::new), ..RestoreOptions::default() };
    if let Some(prefix) = &args.prefix {
        options.range = KeyRange::prefix(args.key.bytes(prefix)?);
    }
    let store = if args.etcd { store.restoring_only_etcd() } else { store };
    let from = &locate(from)?;
    if blocking(from, Location::is_directory).await? {
        let (restored, moment) = past::restore_at(store, from, &args, &options).await?;
        return summary(&restored, Some(moment), output);
    }
    if args.at.is_some() {
        let detail = "--at needs the directory of `aspen backup --follow`";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    let directories = verify(from, args.collection.is_some()).await?;
    if let Some(name) = &args.collection {
        let layer = DirectoryLayer::in_namespace(namespace);
        let directory = directory(directories.store(namespace).await?, namespace, name).await?;
        options.range = KeyRange::prefix(directory.subspace().prefix().clone());
        // A collection always has keys, but a plain directory may only be the parent of some.
        if directory.layer().is_empty() && !has_keys(from, &options.range).await? {
            return Err(no_collection(name));
        }
        adopt(&Database::new(client.clone()), &layer, &directory).await?;
    }
    let restored = from_file(&store, from, &options).await?;
    summary(&restored, None, output)
}

/// Reads a file before anything is written, to the end. Standard input can be read only once: what
/// it holds is verified before the cluster is opened.
async fn verify(from: &Location, needs_directories: bool) -> Result<Directories, CliError> {
    let mut directories = Directories::default();
    if from.path().as_os_str() != "-" {
        read_all(open(from).await?, |block| directories.add(block))
            .await
            .map_err(|error| error.at(from.display().to_string()))?;
    } else if needs_directories {
        let detail = "--collection needs a file, because it reads the backup twice";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    Ok(directories)
}

async fn has_keys(from: &Location, range: &KeyRange) -> Result<bool, CliError> {
    let mut is_found = false;
    let look = |block: &FileBlock| {
        if let FileBlock::Keys { entries, .. } = block
            && !block.has_etcd_keys()
        {
            is_found |= entries.iter().any(|entry| range.contains(entry.key().as_bytes()));
        }
    };
    read_all(open(from).await?, look).await?;
    Ok(is_found)
}

async fn from_file(
    store: &StoreShards,
    from: &Location,
    options: &RestoreOptions,
) -> Result<RestoreSummary, CliError> {
    let (backup, progress) = (open(from).await?, Arc::<Progress>::default());
    if backup.reader.header().is_stale {
        eprintln!(
            "aspen: warning: this backup was taken with --stale: the last writes may be missing, \
             and cross-shard transactions may be incomplete"
        );
    }
    let manifest = backup.reader.manifest();
    describe_parts(manifest.is_some(), manifest.and_then(|found| found.credentials()), options);
    let work = restore(store, backup.reader, options, &progress);
    outcome(watched(&bar(backup.total_bytes), &progress, work).await, options)
}

pub(super) async fn has_etcd_keys(client: &Client) -> Result<bool, CliError> {
    let Some(keyspace) = client.etcd_keyspace().await? else { return Ok(false) };
    let first = ScanRequest { limit: 1, ..ScanRequest::new(KeyRange::all()) };
    Ok(!keyspace.scan(first).await?.entries.is_empty())
}

fn describe_parts(has_manifest: bool, credentials: Option<&Credentials>, options: &RestoreOptions) {
    let remark = match credentials {
        _ if options.range != KeyRange::all() => return,
        Some(saved) if saved.tickets.is_empty() => return,
        Some(_) => "after a full restore, `aspen ticket reissue --all` prints the named tickets",
        None if has_manifest => "this backup omits credentials; the cluster keeps its own",
        None => {
            "this backup has an older format: it has no credentials, and cannot show whether it is \
             only one part of a continuous backup with an etcd keyspace"
        }
    };
    eprintln!("aspen: {remark}");
}

fn outcome(
    restored: Result<RestoreSummary, BackupError>,
    options: &RestoreOptions,
) -> Result<RestoreSummary, CliError> {
    let summary = restored.map_err(restore_failed)?;
    if summary.keys == 0 && !summary.is_continued && options.range != KeyRange::all() {
        let detail = "no key in the backup has this prefix, so nothing was restored";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    Ok(summary)
}

fn no_collection(name: &str) -> CliError {
    CliError::Invalid(format!("the backup does not contain collection {name}"))
}

fn restore_failed(error: BackupError) -> CliError {
    if error.is_target_not_empty() {
        eprintln!(
            "aspen: the store is not empty, so nothing was restored. If you meant to resume a \
             restore, it has already finished, unless it was given up or `aspen cluster status` \
             lists it as unfinished"
        );
    }
    failed(error)
}

/// The directory of a collection as the backup has it.
async fn directory(
    directories: MemoryStore,
    namespace: &Namespace,
    name: &str,
) -> Result<Directory, CliError> {
    let database = Database::new(Arc::new(directories));
    let path = Collections::in_namespace(namespace).resolve(&database, path_segments(name)).await?;
    let layer = DirectoryLayer::in_namespace(namespace);
    let open = async |tx: Transaction| layer.open(&tx, &path, b"").await;
    database.run(open).await.map_err(|error| match error {
        DirectoryError::Missing { .. } => no_collection(name),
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
    let existing = Collections::new(directories.clone()).resolve(database, path).await?;
    if existing != path {
        return Err(DocumentError::from(DirectoryError::Exists { path: existing }).into());
    }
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
    use super::*;

    #[tokio::test]
    async fn a_collection_is_restored_after_one_that_is_nested_in_it() {
        // Prefixes are drawn from 64, so some rounds give the plain parent the one that is needed.
        for _ in 0..300 {
            restore_nested_first().await;
        }
    }

    #[tokio::test]
    async fn a_collection_is_found_if_its_name_has_a_slash() {
        let store = MemoryStore::new();
        let database = Database::new(Arc::new(store.clone()));
        Collections::default().create(&database, ["a/b"], Default::default()).await.unwrap();
        let found = directory(store, &Namespace::default(), "a/b").await.unwrap();
        assert_eq!(found.path(), ["a/b"]);

        let to = Database::new(Arc::new(MemoryStore::new()));
        Collections::default().create(&to, ["a", "b"], Default::default()).await.unwrap();
        let refused = adopt(&to, &DirectoryLayer::new(), &found).await.unwrap_err();
        assert!(refused.to_string().contains("exists"), "{refused}");
    }

    async fn restore_nested_first() {
        let [from, to] = [(); 2].map(|()| Database::new(Arc::new(MemoryStore::new())));
        let open = async |database: &Database, name: &str| {
            let open = async |tx| DirectoryLayer::new().open(&tx, path_segments(name), b"").await;
            database.run(open).await.unwrap()
        };
        for name in ["shop", "shop/sub"] {
            Collections::default()
                .create(&from, path_segments(name), Default::default())
                .await
                .unwrap();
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
