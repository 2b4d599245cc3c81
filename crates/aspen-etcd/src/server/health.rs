//! The checks behind `/health`, `/livez` and `/readyz`, under etcd's names.

use crate::Gateway;
use crate::proto::AlarmType;

#[derive(Clone, Copy)]
pub(super) enum Check {
    Responds,
    NoCorruption,
    Read { is_serializable: bool },
}

type Checks = &'static [(&'static str, Check)];

/// A restart would not help a node that is catching up, being restored or stalled.
const LIVE: Checks = &[("serializable_read", Check::Responds)];

const READY: Checks = &[
    ("data_corruption", Check::NoCorruption),
    ("serializable_read", Check::Read { is_serializable: true }),
    ("linearizable_read", Check::Read { is_serializable: false }),
    // Unlike etcd's, a learner serves all calls.
    ("non_learner", Check::Responds),
];

/// Returns the checks of `/livez`, of `/readyz`, or of a name below these.
pub(super) fn checks(path: &str) -> Option<Checks> {
    let below = |(root, all): (&str, Checks)| Some((path.strip_prefix(root)?, all));
    let (rest, all) = [("/livez", LIVE), ("/readyz", READY)].into_iter().find_map(below)?;
    let named = all.iter().find(|(name, _)| rest.strip_prefix('/') == Some(name));
    if rest.is_empty() { Some(all) } else { named.map(std::slice::from_ref) }
}

/// Returns whether all checks pass, and the text of the response.
pub(super) async fn run(gateway: &Gateway, checks: Checks, query: &str) -> (bool, String) {
    let (mut have_passed, mut text) = (true, String::new());
    for (name, check) in checks.iter().filter(|(name, _)| !has(query, "exclude", name)) {
        let problem = match *check {
            Check::Responds => None,
            Check::NoCorruption => {
                let is_raised =
                    gateway.alarms().iter().any(|raised| raised.alarm == AlarmType::CORRUPT);
                is_raised.then(|| "ALARM CORRUPT".to_owned())
            }
            Check::Read { is_serializable } => read_problem(gateway, is_serializable).await,
        };
        have_passed &= problem.is_none();
        text += &match problem {
            Some(problem) => format!("[-]{name} failed: {problem}\n"),
            None => format!("[+]{name} ok\n"),
        };
    }
    if !have_passed {
        return (false, text);
    }
    let is_verbose = query.split('&').any(|pair| pair.split('=').next() == Some("verbose"));
    (true, if is_verbose { text + "ok\n" } else { "ok\n".to_owned() })
}

/// Returns why `/health` fails.
pub(super) async fn problem(gateway: &Gateway, query: &str) -> Option<String> {
    match gateway.alarms().iter().find(|alarm| !has(query, "exclude", alarm.name())) {
        Some(alarm) => Some(format!("ALARM {}", alarm.name())),
        None => read_problem(gateway, has(query, "serializable", "true")).await,
    }
}

async fn read_problem(gateway: &Gateway, is_serializable: bool) -> Option<String> {
    if let Some(stall) = gateway.backend.stall() {
        return Some(stall);
    }
    let state = match gateway.state_now() {
        Ok(_) if !is_serializable && !gateway.backend.has_leader() => {
            return Some("RAFT NO LEADER".to_owned());
        }
        Ok(_) => gateway.prompt_state(is_serializable).await,
        failed => failed,
    };
    state.err().map(|error| format!("RANGE ERROR:{error}"))
}

fn has(query: &str, name: &str, value: &str) -> bool {
    query.split('&').any(|pair| pair.split_once('=') == Some((name, value)))
}
