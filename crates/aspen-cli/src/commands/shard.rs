//! The command `aspen shard`.

pub(super) mod auto;
pub(crate) mod resize;

use aspen_client::Client;
use aspen_core::{ControlRequest, ResizeRequest, ShardId};

use super::cluster::change;
use super::cluster::view;
use super::interrupt;
use crate::args::shard::ShardCommand;
use crate::cluster_sample::without_stale_leaders;
use crate::exit::CliError;
use crate::output::Output;

pub(super) async fn run(
    client: &Client,
    command: ShardCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    match command {
        ShardCommand::List => {
            let (status, resize) =
                (without_stale_leaders(client.status().await?), resize::last(client).await);
            view::shards(&status, resize.as_ref(), output)
        }
        ShardCommand::Show { shard } => {
            match view::shard(&without_stale_leaders(client.status().await?), shard, output)? {
                true => Ok(()),
                false => missing(shard),
            }
        }
        ShardCommand::Move { shard, from, to } => {
            change(client, ControlRequest::MoveShard { shard, from, to }, output).await
        }
        ShardCommand::Balance => change(client, ControlRequest::BalanceShards, output).await,
        ShardCommand::Resize { shards, detach, rate } => {
            let start = ResizeRequest::Start { shards, mb_per_s: rate };
            match detach {
                true => resize::request(client, start, output).await,
                false => resize::run(client, start, interrupt::signals()?, output).await,
            }
        }
        ShardCommand::Auto(args) => auto::run(client, args, output).await,
        ShardCommand::Pause => resize::request(client, ResizeRequest::Pause, output).await,
        ShardCommand::Resume => resize::request(client, ResizeRequest::Resume, output).await,
        ShardCommand::Cancel => resize::request(client, ResizeRequest::Cancel, output).await,
    }
}

fn missing(shard: ShardId) -> Result<(), CliError> {
    eprintln!("aspen: the cluster has no shard {shard}");
    Err(CliError::Negative)
}
