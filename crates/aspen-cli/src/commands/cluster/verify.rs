//! The command `aspen cluster verify`.

use aspen_client::Client;
use aspen_core::request::RequestError;
use aspen_core::request::integrity::{Pace, ReplicaCheck, Verdict, Verification, VerifyGroup};
use aspen_core::{ErrorKind, GroupId, runtime};
use serde_json::{Value as Json, json};

use crate::exit::CliError;
use crate::output::Output;

type GroupResult = (GroupId, Result<Verification, RequestError>);

pub(crate) async fn run(
    client: &Client,
    only: Option<GroupId>,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut results = Vec::new();
    for group in groups(client, only).await? {
        let result = match verify(client, group).await {
            // One group without a leader must not hide the others.
            Err(error) if error.is_not_enabled() || error.kind() != ErrorKind::Unavailable => {
                return Err(error.into());
            }
            result => (group, result),
        };
        if !output.is_json() {
            lines(&result).iter().try_for_each(|line| output.line(line))?;
        }
        results.push(result);
    }
    let all_agree = results.iter().all(|(_, result)| verdict(result) == Verdict::Agrees);
    if output.is_json() {
        let groups: Vec<Json> = results.iter().map(group_json).collect();
        output.json(&json!({"all_agree": all_agree, "groups": groups}))?;
    }
    if all_agree { Ok(()) } else { Err(CliError::Negative) }
}

async fn groups(client: &Client, only: Option<GroupId>) -> Result<Vec<GroupId>, CliError> {
    if let Some(group) = only.filter(|group| *group == GroupId::META || group.generation() > 0) {
        return Ok(vec![group]);
    }
    let unknown = || RequestError::new(ErrorKind::Unavailable, "no node knows the shards yet");
    let shards = client.status().await?.shards.ok_or_else(unknown)?.shards;
    let etcd = client.etcd_keyspace().await?.map(|keyspace| keyspace.group());
    let Some(named) = only else {
        let shards = shards.iter().map(|it| it.group);
        return Ok([GroupId::META].into_iter().chain(shards).chain(etcd).collect());
    };
    if only == etcd {
        return Ok(vec![named]);
    }
    let found = shards.iter().find(|shard| Some(shard.shard) == named.shard_id());
    let missing = || format!("the cluster has no {named}; `aspen shard list` shows its shards");
    Ok(vec![found.ok_or_else(|| CliError::Invalid(missing()))?.group])
}

async fn verify(client: &Client, group: GroupId) -> Result<Verification, RequestError> {
    let request = VerifyGroup { group, id: runtime::random_u64(), pace: Pace::Full };
    loop {
        if let Some(verification) = client.request(&request).await? {
            return Ok(verification);
        }
    }
}

fn verdict(result: &Result<Verification, RequestError>) -> Verdict {
    result.as_ref().map_or(Verdict::NotCompared, Verification::verdict)
}

fn lines((group, result): &GroupResult) -> Vec<String> {
    let Verification { index, replicas } = match result {
        Ok(verification) => verification,
        Err(error) => return vec![format!("{group}: not compared: {error}")],
    };
    let agreeing = replicas.iter().filter(|check| check.verdict == Verdict::Agrees).count();
    let at = index.map_or_else(String::new, |index| format!(" at index {index}"));
    let digests =
        || replicas.iter().filter(|it| it.verdict == Verdict::Disputed).map(|it| &it.detail);
    let is_one_side = digests().min() == digests().max();
    let problem = |ReplicaCheck { node, verdict, detail }: &ReplicaCheck| {
        let what = match verdict {
            Verdict::Agrees => return None,
            Verdict::NotCompared => format!("was not compared: {detail}"),
            Verdict::Damaged => format!("is damaged and quarantined: {detail}"),
            Verdict::Differs => "differs from the majority and is quarantined".to_owned(),
            Verdict::Disputed if is_one_side => {
                format!("has digest {detail}, but the group stays disputed without the others")
            }
            Verdict::Disputed => {
                format!("has digest {detail}, and no digest has a majority without recent copies")
            }
        };
        Some(format!("  node {node} {what}"))
    };
    let summary = format!("{group}: {agreeing} of {} replicas agree{at}", replicas.len());
    [summary].into_iter().chain(replicas.iter().filter_map(problem)).collect()
}

fn group_json((group, result): &GroupResult) -> Json {
    let replicas = result.iter().flat_map(|verification| &verification.replicas);
    let replicas = replicas.map(
        |it| json!({"node": it.node.get(), "verdict": it.verdict.name(), "detail": it.detail}),
    );
    json!({
        "group": group.to_string(),
        "verdict": verdict(result).name(),
        "index": result.as_ref().ok().and_then(|it| Some(it.index?.get())),
        "replicas": replicas.collect::<Vec<_>>(),
        "error": result.as_ref().err().map(ToString::to_string),
    })
}
