//! Offline check of a node's files.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use aspen_core::{GroupId, LogIndex, runtime, wording};
use aspen_storage::{LogError, LogOptions, RedbLogStore, StateError, state};

use super::interrupted;
use crate::disk::data_dir::{DataDir, Stage};
use crate::process::error::StartError;

/// What to do about a log that is damaged or lost.
const REPLACE_NODE: &str =
    "replace this node: empty its directory, and join with a new id or with `replace_lost`";

/// The last entry that each group's log has purged.
type PurgedByGroup = BTreeMap<GroupId, Option<LogIndex>>;

/// What a check found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// What was looked at and is well, in words.
    pub checked: Vec<String>,
    /// What is wrong; empty when all is well.
    pub problems: Vec<String>,
}

/// Reads everything that a node has on disk and checks it. The node must not run.
///
/// # Errors
/// When the directory is no node's, or one that runs.
pub async fn check_dir(path: &Path) -> Result<Findings, StartError> {
    let path = path.to_owned();
    let dir = runtime::spawn_blocking(move || DataDir::open_existing(&path)).await??;
    let dir = Arc::new(dir);
    let mut findings = Findings::default();
    if dir.identity().stage == Stage::Recovering {
        findings.problems.push(interrupted(dir.path()).to_string());
    }
    // A log that cannot be read does not say which groups there are; every node has this one.
    let mut groups = PurgedByGroup::from([(GroupId::META, None)]);
    match check_log(&dir).await {
        Ok((text, held)) => {
            findings.checked.push(text);
            groups.extend(held);
        }
        Err(error) => findings.problems.push(error),
    }
    #[cfg(not(madsim))]
    {
        let dir = dir.clone();
        findings.problems.extend(runtime::spawn_blocking(move || check_key(&dir)).await?.err());
    }
    let states = runtime::spawn_blocking(move || check_states(&dir, groups)).await?;
    findings.checked.extend(states.checked);
    findings.problems.extend(states.problems);
    Ok(findings)
}

/// Compares a member's key with the one that it last recorded among its peers.
#[cfg(not(madsim))]
fn check_key(dir: &DataDir) -> Result<(), String> {
    let (path, peers) = (dir.secret_key_file(), dir.peers());
    if !path.exists() {
        let is_needed = peers.len() > 1;
        return if is_needed { Err(format!("{} is missing", path.display())) } else { Ok(()) };
    }
    let key = aspen_net::SecretKey::load_or_create(&path).map_err(|error| error.to_string())?;
    match peers.iter().find(|peer| peer.id == dir.identity().node) {
        Some(own) if own.endpoint != key.public() => {
            Err(format!("{} is not the key that peers.json has for this node", path.display()))
        }
        _ => Ok(()),
    }
}

async fn check_log(dir: &DataDir) -> Result<(String, PurgedByGroup), String> {
    let path = dir.log_file();
    if !path.exists() {
        return Err(format!("{} is missing", path.display()));
    }
    let open = move || RedbLogStore::open(&path, LogOptions::default());
    let log = runtime::spawn_blocking(open).await.map_err(|error| error.to_string())?;
    let log = log.map_err(|error| with_advice(error).to_string())?;
    let start = |group| (group, log.group(group).state().purged.map(|(index, _)| index));
    let verdict = verify(dir, &log)
        .await
        .map(|text| (text, held_groups(dir, &log).into_iter().map(start).collect()));
    // Nothing was written, so there is nothing to lose by closing.
    let _ = log.close().await;
    verdict.map_err(|error| error.to_string())
}

/// The groups of a log, without those that the next start removes.
pub(crate) fn held_groups(dir: &DataDir, log: &RedbLogStore) -> Vec<GroupId> {
    let removed = dir.removed_groups();
    log.groups().into_iter().filter(|group| !removed.has(*group)).collect()
}

/// Refuses a log of another node or cluster.
pub(crate) fn check_owner(dir: &DataDir, log: &RedbLogStore) -> Result<(), LogError> {
    if dir.identity().owns(log.cluster(), log.node()) {
        return Ok(());
    }
    let detail = "it does not match the node and cluster in identity.json";
    Err(LogError::Incompatible(detail.to_owned()))
}

/// Refuses a member's log that was created anew. With it, the node could vote twice in a term and
/// forget entries that it has acknowledged.
pub(crate) fn require_log(dir: &DataDir, log: &RedbLogStore) -> Result<(), LogError> {
    if dir.identity().stage != Stage::Member || log.cluster().is_some() {
        return Ok(());
    }
    let path = dir.log_file();
    let detail = format!("{} has lost its votes and entries", path.display());
    Err(with_advice(LogError::Corrupt(detail)))
}

/// Adds what to do about a damaged log.
pub(crate) fn with_advice(error: LogError) -> LogError {
    match error {
        LogError::Corrupt(what) => LogError::Corrupt(format!("{what}; {REPLACE_NODE}")),
        other => other,
    }
}

async fn verify(dir: &DataDir, log: &RedbLogStore) -> Result<String, LogError> {
    check_owner(dir, log)?;
    require_log(dir, log)?;
    let check = log.verify().await?;
    Ok(format!("log: {} entries of {} groups", check.entries, check.groups))
}

/// Describes the entries that are in neither the state nor the log, if there are any.
pub(crate) fn gap(purged: Option<LogIndex>, applied: Option<LogIndex>) -> Option<String> {
    let purged = purged.filter(|_| purged > applied)?;
    let state = applied.map_or("is empty".to_owned(), |index| format!("ends at index {index}"));
    Some(format!("the state {state}, but the log is purged up to index {purged}"))
}

fn check_state(
    dir: &DataDir,
    group: GroupId,
    purged: Option<LogIndex>,
) -> Result<Vec<String>, StateError> {
    let path = dir.group_dir(group);
    let mut problems = state::check_dir(&path)?;
    problems.extend(state::is_disputed(&path).then(wording::disputed));
    if !problems.is_empty() {
        return Ok(problems);
    }
    Ok(Vec::from_iter(gap(purged, state::index_in_files(&path, group)?)))
}

fn check_states(dir: &DataDir, groups: PurgedByGroup) -> Findings {
    let mut findings = Findings::default();
    for (group, purged) in groups {
        let problems = check_state(dir, group, purged).unwrap_or_else(|it| vec![it.to_string()]);
        findings.checked.extend(problems.is_empty().then(|| format!("{group}: state")));
        let describe = |text: &String| format!("{group}: {text}");
        findings.problems.extend(problems.iter().map(describe));
    }
    findings
}
