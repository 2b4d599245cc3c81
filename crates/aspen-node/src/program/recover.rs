//! Command `recover`: its report, its question, and what to do next.

use std::fmt::Write;
use std::io::{self, IsTerminal, Write as _};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use aspen_core::{GroupId, NodeId, Revision, runtime};
use aspen_node::{
    FillReport, GroupReport, Recovery, RecoveryError, RecoveryOutcome, RecoveryReport, StartError,
};
use aspen_storage::{StateError, state};

use super::Failure;

/// The exit code when nobody has confirmed the recovery.
const NOT_CONFIRMED: u8 = 3;

/// The end of the year 9999, the last that the format of times has, in Unix milliseconds.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// Says what the node in a directory holds, asks unless that is confirmed, and recovers it.
pub(crate) async fn recover(
    dir: &Path,
    above: Option<u64>,
    is_confirmed: bool,
) -> Result<ExitCode, Failure> {
    let mut recovery = Recovery::prepare(dir).await.map_err(|error| explain(dir, error))?;
    if let Some(Err(error)) = above.map(|above| recovery.set_above(Revision::new(above))) {
        recovery.close().await;
        return Err(format!("--above: {error}").into());
    }
    let report = recovery.report();
    say(&describe(report, &recovery.fill_reports()));
    let is_disputed = |group: &GroupId| state::is_disputed(&dir.join(group.to_string()));
    for group in report.groups.iter().map(|it| it.group).filter(is_disputed) {
        say(&format!(
            "Warning: {group} is disputed, so this replica may have lost a write. If other nodes\n\
             are left, choose a side first: see \"Disputed groups\" in docs/recovery.md.\n"
        ));
    }
    if let Some(above) = above {
        say(&format!(
            "Revisions continue above {above}, or above this node's highest. If the cluster had\n\
             reached a higher revision, revisions and fencing tokens repeat.\n"
        ));
    }
    if !report.is_begun && !is_confirmed && !runtime::spawn_blocking(ask).await?? {
        recovery.close().await;
        say("Nothing was changed.");
        return Ok(ExitCode::from(NOT_CONFIRMED));
    }
    say(&describe_outcome(&recovery.run().await.map_err(|error| explain(dir, error))?));
    Ok(ExitCode::SUCCESS)
}

/// Adds what to do about a damaged shard.
fn explain(dir: &Path, error: RecoveryError) -> Failure {
    match &error {
        RecoveryError::Files(StartError::State { group, error: StateError::Corrupt(_) })
            if *group != GroupId::META =>
        {
            let state = dir.join(group.to_string());
            let state = state.display();
            format!("{error}; recover another node, or move {state} away to go on without it")
                .into()
        }
        RecoveryError::Files(StartError::State { error: StateError::Corrupt(_), .. }) => {
            format!("{error}; recover another node, or restore a backup into a new cluster").into()
        }
        _ => error.into(),
    }
}

fn describe_outcome(outcome: &RecoveryOutcome) -> String {
    let RecoveryOutcome { cluster, revision, keys_without_lease, .. } = outcome;
    let mut text = format!(
        "Recovered: this node is now the first one of cluster {cluster}.\n\
         Remove `join` and `join_file` from its settings and start it. Clients and new nodes need\n\
         the ticket that it then writes. Revisions continue at {revision}."
    );
    if *keys_without_lease > 0 {
        let _ = write!(
            text,
            "\nWarning: {keys_without_lease} filled keys no longer expire, because their leases \
             exceeded the limits of a shard."
        );
    }
    if outcome.is_being_restored {
        text += "\nA restore is unfinished, and the store refuses writes. Run it again with the same\n\
                 backup, or give it up with `aspen restore --give-up`.";
    }
    text
}

/// Prints text. If nobody reads it any more, that must not end a recovery in the middle.
fn say(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Asks a person; without a terminal there is none.
fn ask() -> io::Result<bool> {
    if !io::stdin().is_terminal() {
        say("Run it with --yes to recover this node.");
        return Ok(false);
    }
    print!("Type \"yes\" to recover this node: ");
    io::stdout().flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(answer.trim().eq_ignore_ascii_case("yes"))
}

fn describe(report: &RecoveryReport, fills: &[FillReport]) -> String {
    let RecoveryReport { node, cluster, .. } = report;
    let mut text = format!("Node {node} of cluster {cluster} has of each group:\n\n");
    let row = |group: &str, cells: [&str; 4]| {
        let [term, entry, time, leader] = cells;
        format!("{group:<10} {term:>6} {entry:>12}  {time:<20}  {leader}\n")
    };
    text += &row("group", ["term", "last entry", "last write", "last leader"]);
    for group in &report.groups {
        let name = group.group.to_string();
        let fill = fills.iter().find(|fill| fill.group == group.group);
        let Some((term, index)) = group.last_log else {
            let is_etcd = group.group == aspen_core::GroupId::ETCD;
            let lost = if is_etcd { ": its keys are lost, and it begins empty" } else { "" };
            let outcome = fill.map_or(lost.to_owned(), |it| format!(": {}", outcome(it, true)));
            let _ = writeln!(text, "{name:<10} nothing{outcome}");
            continue;
        };
        let (term, index) = (term.to_string(), index.to_string());
        let time = time_of(group.last_write_ms);
        text += &row(&name, [&term, &index, &time, &leader_of(group, report.node)]);
        if let Some(fill) = fill {
            let _ = writeln!(text, "{name:<10} half copied by a resize: {}", outcome(fill, false));
        }
    }
    if fills.iter().any(|fill| !fill.sources.is_empty()) {
        text +=
            "\nFilled keys are as they were before a resize. Later writes and deletes are lost.\n";
    }
    text + "\n" + &consequences(report)
}

/// Says what becomes of the keys of an incomplete shard.
fn outcome(fill: &FillReport, is_empty: bool) -> String {
    let sources: Vec<String> = fill.sources.iter().map(ToString::to_string).collect();
    match (sources.join(", "), fill.has_all_keys) {
        (none, _) if none.is_empty() && is_empty => "its keys are lost, and it begins empty".into(),
        (none, _) if none.is_empty() => "its other keys are lost".into(),
        (sources, true) => format!("it is filled from {sources}"),
        (sources, false) => format!("it is partly filled from {sources}; other keys are lost"),
    }
}

fn consequences(report: &RecoveryReport) -> String {
    if report.is_begun {
        return "A recovery of this node was interrupted and is now completed.\n".to_owned();
    }
    let others: Vec<String> = report.other_nodes.iter().map(ToString::to_string).collect();
    format!(
        "The recovery makes this node the first one of a new cluster, with all of this. It cannot\n\
         be undone.\n\n\
         - Writes that the others acknowledged after these entries are missing. Where this node\n  \
         was the last leader, there are none, unless the others have elected another one since.\n  \
         Of a transaction over several shards, a part may be missing.\n\
         - The other nodes ({}) are removed for good. If a majority of all nodes can still be\n  \
         started, do that instead.\n\
         - If several nodes are left, look at each first: another may have shards that this one\n  \
         lacks, or more of a group: that with the later term has more, then the later entry.\n\
         - Revisions jump forward, the history is compacted, and a running resize is cancelled.\n\
         - Old tickets stop working.\n",
        if others.is_empty() { "none".to_owned() } else { others.join(", ") }
    )
}

/// The time of a leader's clock, which may be wrong: a date beyond the format is left out.
fn time_of(unix_ms: u64) -> String {
    match unix_ms {
        1..=TIME_MS_MAX => {
            let time = UNIX_EPOCH + Duration::from_millis(unix_ms);
            humantime::format_rfc3339_seconds(time).to_string()
        }
        _ => "-".to_owned(),
    }
}

fn leader_of(group: &GroupReport, own: NodeId) -> String {
    let leader = match group.leader {
        Some(leader) if leader == own => "this node".to_owned(),
        Some(leader) => format!("node {leader}"),
        None => "unknown".to_owned(),
    };
    match group.was_moved {
        true => format!("{leader}; moved to other nodes since, so it may be old"),
        false => leader,
    }
}
