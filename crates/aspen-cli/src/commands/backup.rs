//! The command `aspen backup`.

pub(super) mod follow;
mod inspect;
pub(super) mod shown;

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aspen_backup::{BackupError, BackupSummary, Location, Moment, Progress, StoreShards, back_up};
use aspen_client::Client;
use aspen_core::runtime;
use serde_json::json;

use self::shown::{counter, utc, watched};
use crate::args::GlobalArgs;
use crate::args::backup::{BackupArgs, BackupCommand};
use crate::commands::interrupt::{self, Interrupts};
use crate::exit::CliError;
use crate::output::Output;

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
    let is_stale = args.stale;
    let moment = match is_stale {
        true => Moment::stale(&store).await,
        false => Moment::newest(&store).await,
    };
    let moment = moment.map_err(failed)?;
    if is_stale {
        eprintln!(
            "aspen: read from individual nodes without a majority: the last writes may be missing, \
             and cross-shard transactions may be incomplete"
        );
    } else if !moment.is_pinned() {
        eprintln!(
            "aspen: cannot pin the state (insufficient rights or space): the backup will fail if \
             it outlasts the history retention"
        );
    }
    let written = write(&store, &moment, to, &mut interrupt::signals()?).await;
    let mut header = moment.header().clone();
    let etcd_revision = header.revisions.remove(&aspen_backup::ETCD_SHARD);
    let has_credentials =
        moment.manifest().is_some_and(|manifest| manifest.credentials().is_some());
    moment.release().await;
    let (path, summary) = written?;
    let Some(path) = path else { return Ok(()) };
    let BackupSummary { keys, leases, len_bytes } = summary;
    if output.is_json() {
        return output.json(&json!({
            "file": path, "keys": keys, "leases": leases, "bytes": len_bytes,
            "taken_ms": header.taken_ms, "stale": header.is_stale,
            "revisions": header.revisions.values().map(|it| it.get()).collect::<Vec<_>>(),
            "etcd_revision": etcd_revision, "credentials": has_credentials,
        }));
    }
    let (taken, path) = (utc(header.taken_ms), path.display());
    output.line(format!("{keys} keys as of {taken} in {path} ({len_bytes} bytes)"))
}

/// Writes the backup until a signal; returns its path, unless it went to standard output.
async fn write(
    store: &StoreShards,
    moment: &Moment,
    to: &Path,
    interrupts: &mut Interrupts,
) -> Result<(Option<PathBuf>, BackupSummary), CliError> {
    if to.as_os_str() == "-" {
        return Ok((None, interrupts.or_end(write_to(store, moment, io::stdout())).await?));
    }
    // Devices and pipes are written directly.
    if fs::metadata(to).is_ok_and(|found| !found.is_dir() && !found.is_file()) {
        let device = OpenOptions::new().write(true).open(to).map_err(unwritable(to))?;
        let summary = interrupts.or_end(write_to(store, moment, device)).await?;
        return Ok((Some(to.to_owned()), summary));
    }
    let writing = async {
        let (to, progress) = (locate(to)?, Arc::<Progress>::default());
        let file = if blocking(&to, Location::is_directory).await? {
            to.join(file_name(moment))
        } else {
            to
        };
        let work = file.write_backup(store, moment, &progress);
        let summary = watched(&counter(), &progress, work).await.map_err(failed)?;
        Ok((Some(file.path().to_owned()), summary))
    };
    interrupts.or_end(writing).await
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

async fn write_to<W: Write + Send + 'static>(
    store: &StoreShards,
    moment: &Moment,
    sink: W,
) -> Result<BackupSummary, CliError> {
    let progress = Arc::<Progress>::default();
    let work = back_up(store, moment, sink, &progress);
    let (_, summary) = watched(&counter(), &progress, work).await.map_err(failed)?;
    Ok(summary)
}

/// A name that sorts by time, and that no other backup has.
fn file_name(moment: &Moment) -> String {
    let header = moment.header();
    let taken = utc(header.taken_ms).replace(['-', ':'], "");
    format!("aspen-{taken}-{}.backup", crate::text::hex(&header.id[..4]))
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
