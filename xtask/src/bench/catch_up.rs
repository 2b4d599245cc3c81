//! The time in which a restarted follower applies the writes that it has missed.

use super::aspen::LOADERS;
use super::processor::wait_until_quiet;
use super::subject::NodeMetric::GroupsLed;
use super::subject::{Subject, System};
use super::{BenchRun, Plan};
use crate::failure::{Failure, Outcome};
use serde_json::json;
use std::time::{Duration, Instant};

const CATCHES_UP_WITHIN: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Loads the keys while a node is down. The system chooses between its log and a snapshot.
pub(super) fn measure(run: &BenchRun, system: System, plan: Plan<'_>) -> Outcome {
    let load = plan.load;
    let mut subject = Subject::start(run, system, load, &plan.testbed.hosts)?;
    let follower = (1..=load.nodes).min_by_key(|node| subject.metric(*node, GroupsLed));
    let follower = follower.unwrap_or(load.nodes);
    subject.kill(follower)?;
    subject.drive("load", LOADERS)?;
    wait_until_quiet(&subject.pids(), &run.interrupt)?;

    let start = Instant::now();
    subject.restart(follower)?;
    while subject.has_caught_up(follower) != Some(true) {
        run.interrupt.check()?;
        if start.elapsed() > CATCHES_UP_WITHIN {
            return Err(Failure::new(format!("node {follower} lags after {CATCHES_UP_WITHIN:?}")));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    run.report.write(&json!({
        "system": system.name(), "workload": "catch-up", "nodes": load.nodes, "keys": load.keys,
        "value_bytes": load.value_bytes, "ms": start.elapsed().as_millis(),
    }))
}
