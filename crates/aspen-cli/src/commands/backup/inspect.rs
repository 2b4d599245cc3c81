//! The command `aspen backup inspect`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use aspen_backup::FileBlock;
use aspen_client::txn::Database;
use aspen_core::{ShardId, runtime};
use aspen_layers::document::{Collections, DocumentError};
use serde_json::json;

use super::failed;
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
            directories.add(entries);
        }
    })
    .await
    .map_err(|error| error.at(file.display().to_string()))?;
    let collections = collections(directories).await?;
    let revision = |shard: &ShardId| header.revisions.get(shard).map_or(0, |it| it.get());
    let total: u64 = shards.values().map(|it| it.keys).sum();
    if output.is_json() {
        let shards = shards.iter().map(|(shard, it)| {
            json!({"shard": shard.get(), "revision": revision(shard), "keys": it.keys,
                   "bytes": it.bytes})
        });
        return output.json(&json!({
            "taken_ms": header.taken_ms, "stale": header.is_stale, "keys": total,
            "leases": leases, "file_bytes": len_bytes, "shards": shards.collect::<Vec<_>>(),
            "collections": collections,
        }));
    }
    let how = if header.is_stale { ", from single nodes without a majority" } else { "" };
    output.line(format!("taken at {}{how}; the file is whole", utc(header.taken_ms)))?;
    let rows = shards.iter().map(|(shard, contents)| {
        let ShardContents { keys, bytes } = contents;
        vec![shard.to_string(), revision(shard).to_string(), keys.to_string(), bytes.to_string()]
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
    let owned = path.to_owned();
    let inspected = runtime::spawn_blocking(move || aspen_backup::inspect(&owned)).await;
    let found = inspected.map_err(CliError::io("cannot read the backup"))?.map_err(failed)?;
    let spans = found.spans_ms.iter();
    if output.is_json() {
        let spans: Vec<_> =
            spans.map(|it| json!({"from_ms": it.start(), "to_ms": it.end()})).collect();
        output.json(&json!({"spans": spans, "problems": found.problems}))?;
    } else {
        let rows = spans.map(|span| vec![utc_ms(*span.start()), utc_ms(*span.end())]);
        output.table(&["restorable from", "to"], rows)?;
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
