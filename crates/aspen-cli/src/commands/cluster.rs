//! The commands `aspen cluster` and `aspen node`.

pub(crate) mod replication;
pub(crate) mod upgrade;
pub(crate) mod verify;
pub(crate) mod view;

use aspen_client::Client;
use aspen_core::request::replication::SetVoting;
use aspen_core::{
    ClusterStatus, ControlError, ControlRequest, ControlResponse, GroupId, NodeId, NodeRecord,
};
use serde_json::json;

use crate::args::cluster::{ClusterCommand, NodeCommand};
use crate::cluster_sample::ClusterSample;
use crate::cluster_sample::without_stale_leaders;
use crate::exit::CliError;
use crate::outage::OutageProbe;
use crate::output::Output;

pub(super) async fn run(
    client: &Client,
    probe: &OutageProbe,
    command: ClusterCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    match command {
        ClusterCommand::Status => {
            let sample = ClusterSample::take(client, probe).await?;
            view::status(&sample, output)
        }
        ClusterCommand::Replication { factor, detach } => {
            replication::run(client, factor, detach, output).await
        }
        ClusterCommand::Upgrade(command) => upgrade::run(client, command, output).await,
        ClusterCommand::Verify { group } => verify::run(client, group, output).await,
        ClusterCommand::Connect { peer: peers } => {
            for peer in peers {
                expect_done(client.control(ControlRequest::ConnectPeer { peer }).await?)?;
            }
            done(output)
        }
        ClusterCommand::Init { nodes, group } => {
            let members = records(&client.status().await?, &nodes)?;
            change(client, ControlRequest::Init { group, members }, output).await
        }
        ClusterCommand::AddNode { id, learner } => add_node(client, id, learner, output).await,
        ClusterCommand::RemoveNode { id } => {
            change(client, ControlRequest::RemoveNode { node: id }, output).await
        }
        ClusterCommand::DrainNode { id, undo } => {
            change(client, ControlRequest::DrainNode { node: id, drain: !undo }, output).await
        }
        ClusterCommand::Transfer { to, group } => {
            let group = present_group(client, group).await?;
            change(client, ControlRequest::TransferLeader { group, to }, output).await
        }
        ClusterCommand::Snapshot { group } => {
            let group = present_group(client, group).await?;
            change(client, ControlRequest::TriggerSnapshot { group }, output).await
        }
    }
}

/// The group that `shard-N` stands for: each change of the number of shards makes new ones.
pub(super) async fn present_group(client: &Client, named: GroupId) -> Result<GroupId, CliError> {
    let Some(shard) = named.shard_id().filter(|_| named.generation() == 0) else {
        return Ok(named);
    };
    let mut shards = client.status().await?.shards.into_iter().flat_map(|map| map.shards);
    Ok(shards.find(|it| it.shard == shard).map_or(named, |it| it.group))
}

pub(super) async fn run_node(
    client: &Client,
    command: NodeCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    let status = without_stale_leaders(client.status().await?);
    match command {
        NodeCommand::List => view::nodes(&status, output),
        NodeCommand::Show { id } => view::node(&status, id, output),
    }
}

pub(super) async fn change(
    client: &Client,
    request: ControlRequest,
    output: &mut Output,
) -> Result<(), CliError> {
    expect_done(client.control(request).await?)?;
    done(output)
}

fn done(output: &mut Output) -> Result<(), CliError> {
    if output.is_json() { output.json(&json!({"done": true})) } else { output.line("done") }
}

fn expect_done(response: ControlResponse) -> Result<(), CliError> {
    match response {
        ControlResponse::Done => Ok(()),
        other => Err(ControlError::Bug(format!("unexpected response: {other:?}")).into()),
    }
}

async fn add_node(
    client: &Client,
    node: NodeId,
    learner: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    client.request(&SetVoting { node, votes: !learner }).await?;
    change(client, ControlRequest::AddLearner { node }, output).await
}

fn records(status: &ClusterStatus, ids: &[NodeId]) -> Result<Vec<NodeRecord>, CliError> {
    let record = |id: &NodeId| {
        let node = status.nodes.iter().find(|node| node.record.id == *id);
        node.map(|node| node.record.clone())
            .ok_or_else(|| CliError::Invalid(format!("node {id} has not joined the cluster")))
    };
    ids.iter().map(record).collect()
}
