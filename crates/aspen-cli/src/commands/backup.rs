//! The command `aspen backup`.

pub(super) mod follow;
mod inspect;
pub(super) mod shown;
mod source;

use std::fs::{self, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::Arc;

use aspen_backup::{
    BackupError, BackupReport, BackupRequest, BackupSummary, BackupTarget, Location, StoreShards,
};
use aspen_client::Client;
use aspen_core::runtime;
use serde_json::json;

use self::shown::{counter, utc, watched};
use crate::args::GlobalArgs;
use crate::args::backup::{BackupArgs, BackupCommand};
use crate::commands::interrupt::{self, Interrupts};
use crate::exit::CliError;
use crate::output::{Output, make_stdout_private};

pub(super) async fn run(
    global: &GlobalArgs,
    args: BackupArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    match (&args.command, &args.to) {
        (Some(BackupCommand::Inspect { file }), _) => inspect::run(&locate(file)?, output).await,
        (None, Some(to)) if args.follow => {
            let run = async |client| follow::run(client, locate(to)?, &args, output).await;
            super::with_lasting_client(global, super::BULK_TIMEOUT_DEFAULT, run).await
        }
        (None, Some(to)) => {
            let run = async |client| to_path(client, to, &args, output).await;
            super::with_bulk_client(global, run).await
        }
        (None, None) => Err(CliError::Invalid("specify the output file".to_owned())),
    }
}

async fn to_path(
    client: Arc<Client>,
    to: &Path,
    args: &BackupArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let store = StoreShards::of_cluster(&*client).await.map_err(failed)?.backing_up_at(args.rate());
    let report = write(&store, to, args.stale, &mut interrupt::signals()?).await?;
    if to.as_os_str() == "-" {
        return Ok(());
    }
    let BackupReport { file, mut header, summary, has_credentials, warnings, .. } = report;
    let etcd_revision = header.revisions.remove(&aspen_backup::ETCD_SHARD);
    let path = file.as_deref().unwrap_or(to);
    let BackupSummary { keys, leases, len_bytes } = summary;
    if output.is_json() {
        return output.json(&json!({
            "file": path, "keys": keys, "leases": leases, "bytes": len_bytes,
            "taken_ms": header.taken_ms, "stale": header.is_stale,
            "revisions": header.revisions.values().map(|it| it.get()).collect::<Vec<_>>(),
            "etcd_revision": etcd_revision, "credentials": has_credentials, "warnings": warnings,
        }));
    }
    let (taken, path) = (utc(header.taken_ms), path.display());
    output.line(format!("{keys} keys as of {taken} in {path} ({len_bytes} bytes)"))
}

/// Writes the backup until a signal arrives.
async fn write(
    store: &StoreShards,
    to: &Path,
    is_stale: bool,
    interrupts: &mut Interrupts,
) -> Result<BackupReport, CliError> {
    let mut request = BackupRequest::new(interrupts.or_end(target(to)).await?);
    request.is_stale = is_stale;
    request.warn = warn;
    let interrupt = Box::pin(async {
        let signal = interrupts.next().await.as_raw();
        let source = io::Error::other(format!("interrupted by signal {signal}"));
        BackupError::Io { what: "cannot finish the backup".to_owned(), source }
    });
    let progress = request.progress.clone();
    watched(&counter(), &progress, request.run_until(store, interrupt)).await.map_err(failed)
}

async fn target(to: &Path) -> Result<BackupTarget, CliError> {
    if to.as_os_str() == "-" {
        make_stdout_private();
        return Ok(BackupTarget::Stream(Box::new(io::stdout())));
    }
    // Devices and pipes are written directly.
    if fs::metadata(to).is_ok_and(|found| !found.is_dir() && !found.is_file()) {
        let device = OpenOptions::new().write(true).open(to).map_err(unwritable(to))?;
        return Ok(BackupTarget::Stream(Box::new(device)));
    }
    let to = locate(to)?;
    let is_directory = blocking(&to, Location::is_directory).await?;
    Ok(if is_directory { BackupTarget::Directory(to) } else { BackupTarget::File(to) })
}

pub(super) fn warn(warning: &str) {
    eprintln!("aspen: warning: {warning}");
}

pub(super) fn locate(path: &Path) -> Result<Location, CliError> {
    Ok(aspen_s3::locate(path, aspen_s3::RETRY_FOR_DEFAULT)?)
}

/// Accesses a location on a thread that may block.
pub(super) async fn blocking<T: Send + 'static>(
    location: &Location,
    work: impl FnOnce(&Location) -> Result<T, BackupError> + Send + 'static,
) -> Result<T, CliError> {
    let location = location.clone();
    let done = runtime::spawn_blocking(move || work(&location)).await;
    done.map_err(CliError::io("cannot read the backup"))?.map_err(failed)
}

fn unwritable(path: &Path) -> impl FnOnce(io::Error) -> CliError {
    CliError::io(format!("cannot write {}", path.display()))
}

/// The error of a backup or a restore as the command reports it.
pub(super) fn failed(error: BackupError) -> CliError {
    match error {
        BackupError::Io { what, source } => CliError::io(what)(source),
        BackupError::Invalid(error) => error.into(),
        BackupError::Read(error) => error.into(),
        BackupError::Write(error) => error.into(),
        BackupError::Watch(error) => error.into(),
        BackupError::Snapshot(error) => error.into(),
        error @ BackupError::Damaged(_) => CliError::Invalid(error.to_string()),
        error @ BackupError::Bug(_) => CliError::Failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests;
