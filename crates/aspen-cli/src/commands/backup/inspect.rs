//! The command `aspen backup inspect`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use aspen_backup::{Candidate, ETCD_SHARD, FileBlock, Location, Manifest, inspect_location};
use aspen_client::txn::Database;
use aspen_core::ShardId;
use aspen_layers::document::{Collections, DocumentError};
use serde_json::json;

use super::blocking;
use super::shown::{utc, utc_ms};
use super::source::{Directories, open, read_all};
use crate::exit::CliError;
use crate::output::Output;
use crate::text;

const OMITTED: &str = "omitted (named tickets, and etcd's users and roles)";

/// What a backup holds of a shard.
#[derive(Clone, Copy, Debug, Default)]
struct ShardContents {
    keys: u64,
    bytes: u64,
}

pub(super) async fn run(file: &Location, output: &mut Output) -> Result<(), CliError> {
    if blocking(file, Location::is_directory).await? {
        return directory(file, output).await;
    }
    let source = open(file).await?;
    let manifest = source.manifest().cloned();
    let header = source.header().clone();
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
    let mut namespaces = collections(&directories).await?;
    let collections = namespaces.remove("").unwrap_or_default();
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
            "collections": collections, "etcd": etcd, "namespaced_collections": namespaces,
            "credentials": manifest.as_ref().and_then(Manifest::credentials).is_some(),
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
    output.line(format!("credentials: {}", credentials(manifest.as_ref())))?;
    if !collections.is_empty() {
        output.line(format!("collections: {}", collections.join(", ")))?;
    }
    namespaces.iter().try_for_each(|(namespace, names)| {
        output.line(format!("collections in namespace {namespace}: {}", names.join(", ")))
    })
}

fn credentials(manifest: Option<&Manifest>) -> String {
    let Some(saved) = manifest.and_then(Manifest::credentials) else { return OMITTED.to_owned() };
    let state = if saved.protects_etcd() { "on" } else { "off" };
    format!("{} named tickets; etcd's authentication is {state}", saved.tickets.len())
}

/// Verifies a continuous backup and lists the times that it can restore. Fails if it is damaged.
async fn directory(path: &Location, output: &mut Output) -> Result<(), CliError> {
    let found = blocking(path, inspect_location).await?;
    let etcd_spans = Some(found.etcd_spans_ms).filter(|spans| !spans.is_empty());
    if output.is_json() {
        let shown = |spans: &[RangeInclusive<u64>]| -> Vec<_> {
            spans.iter().map(|it| json!({"from_ms": it.start(), "to_ms": it.end()})).collect()
        };
        let (spans, etcd) = (shown(&found.spans_ms), etcd_spans.as_deref().map(shown));
        let branch = |candidate: &Candidate| {
            let Candidate { name, first_ms, last_ms, .. } = candidate;
            json!({"name": name, "from_ms": first_ms, "to_ms": last_ms})
        };
        output.json(&json!({
            "spans": spans, "etcd_spans": etcd, "problems": found.problems,
            "credentials": found.has_credentials, "archived": found.has_archived,
            "branches": found.candidates.iter().map(branch).collect::<Vec<_>>(),
        }))?;
    } else {
        let row = |span: &RangeInclusive<u64>| vec![utc_ms(*span.start()), utc_ms(*span.end())];
        output.table(&["restorable from", "to"], found.spans_ms.iter().map(row))?;
        if let Some(spans) = etcd_spans {
            output.table(&["etcd keyspace from", "to"], spans.iter().map(row))?;
        }
        if !found.candidates.is_empty() {
            let row = |Candidate { name, first_ms, last_ms, .. }: &Candidate| {
                vec![name.clone(), utc_ms(*first_ms), utc_ms(*last_ms)]
            };
            output.table(&["branch", "from", "to"], found.candidates.iter().map(row))?;
        }
        if found.has_archived {
            output.line("earlier objects are archived, and were not checked")?;
        }
        let credentials = if found.has_credentials { "included" } else { OMITTED };
        output.line(format!("credentials: {credentials}"))?;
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

/// Returns the paths of the document collections by namespace.
async fn collections(directories: &Directories) -> Result<BTreeMap<String, Vec<String>>, CliError> {
    let mut all = BTreeMap::new();
    for namespace in directories.namespaces() {
        let database = Database::new(Arc::new(directories.store(&namespace).await?));
        let list = async |tx| Collections::in_namespace(&namespace).list(&tx, [""; 0]).await;
        let found: Result<_, DocumentError> = database.run(list).await;
        let names: Vec<String> = found?.into_iter().map(|path| path.join("/")).collect();
        if !names.is_empty() {
            all.insert(text::escape(&namespace.join("")), names);
        }
    }
    Ok(all)
}
