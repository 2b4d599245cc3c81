//! The command `aspen cluster upgrade`.

use std::time::{Duration, UNIX_EPOCH};

use aspen_client::Client;
use aspen_client::version::with_commit;
use aspen_core::NodeState;
use aspen_core::capability::Capabilities;
use aspen_core::request::upgrade::{FinishUpgrade, GetUpgradeStatus, MemberBuild, UpgradeStatus};
use serde_json::{Value as Json, json};

use super::view::state;
use crate::args::cluster::UpgradeCommand;
use crate::exit::CliError;
use crate::output::Output;

/// The last second of the year 9999, which is the latest time that RFC 3339 can express.
const TIME_S_MAX: u64 = 253_402_300_799;

pub(crate) async fn run(
    client: &Client,
    command: UpgradeCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    match command {
        UpgradeCommand::Status => show(&client.request(&GetUpgradeStatus).await?, output),
        UpgradeCommand::Finish => {
            let enabled = client.request(&FinishUpgrade).await?;
            if output.is_json() {
                return output.json(&json!({"finished": true, "enabled": enabled}));
            }
            output.line(format!("the upgrade is finished; enabled: {enabled}"))
        }
    }
}

fn show(status: &UpgradeStatus, output: &mut Output) -> Result<(), CliError> {
    if output.is_json() {
        return output.json(&status_json(status));
    }
    output.table(&["node", "state", "version", "capabilities"], status.members.iter().map(row))?;
    output.line(format!("enabled: {}", status.enabled))?;
    output.line(format!("pending: {}", status.pending))?;
    for obstacle in &status.waiting_for {
        output.line(format!("waiting: {obstacle}"))?;
    }
    output.line(summary(status))
}

/// Returns one sentence about the state of the upgrade.
pub(crate) fn summary(status: &UpgradeStatus) -> String {
    if status.is_finished() {
        return "the upgrade is finished".to_owned();
    }
    let builds = || status.members.iter().filter_map(|member| member.build.as_ref());
    if builds().any(|build| build.capabilities.has_this_release())
        && builds().any(|build| !Capabilities::baseline().without(&build.capabilities).is_empty())
    {
        return "nodes of 0.1.4 or older cannot replicate with those of this version; restart all \
                nodes with this version at once, or continue the upgrade with 0.1.5"
            .to_owned();
    }
    if status.is_finishing {
        return "finishing has started, so nodes may refuse a downgrade; run `aspen cluster upgrade \
                finish` to complete it"
            .to_owned();
    }
    if !status.waiting_for.is_empty() {
        return "the upgrade is in progress; nodes can still be downgraded".to_owned();
    }
    let automatic = status.finishes_at_ms.map_or_else(String::new, |at_ms| {
        let at = UNIX_EPOCH + Duration::from_secs((at_ms / 1_000).min(TIME_S_MAX));
        format!(", or it finishes automatically at {}", humantime::format_rfc3339_seconds(at))
    });
    format!("all nodes are upgraded; run `aspen cluster upgrade finish`{automatic}")
}

fn member_state(member: &MemberBuild) -> &'static str {
    state(if member.is_online { NodeState::Online } else { NodeState::Offline })
}

fn capabilities(member: &MemberBuild) -> Capabilities {
    member.build.as_ref().map(|build| build.capabilities.clone()).unwrap_or_default()
}

fn row(member: &MemberBuild) -> Vec<String> {
    let version = match &member.build {
        Some(build) => with_commit(&build.version, build.commit.as_deref()),
        None => "?".to_owned(),
    };
    let (node, state) = (member.node.to_string(), member_state(member).to_owned());
    vec![node, state, version, capabilities(member).to_string()]
}

fn status_json(status: &UpgradeStatus) -> Json {
    let nodes = status.members.iter().map(|member| {
        json!({
            "id": member.node.get(),
            "state": member_state(member),
            "version": member.build.as_ref().map(|build| &build.version),
            "commit": member.build.as_ref().and_then(|build| build.commit.as_ref()),
            "capabilities": capabilities(member),
        })
    });
    json!({
        "finished": status.is_finished(),
        "finishing": status.is_finishing,
        "enabled": status.enabled,
        "pending": status.pending,
        "waiting_for": status.waiting_for,
        "finishes_at_ms": status.finishes_at_ms,
        "nodes": nodes.collect::<Vec<_>>(),
    })
}
