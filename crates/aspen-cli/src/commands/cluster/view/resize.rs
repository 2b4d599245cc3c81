//! A change of the number of shards, as text and JSON.

use aspen_core::{ResizePhase, ResizeStatus};
use indicatif::HumanBytes;
use serde_json::{Value as Json, json};

use crate::exit::CliError;
use crate::output::Output;

const SOURCE_COLUMNS: &[&str] = &["shard", "copied", "revisions behind"];

/// Whether it has ended.
pub(in crate::commands) fn has_ended(status: &ResizeStatus) -> bool {
    matches!(status.phase, ResizePhase::Done | ResizePhase::Cancelled)
}

/// The part of all keys that is copied, in thousandths, as far as can be told.
pub(in crate::commands) fn copied_permille(status: &ResizeStatus) -> u16 {
    let copied = status.sources.iter().map(|source| u64::from(source.copied_permille));
    let average = copied.sum::<u64>().checked_div(status.sources.len() as u64).unwrap_or(0);
    match status.phase {
        ResizePhase::Preparing => 0,
        ResizePhase::Copying => u16::try_from(average.min(1_000)).unwrap_or(1_000),
        _ => 1_000,
    }
}

/// What is changed, and how far that is.
pub(in crate::commands) fn sentence(status: &ResizeStatus) -> String {
    let ResizeStatus { from, to, keys, .. } = status;
    let shards = if *to == 1 { "shard" } else { "shards" };
    let phase = match status.phase {
        ResizePhase::Copying if status.sources.is_empty() => "comparing replicas".to_owned(),
        ResizePhase::Copying => {
            let percent = copied_permille(status) / 10;
            let limit = status
                .mb_per_s_max
                .map_or_else(String::new, |rate| format!(" at up to {rate} MB/s"));
            format!("copying{limit}, {percent} % ({keys} keys, {})", HumanBytes(status.bytes))
        }
        ResizePhase::Following => {
            let behind: u64 = status.sources.iter().map(|source| source.lag_revisions).sum();
            format!("following changes, {behind} revisions behind")
        }
        phase => name(phase).to_owned(),
    };
    let paused = if status.is_paused && !has_ended(status) { ", paused" } else { "" };
    format!("from {from} to {to} {shards}: {phase}{paused}")
}

/// What is under way, in each of the old shards, and what is in the way.
pub(super) fn under_way(status: &ResizeStatus, output: &mut Output) -> Result<(), CliError> {
    if has_ended(status) {
        let mut reason = status.problem.iter().filter(|_| status.phase == ResizePhase::Cancelled);
        return reason.try_for_each(|it| output.line(format!("{}: {it}", sentence(status))));
    }
    output.line(sentence(status))?;
    if !status.sources.is_empty() {
        let rows = status.sources.iter().map(|source| {
            let copied = format!("{} %", source.copied_permille / 10);
            vec![source.shard.to_string(), copied, source.lag_revisions.to_string()]
        });
        output.table(SOURCE_COLUMNS, rows)?;
    }
    let problem = status.problem.iter();
    problem.into_iter().try_for_each(|problem| output.line(format!("stuck: {problem}")))
}

pub(in crate::commands) fn json(status: &ResizeStatus) -> Json {
    let sources = status.sources.iter().map(|source| {
        json!({
            "shard": source.shard.get(),
            "copied_permille": source.copied_permille,
            "lag_revisions": source.lag_revisions,
        })
    });
    json!({
        "from": status.from,
        "to": status.to,
        "phase": name(status.phase),
        "paused": status.is_paused,
        "mb_per_s_max": status.mb_per_s_max,
        "begun_ms": status.begun_ms,
        "ended_ms": status.ended_ms,
        "keys": status.keys,
        "bytes": status.bytes,
        "sources": sources.collect::<Vec<_>>(),
        "problem": status.problem,
    })
}

fn name(phase: ResizePhase) -> &'static str {
    match phase {
        ResizePhase::Preparing => "preparing",
        ResizePhase::Copying => "copying",
        ResizePhase::Following => "following",
        ResizePhase::Switching => "switching",
        ResizePhase::Done => "done",
        ResizePhase::Cancelled => "cancelled",
    }
}

#[cfg(test)]
pub(in crate::commands) mod tests {
    use aspen_core::{ResizeSource, ShardId};

    use super::*;

    /// A change that has copied a part.
    pub(in crate::commands) fn copying() -> ResizeStatus {
        let source = |shard, copied_permille| ResizeSource {
            shard: ShardId::new(shard),
            copied_permille,
            lag_revisions: 7,
        };
        ResizeStatus {
            from: 2,
            to: 5,
            phase: ResizePhase::Copying,
            is_paused: false,
            mb_per_s_max: None,
            begun_ms: 1_000,
            ended_ms: None,
            keys: 1_200,
            bytes: 4_096,
            sources: vec![source(0, 0), source(1, 900)],
            problem: Some("node 3 is full".to_owned()),
        }
    }

    #[test]
    fn every_phase_is_told() {
        let told = |phase, is_paused| sentence(&ResizeStatus { phase, is_paused, ..copying() });
        assert!(told(ResizePhase::Copying, true).ends_with("45 % (1200 keys, 4.00 KiB), paused"));
        assert!(told(ResizePhase::Following, false).ends_with("14 revisions behind"));
        assert_eq!(told(ResizePhase::Done, true), "from 2 to 5 shards: done");
        let before_the_copy = ResizeStatus { sources: Vec::new(), ..copying() };
        assert!(sentence(&before_the_copy).ends_with("comparing replicas"));
    }
}
