//! The command `aspen backup inspect`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aspen_backup::{ETCD_SHARD, FileBlock};
use aspen_client::txn::Database;
use aspen_core::{ShardId, runtime};
use aspen_layers::document::{Collections, DocumentError};
use serde_json::json;

use super::failed;
use super::follow::etcd_directory;
use super::shown::{utc, utc_ms};
use crate::commands::restore::source::{Directories, open, read_all};
use crate::exit::CliError;
use crate::output::Output;

/// What a backup holds of a shard.
#[derive(Clone, Copy, Debug, Default)]
struct ShardContents {
    keys: u64,
    bytes: u64,
}

pub(super) async fn run(file: &Path, output: &mut Output) -> Result<(), CliError> {
    if file.is_dir() {
        return directory(file, output).await;
    }
    let source = open(file)?;
    let header = source.reader.header().clone();
    let mut shards: BTreeMap<ShardId, ShardContents> =
        header.revisions.keys().map(|shard| (*shard, ShardContents::default())).collect();
    let (mut leases, mut directories) = (0, Directories::default());
    let len_bytes = read_all(source, |block| match block {
        FileBlock::Leases(found) => leases += found.len(),
        FileBlock::Keys { shard, entries } => {
            let contents = shards.entry(*shard).or_default();
            contents.keys += entries.len() as u64;
            contents.bytes += entries.iter().map(|entry| entry.len_bytes() as u64).sum::<u64>();
            directories.add(block);
        }
    })
    .await
    .map_err(|error| error.at(file.display().to_string()))?;
    let collections = collections(directories).await?;
    let revision = |shard: &ShardId| header.revisions.get(shard).map_or(0, |it| it.get());
    let total: u64 = shards.values().map(|it| it.keys).sum();
    if output.is_json() {
        let etcd = shards.remove(&ETCD_SHARD).map(
            |it| json!({"revision": revision(&ETCD_SHARD), "keys": it.keys, "bytes": it.bytes}),
        );
        let shards = shards.iter().map(|(shard, it)| {
            json!({"shard": shard.get(), "revision": revision(shard), "keys": it.keys,
                   "bytes": it.bytes})
        });
        return output.json(&json!({
            "taken_ms": header.taken_ms, "stale": header.is_stale, "keys": total,
            "leases": leases, "file_bytes": len_bytes, "shards": shards.collect::<Vec<_>>(),
            "collections": collections, "etcd": etcd,
        }));
    }
    let how = if header.is_stale { ", from individual nodes without a majority" } else { "" };
    output.line(format!("taken at {}{how}; the file is intact", utc(header.taken_ms)))?;
    let rows = shards.iter().map(|(shard, contents)| {
        let ShardContents { keys, bytes } = contents;
        let name = if *shard == ETCD_SHARD { "etcd".to_owned() } else { shard.to_string() };
        vec![name, revision(shard).to_string(), keys.to_string(), bytes.to_string()]
    });
    output.table(&["shard", "revision", "keys", "bytes"], rows)?;
    output.line(format!("{total} keys and {leases} leases in {len_bytes} bytes"))?;
    match collections.is_empty() {
        true => Ok(()),
        false => output.line(format!("collections: {}", collections.join(", "))),
    }
}

/// Verifies a continuous backup and lists the times that it can restore. Fails if it is damaged.
async fn directory(path: &Path, output: &mut Output) -> Result<(), CliError> {
    let inspect = async |path: PathBuf| {
        let inspected = runtime::spawn_blocking(move || aspen_backup::inspect(&path)).await;
        inspected.map_err(CliError::io("cannot read the backup"))?.map_err(failed)
    };
    let (mut found, mut etcd_spans) = (inspect(path.to_owned()).await?, None);
    if let Some(etcd) = etcd_directory(path) {
        let etcd = inspect(etcd).await?;
        found.problems.extend(etcd.problems.iter().map(|it| format!("etcd keyspace: {it}")));
        etcd_spans = Some(etcd.spans_ms);
    }
    if output.is_json() {
        let shown = |spans: &[RangeInclusive<u64>]| -> Vec<_> {
            spans.iter().map(|it| json!({"from_ms": it.start(), "to_ms": it.end()})).collect()
        };
        let (spans, etcd) = (shown(&found.spans_ms), etcd_spans.as_deref().map(shown));
        output.json(&json!({"spans": spans, "etcd_spans": etcd, "problems": found.problems}))?;
    } else {
        let row = |span: &RangeInclusive<u64>| vec![utc_ms(*span.start()), utc_ms(*span.end())];
        output.table(&["restorable from", "to"], found.spans_ms.iter().map(row))?;
        if let Some(spans) = etcd_spans {
            output.table(&["etcd keyspace from", "to"], spans.iter().map(row))?;
        }
        found.problems.iter().try_for_each(|problem| output.line(problem))?;
    }
    match (found.problems.is_empty(), output.is_json()) {
        (true, true) => Ok(()),
        (true, false) => output.line("all files are intact"),
        (false, _) => {
            output.finish()?;
            Err(CliError::Invalid(format!("the backup in {} is damaged", path.display())))
        }
    }
}

/// The paths of the document collections.
async fn collections(directories: Directories) -> Result<Vec<String>, CliError> {
    let database = Database::new(Arc::new(directories.into_store().await?));
    let list = async |tx| Collections::default().list(&tx, [""; 0]).await;
    let found: Result<_, DocumentError> = database.run(list).await;
    Ok(found?.into_iter().map(|path| path.join("/")).collect())
}
