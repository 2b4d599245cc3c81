//! The command `aspen import --format etcd-snapshot`: a restore whose source is etcd's data.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use aspen_backup::{
    BackupError, BackupHeader, FileBlock, Progress, RestoreOptions, RestoreSummary, StoreShards,
    restore_blocks,
};
use aspen_client::Client;
use aspen_core::{Revision, ShardId, runtime};
use aspen_etcd::import::{RemoteError, RemoteEtcd, Snapshot, SnapshotError};
use futures_util::TryStreamExt;
use serde_json::json;

use super::backup::failed;
use super::backup::shown::{counter, watched};
use crate::args::GlobalArgs;
use crate::args::data::{BATCH_DEFAULT, IN_FLIGHT_DEFAULT, ImportArgs};
use crate::args::import_format::ImportFormat;
use crate::exit::CliError;
use crate::output::Output;

const PEM_BYTES_MAX: usize = 1024 * 1024;
const TEMPORARY: &str = "cannot write the snapshot to a temporary file (see TMPDIR)";

fn url(args: &ImportArgs) -> Option<&str> {
    let is_url = |text: &&str| text.starts_with("http://") || text.starts_with("https://");
    args.file.to_str().filter(is_url).filter(|_| args.format == ImportFormat::EtcdSnapshot)
}

/// Refuses flags that the format would ignore.
pub(super) fn check_flags(args: &ImportArgs) -> Result<(), CliError> {
    if args.etcd_cacert.is_some() != url(args).is_some_and(|url| url.starts_with("https")) {
        let detail = "--etcd-cacert and the https URL of an etcd require each other";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    let for_records = [
        ("--prefix", args.prefix.is_some()),
        ("--separator", args.separator.is_some()),
        ("--trim", args.trim),
        ("--collection", args.collection.is_some()),
        ("--header", args.header),
        ("--key-column", args.key_column.is_some()),
        ("--value-column", !args.value_column.is_empty()),
        ("--resume", args.resume.is_some()),
        ("--batch", args.batch != BATCH_DEFAULT),
        ("--in-flight", args.in_flight != IN_FLIGHT_DEFAULT),
        ("--skip-bad", args.skip_bad > 0),
        ("--hex-keys", args.key.hex_keys),
    ];
    match for_records.iter().find(|(_, is_set)| *is_set) {
        Some((flag, _)) if args.format == ImportFormat::EtcdSnapshot => {
            Err(CliError::Invalid(format!("{flag} does not apply to --format etcd-snapshot")))
        }
        _ => Ok(()),
    }
}

pub(super) async fn run(
    global: &GlobalArgs,
    args: ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let source = connect(&args).await?;
    let file = match &source {
        Some(source) => download(source).await?,
        None => open(&args.file).await?,
    };
    let opened = runtime::spawn_blocking(move || Snapshot::open(file)).await;
    let snapshot = opened.map_err(SnapshotError::Io).flatten().map_err(|error| match error {
        SnapshotError::Io(error) => CliError::io("cannot read the snapshot")(error),
        other => CliError::Invalid(format!("{}: {other}", args.file.display())),
    })?;
    let (keys, leases, revision) = (snapshot.keys(), snapshot.leases().len(), snapshot.revision());
    let contents = format!("{keys} keys and {leases} leases as of revision {revision}");
    let mut shown = json!({"keys": keys, "leases": leases, "source_revision": revision.get()});
    let mut line = format!("{contents} can be imported");
    if !args.dry_run {
        require_unchanged(source.as_ref(), revision, "nothing was imported").await?;
        let import = async |client: Arc<Client>| {
            let first = load(&client, snapshot).await?.revision;
            shown["revision"] = first.get().into();
            line = format!("imported {contents}; new revisions are above {first}");
            Ok(())
        };
        super::with_bulk_client(global, import).await?;
        let outcome = "the import lacks these changes, so delete the imported keys";
        require_unchanged(source.as_ref(), revision, outcome).await?;
    }
    if output.is_json() { output.json(&shown) } else { output.line(line) }
}

async fn connect(args: &ImportArgs) -> Result<Option<RemoteEtcd>, CliError> {
    let Some(url) = url(args) else { return Ok(None) };
    let [ca, cert, key] = [&args.etcd_cacert, &args.etcd_cert, &args.etcd_key].map(|path| {
        path.as_deref().map(|path| crate::reader::text_from(path, PEM_BYTES_MAX)).transpose()
    });
    RemoteEtcd::connect(url, ca?, cert?.zip(key?)).await.map(Some).map_err(remote_failed)
}

fn remote_failed(error: RemoteError) -> CliError {
    CliError::Failed(format!("cannot read from etcd: {error}"))
}

async fn download(source: &RemoteEtcd) -> Result<File, CliError> {
    // Makes the member catch up with its cluster.
    source.revision().await.map_err(remote_failed)?;
    let mut chunks = source.snapshot().await.map_err(remote_failed)?;
    let mut file = runtime::spawn_blocking(tempfile::tempfile).await.flatten();
    while let Some(chunk) = chunks.try_next().await.map_err(remote_failed)? {
        let mut open = file.map_err(CliError::io(TEMPORARY))?;
        let write = move || open.write_all(&chunk).map(|()| open);
        file = runtime::spawn_blocking(write).await.flatten();
    }
    file.map_err(CliError::io(TEMPORARY))
}

/// A snapshot is read in no particular order, so standard input is copied first.
async fn open(path: &Path) -> Result<File, CliError> {
    let (failed, path) = (CliError::io(format!("cannot read {}", path.display())), path.to_owned());
    let open = move || {
        if path.as_os_str() != "-" {
            return File::open(path);
        }
        let mut copy = tempfile::tempfile()?;
        io::copy(&mut io::stdin(), &mut copy).map(|_| copy)
    };
    runtime::spawn_blocking(open).await.flatten().map_err(failed)
}

/// Writes after the snapshot would be lost in the move.
async fn require_unchanged(
    source: Option<&RemoteEtcd>,
    copied: Revision,
    outcome: &str,
) -> Result<(), CliError> {
    let Some(source) = source else { return Ok(()) };
    match source.revision().await.map_err(remote_failed)? {
        current if current == copied => Ok(()),
        current => Err(CliError::Failed(format!(
            "etcd has moved from revision {copied} to {current}; {outcome}. Stop its writers and \
             run this again, or import a file from `etcdctl snapshot save`"
        ))),
    }
}

async fn load(client: &Client, mut snapshot: Snapshot<File>) -> Result<RestoreSummary, CliError> {
    let store = StoreShards::single(client.create_etcd_keyspace().await?);
    // The same file has the same id, so an interrupted import can be run again.
    let (shard, digest) = (ShardId::new(0), snapshot.digest());
    let (id, revisions) = (std::array::from_fn(|at| digest[at]), [(shard, snapshot.revision())]);
    let header = BackupHeader { id, taken_ms: 0, is_stale: false, revisions: revisions.into() };
    let leases = FileBlock::Leases(snapshot.leases());
    let keys = std::iter::from_fn(move || snapshot.next_entries().transpose()).map(move |read| {
        let entries = read.map_err(|error| BackupError::Damaged(error.to_string()))?;
        Ok(FileBlock::Keys { shard, entries })
    });
    let blocks = Box::new([Ok(leases)].into_iter().chain(keys));
    let (options, progress) = (RestoreOptions::default(), Arc::<Progress>::default());
    let work = restore_blocks(&store, &header, blocks, &options, &progress);
    watched(&counter(), &progress, work).await.map_err(failed)
}
