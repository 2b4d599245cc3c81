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
use aspen_core::request::backup::GetRestoringGroups;
use aspen_core::request::etcd::SwapEtcdAuth;
use aspen_core::{GroupId, Revision, ShardId, runtime};
use aspen_etcd::import::{RemoteError, RemoteEtcd, Snapshot, SnapshotError};
use aspen_etcd::proto::{AuthStore, Message};
use aspen_import::FileFormat;
use futures_util::TryStreamExt;
use serde_json::json;

use crate::args::GlobalArgs;
use crate::args::data::{BATCH_DEFAULT, IN_FLIGHT_DEFAULT, ImportArgs};
use crate::commands::backup::failed;
use crate::commands::backup::shown::{counter, watched};
use crate::exit::CliError;
use crate::output::Output;

const PEM_BYTES_MAX: usize = 1024 * 1024;
pub(crate) const TEMPORARY: &str = "cannot write the snapshot to a temporary file (see TMPDIR)";

fn url(args: &ImportArgs) -> Option<&str> {
    let is_url = |text: &&str| text.starts_with("http://") || text.starts_with("https://");
    args.file.to_str().filter(is_url).filter(|_| args.format == FileFormat::EtcdSnapshot)
}

/// Refuses flags that the format would ignore.
pub(crate) fn check_flags(args: &ImportArgs) -> Result<(), CliError> {
    if args.etcd_cacert.is_some() != url(args).is_some_and(|url| url.starts_with("https")) {
        let detail = "--etcd-cacert and an https etcd URL must be used together";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    if args.etcd_user.is_some() && url(args).is_none() {
        return Err(CliError::Invalid("--etcd-user requires an etcd URL".to_owned()));
    }
    if args.skip_hash_check && (args.format != FileFormat::EtcdSnapshot || url(args).is_some()) {
        let detail = "--skip-hash-check requires a file with --format etcd-snapshot";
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
    let flag = for_records.iter().find(|(_, is_set)| *is_set).map(|(flag, _)| (*flag).to_owned());
    match flag.or_else(|| args.reading.options().flags().pop()) {
        Some(flag) if args.format == FileFormat::EtcdSnapshot => {
            Err(CliError::Invalid(format!("{flag} does not apply to --format etcd-snapshot")))
        }
        _ => Ok(()),
    }
}

pub(crate) async fn run(
    global: &GlobalArgs,
    args: ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let source = connect(&args).await?;
    let file = match &source {
        Some(source) => download(&source.session().await?).await?,
        None => open(&args.file).await?,
    };
    let read = if args.skip_hash_check { Snapshot::open_database } else { Snapshot::open };
    let opened = runtime::spawn_blocking(move || read(file)).await;
    let snapshot = opened.map_err(SnapshotError::Io).flatten().map_err(|error| match error {
        SnapshotError::Io(error) => CliError::io("cannot read the snapshot")(error),
        other => CliError::Invalid(format!("{}: {other}", args.file.display())),
    })?;
    let (keys, leases, revision) = (snapshot.keys(), snapshot.leases().len(), snapshot.revision());
    let (users, roles) = (snapshot.auth().users.len(), snapshot.auth().roles.len());
    let contents = format!(
        "{keys} keys, {leases} leases, {users} users and {roles} roles as of revision {revision}"
    );
    let mut shown = json!({
        "keys": keys, "leases": leases, "users": users, "roles": roles,
        "auth_enabled": snapshot.auth().enabled, "source_revision": revision.get(),
    });
    let mut line = format!("{contents} can be imported");
    if !args.dry_run {
        require_unchanged(source.as_ref(), revision, "nothing was imported").await?;
        let import = async |client: Arc<Client>| {
            let first = load(&client, snapshot).await?.revision;
            shown["revision"] = first.get().into();
            line = format!("imported {contents}; new revisions are above {first}");
            Ok(())
        };
        crate::commands::with_bulk_client(global, import).await?;
        let outcome = "the import lacks these changes, so delete the imported keys";
        require_unchanged(source.as_ref(), revision, outcome).await?;
    }
    if output.is_json() { output.json(&shown) } else { output.line(line) }
}

/// A running etcd.
struct Origin {
    etcd: RemoteEtcd,
    user: Option<(String, String)>,
}

impl Origin {
    /// Logs in anew each time, because a token would expire during a long import.
    async fn session(&self) -> Result<RemoteEtcd, CliError> {
        let Some((name, password)) = &self.user else { return Ok(self.etcd.clone()) };
        self.etcd.login(name, password).await.map_err(remote_failed)
    }
}

async fn connect(args: &ImportArgs) -> Result<Option<Origin>, CliError> {
    let Some(url) = url(args) else { return Ok(None) };
    let files = [&args.etcd_cacert, &args.etcd_cert, &args.etcd_key, &args.etcd_password_file];
    let [ca, cert, key, password] = files.map(|path| {
        path.as_deref().map(|path| aspen_import::text_from(path, PEM_BYTES_MAX)).transpose()
    });
    let password =
        password?.map(|it| String::from_utf8_lossy(&it).trim_end_matches(['\r', '\n']).to_owned());
    let etcd = RemoteEtcd::connect(url, ca?, cert?.zip(key?)).await.map_err(remote_failed)?;
    Ok(Some(Origin { etcd, user: args.etcd_user.clone().zip(password) }))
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
    source: Option<&Origin>,
    copied: Revision,
    outcome: &str,
) -> Result<(), CliError> {
    let Some(source) = source else { return Ok(()) };
    match source.session().await?.revision().await.map_err(remote_failed)? {
        current if current == copied => Ok(()),
        current => Err(CliError::Failed(format!(
            "etcd has moved from revision {copied} to {current}; {outcome}. Stop its writers and \
             run this again, or import a file from `etcdctl snapshot save`"
        ))),
    }
}

async fn load_auth(client: &Client, auth: &AuthStore) -> Result<(), CliError> {
    let is_unused = |auth: &AuthStore| auth.users.is_empty() && auth.roles.is_empty();
    let mut swap = SwapEtcdAuth { expected: Default::default(), new: auth.encode_to_vec().into() };
    while !is_unused(auth) && swap.expected != swap.new {
        if !AuthStore::decode(swap.expected.clone()).is_ok_and(|stored| is_unused(&stored)) {
            let detail = "the cluster has other etcd users or roles, so nothing was imported; \
                          disable authentication and delete them first";
            return Err(CliError::Invalid(detail.to_owned()));
        }
        swap.expected = client.request(&swap).await?;
    }
    Ok(())
}

async fn load(client: &Client, mut snapshot: Snapshot<File>) -> Result<RestoreSummary, CliError> {
    let store = StoreShards::single(client.create_etcd_keyspace().await?);
    let is_continued = client.request(&GetRestoringGroups).await?.contains(&GroupId::ETCD);
    if !is_continued && crate::commands::restore::has_etcd_keys(client).await? {
        let detail =
            "the etcd keyspace is not empty, so nothing was imported; delete its keys first";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    // First, so that the keys are never unprotected.
    load_auth(client, snapshot.auth()).await?;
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
