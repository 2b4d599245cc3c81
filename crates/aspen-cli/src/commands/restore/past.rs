//! The restore of a continuous backup to a moment of the past.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{
    PastMoment, PastState, Progress, RestoreOptions, RestoreSummary, StoreShards, restore_past,
};
use aspen_client::Client;
use aspen_core::{Revision, ShardId, runtime};

use crate::args::backup::RestoreArgs;
use crate::commands::backup::failed;
use crate::commands::backup::follow::{etcd_directory, is_etcd_directory, position, predates_etcd};
use crate::commands::backup::shown::{counter, utc_ms, watched};
use crate::commands::rfc3339::Time;
use crate::exit::CliError;

/// The recorded state that stands in for a requested moment.
pub(super) struct RestoredMoment {
    pub(super) time_ms: u64,
    pub(super) position: String,
    pub(super) requested_ms: Option<u64>,
}

pub(super) async fn restore_at(
    client: &Client,
    store: &StoreShards,
    directory: &Path,
    args: &RestoreArgs,
    options: &RestoreOptions,
) -> Result<(RestoreSummary, RestoredMoment), CliError> {
    if args.collection.is_some() {
        let detail = "--collection requires a single backup: specify one of the base backups in \
                      the directory";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    if is_etcd_directory(directory) {
        let detail = "this directory holds the etcd keyspace of a backup; name its parent, with \
                      --etcd to restore only the keyspace";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    let moment = args.at.as_deref().map_or(Ok(PastMoment::Latest), parse)?;
    let recorded_etcd = etcd_directory(directory);
    let state = match args.etcd {
        true => find_etcd(recorded_etcd.clone().ok_or_else(super::no_etcd)?, &moment).await?,
        false => find(directory.to_owned(), moment.clone()).await?,
    };
    let etcd = match recorded_etcd.filter(|_| !args.etcd && args.prefix.is_none()) {
        Some(recorded) => match (find_etcd(recorded, &moment).await, &moment) {
            (Err(_), PastMoment::Time(time_ms)) if predates_etcd(directory, *time_ms) => {
                eprintln!("aspen: the cluster had no etcd keyspace at that time");
                None
            }
            (found, _) => Some(found.map_err(|error| {
                error.at("the etcd keyspace (leave it out with --prefix '')".to_owned())
            })?),
        },
        None => None,
    };
    if etcd.is_some() {
        require_empty_etcd(client).await?;
    }
    let (time, at) = (utc_ms(state.time_ms), position(&state.revisions));
    // While the shards are idle, one position covers many states of the etcd keyspace.
    let again = if args.etcd || etcd.is_some() {
        "run this again".into()
    } else {
        format!("give --at {at}")
    };
    eprintln!("aspen: restoring the state of {time}; after an interruption, {again}");
    if let Some(difference) = difference(&moment, &state) {
        eprintln!("aspen: {difference}");
    }
    let keyspace = async || super::etcd_target(client).await.map(StoreShards::single);
    let store = if args.etcd { &keyspace().await? } else { store };
    let mut summary = load(store, &state, options).await?;
    if let Some(etcd) = etcd {
        let (time, at) = (utc_ms(etcd.time_ms), args.at.as_deref().map(|at| format!(" --at {at}")));
        eprintln!(
            "aspen: restoring the etcd keyspace as of {time}; after an interruption, give --etcd{}",
            at.unwrap_or_default()
        );
        summary.keys += load(&keyspace().await?, &etcd, options).await?.keys;
    }
    let requested_ms = match moment {
        PastMoment::Time(time_ms) => Some(time_ms),
        PastMoment::Latest | PastMoment::Position(_) => None,
    };
    Ok((summary, RestoredMoment { time_ms: state.time_ms, position: at, requested_ms }))
}

async fn find(directory: PathBuf, moment: PastMoment) -> Result<PastState, CliError> {
    let found = runtime::spawn_blocking(move || PastState::find(&directory, &moment)).await;
    let state = found.map_err(CliError::io("cannot read the backup"))?.map_err(failed)?;
    for problem in state.warnings() {
        eprintln!("aspen: warning: {problem}; this restore does not need that file");
    }
    Ok(state)
}

async fn find_etcd(directory: PathBuf, moment: &PastMoment) -> Result<PastState, CliError> {
    match moment {
        PastMoment::Position(_) => Err(CliError::Invalid(
            "a position names only the shards' revisions; give --at a time".to_owned(),
        )),
        _ => find(directory, moment.clone()).await,
    }
}

/// Refuses before the shards are restored, instead of afterwards.
async fn require_empty_etcd(client: &Client) -> Result<(), CliError> {
    if !super::has_etcd_keys(client).await? {
        return Ok(());
    }
    let detail = "the etcd keyspace is not empty, so nothing was restored; delete its keys, leave \
                  it out with --prefix '', or continue its interrupted restore with --etcd";
    Err(CliError::Invalid(detail.to_owned()))
}

async fn load(
    store: &StoreShards,
    state: &PastState,
    options: &RestoreOptions,
) -> Result<RestoreSummary, CliError> {
    let progress = Arc::<Progress>::default();
    let work = restore_past(store, state, options, &progress);
    watched(&counter(), &progress, work).await.map_err(super::restore_failed)
}

/// Describes how the state differs from the requested moment.
fn difference(moment: &PastMoment, state: &PastState) -> Option<String> {
    match moment {
        PastMoment::Time(time_ms) if *time_ms > state.time_ms => {
            let earlier =
                humantime::format_duration(Duration::from_millis(time_ms - state.time_ms));
            Some(format!("that is {earlier} before the requested time, {}", utc_ms(*time_ms)))
        }
        PastMoment::Position(revisions) if *revisions != state.revisions => {
            Some(format!("that is before the requested position, {}", position(revisions)))
        }
        _ => None,
    }
}

/// A time or a position.
fn parse(text: &str) -> Result<PastMoment, CliError> {
    if let Some(revisions) = text.split(',').map(shard_revision).collect::<Option<_>>() {
        return Ok(PastMoment::Position(revisions));
    }
    let time = Time::parse(text);
    if time.is_some_and(Time::may_be_local) {
        eprintln!("aspen: warning: --at {text} is read as UTC; for local time, add the offset");
    }
    time.and_then(Time::unix_ms).map(PastMoment::Time).ok_or_else(|| {
        CliError::Invalid(format!(
            "--at: {text:?} is neither a time (2026-12-22T03:50:00Z) nor a position (0:120,1:7)"
        ))
    })
}

fn shard_revision(text: &str) -> Option<(ShardId, Revision)> {
    let (shard, revision) = text.split_once(':')?;
    Some((ShardId::new(shard.parse().ok()?), Revision::new(revision.parse().ok()?)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_moment_is_a_time_or_a_position() {
        let revisions = [(0, 120), (1, 7)].map(|(it, at)| (ShardId::new(it), Revision::new(at)));
        let revisions = BTreeMap::from(revisions);
        assert_eq!(position(&revisions), "0:120,1:7");
        assert_eq!(parse("0:120,1:7").unwrap(), PastMoment::Position(revisions));
        assert_eq!(parse("2023-11-14T22:13:20Z").unwrap(), PastMoment::Time(1_700_000_000_000));
        assert_eq!(parse("2023-11-14 22:13:20").unwrap(), PastMoment::Time(1_700_000_000_000));
        for text in [
            "2023-11-15T00:13:20+02:00",
            "2023-11-14T17:13:20.000-05:00",
            "2023-11-14T22:13:20.000456789012Z",
            "2023-11-14T22:13:20.Z",
        ] {
            assert_eq!(parse(text).unwrap(), PastMoment::Time(1_700_000_000_000), "{text}");
        }
        assert_eq!(parse("9999-12-31T23:59:59Z").unwrap(), PastMoment::Time(253_402_300_799_000));
        assert!(parse("yesterday").unwrap_err().to_string().contains("neither a time"));
    }
}
