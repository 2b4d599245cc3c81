//! The moment that a restore is asked for, and the state that it finds.

use std::time::Duration;

use aspen_backup::{PastMoment, RestoredState};
use aspen_core::{Revision, ShardId};
use aspen_import::{Time, unambiguous_time};

use crate::commands::backup::follow::position;
use crate::commands::backup::shown::utc_ms;
use crate::exit::CliError;

/// Names the state before it is loaded, so that an interrupted restore can ask for it again.
pub(super) fn announce(moment: &PastMoment, state: &RestoredState) {
    let (time, at) = (utc_ms(state.time_ms), position(&state.revisions));
    let again = match &state.branch {
        _ if !state.may_advance => "run this again".to_owned(),
        Some(branch) => format!("give --at {time} --branch {branch}"),
        None => format!("give --at {time}"),
    };
    let name = if matches!(moment, PastMoment::Position(_)) { &at } else { &time };
    eprintln!("aspen: restoring the state of {name}; after an interruption, {again}");
    if let Some(source) = state.source.as_ref().filter(|_| state.file_bytes.is_none()) {
        eprintln!("aspen: it is read from {}", source.display());
    }
    if let Some(difference) = difference(moment, state) {
        eprintln!("aspen: {difference}");
    }
}

/// Describes how the state differs from the requested moment.
fn difference(moment: &PastMoment, state: &RestoredState) -> Option<String> {
    match moment {
        PastMoment::Time(time_ms) if *time_ms > state.time_ms => {
            let earlier =
                humantime::format_duration(Duration::from_millis(time_ms - state.time_ms));
            Some(format!("that is {earlier} before the requested time, {}", utc_ms(*time_ms)))
        }
        _ => None,
    }
}

/// A time or a position.
pub(super) fn parse(text: &str) -> Result<PastMoment, CliError> {
    if let Some(revisions) = text.split(',').map(shard_revision).collect::<Option<_>>() {
        return Ok(PastMoment::Position(revisions));
    }
    let time = unambiguous_time(text);
    if time.is_some_and(Time::may_be_local) {
        let problem = format!("--at {text} may be local time or UTC; add its offset, or Z for UTC");
        return Err(CliError::Invalid(problem));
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
