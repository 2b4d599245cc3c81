//! The command `aspen export --format etcd-snapshot`.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use aspen_backup::{NewFile, make_private};
use aspen_client::txn::Snapshot;
use aspen_client::{Client, ShardClient};
use aspen_core::request::etcd::SwapEtcdAuth;
use aspen_core::{KeyRange, LeaseGrant, Leases, runtime};
use aspen_etcd::export::{PreparedSnapshot, SnapshotBuilder};
use aspen_etcd::proto::{AuthStore, Message};
use aspen_import::export::Exported;

use crate::args::GlobalArgs;
use crate::args::data::ExportArgs;
use crate::commands::import::etcd::TEMPORARY;
use crate::commands::{export, interrupt};
use crate::exit::CliError;
use crate::output::{Output, make_stdout_private};

pub(crate) async fn run(
    global: &GlobalArgs,
    args: ExportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    check_flags(&args)?;
    let export = async |client: Arc<Client>| {
        let missing = || CliError::Invalid("the cluster has no etcd keyspace".to_owned());
        let keyspace = Arc::new(client.etcd_keyspace().await?.ok_or_else(missing)?);
        let state = export::snapshot(&keyspace, &KeyRange::all(), None).await?;
        let (revision, copied) = (state.revision(), copy(&client, &keyspace, &state).await);
        // If this fails, the pin ends with its lease.
        let _ = state.release().await;
        let (snapshot, records) = copied?;
        if args.file.as_os_str() == "-" {
            make_stdout_private();
            return write(snapshot, io::stdout()).await;
        }
        to_file(snapshot, &args.file).await?;
        export::summary(Exported { records, leased: 0 }, revision, output)
    };
    crate::commands::with_bulk_client(global, export).await
}

/// Refuses flags that the format would ignore.
fn check_flags(args: &ExportArgs) -> Result<(), CliError> {
    let for_records = [
        ("--collection", args.collection.is_some()),
        ("--spreadsheet", args.spreadsheet),
        ("--separator", args.separator.is_some()),
        ("--prefix", args.range.prefix.is_some()),
        ("--from", args.range.from.is_some()),
        ("--to", args.range.to.is_some()),
        ("--header", args.header),
        ("--with-leased", args.with_leased),
        ("--without-leased", args.without_leased),
        ("--exact", args.exact),
        ("--at", args.at.is_some()),
        ("--hex-keys", args.key.hex_keys),
    ];
    for_records.iter().find(|(_, is_set)| *is_set).map_or(Ok(()), |(flag, _)| {
        Err(CliError::Invalid(format!("{flag} does not apply to --format etcd-snapshot")))
    })
}

/// Returns the snapshot and the number of its keys.
async fn copy(
    client: &Client,
    keyspace: &ShardClient,
    state: &Snapshot,
) -> Result<(PreparedSnapshot, u64), CliError> {
    let mut ids = keyspace.list().await?;
    ids.retain(|lease| Some(*lease) != state.pinning_lease());
    let ttls_ms = keyspace.ttls(ids.clone()).await?;
    let leases = ids.into_iter().zip(ttls_ms);
    let leases = leases.filter_map(|(lease, ttl_ms)| Some(LeaseGrant { lease, ttl_ms: ttl_ms? }));
    let (dir, auth) = (std::env::temp_dir(), read_auth(client).await?);
    let builder = SnapshotBuilder::new(dir, state.revision(), leases, auth);
    let mut builder = builder.await.map_err(CliError::io(TEMPORARY))?;
    let (mut page, mut keys) = (state.get_range(KeyRange::all()).await?, 0);
    loop {
        keys += page.entries.len() as u64;
        builder = builder.with_keys(page.entries).await.map_err(CliError::io(TEMPORARY))?;
        let Some(next) = page.next else { break };
        page = state.get_range(next).await?;
    }
    Ok((builder.finish().await.map_err(CliError::io(TEMPORARY))?, keys))
}

/// A swap that cannot match returns what is stored.
async fn read_auth(client: &Client) -> Result<AuthStore, CliError> {
    let swap = SwapEtcdAuth { expected: "\0".into(), new: "\0".into() };
    AuthStore::decode(client.request(&swap).await?)
        .map_err(|error| CliError::Failed(format!("cannot decode etcd's users and roles: {error}")))
}

/// Replaces a file only when the new one is complete. Devices and pipes are written directly.
async fn to_file(snapshot: PreparedSnapshot, path: &Path) -> Result<(), CliError> {
    let failed = || CliError::io(format!("cannot write {}", path.display()));
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return write(snapshot, File::options().write(true).open(path).map_err(failed())?).await;
    }
    let mut interrupts = interrupt::signals()?;
    let new = NewFile::create(path).and_then(NewFile::with_old_mode).map_err(failed())?;
    // It has the password hashes.
    make_private(new.file()).map_err(failed())?;
    interrupts.or_end(write(snapshot, new.file().try_clone().map_err(failed())?)).await?;
    new.publish().map_err(failed())
}

async fn write(
    snapshot: PreparedSnapshot,
    out: impl Write + Send + 'static,
) -> Result<(), CliError> {
    let written = runtime::spawn_blocking(|| snapshot.write(BufWriter::new(out))).await;
    written.flatten().map_err(CliError::io("cannot write the snapshot"))
}
