//! The command `aspen lease`.

use aspen_client::Client;
use aspen_core::{LeaseId, LeaseStatus, Leases};
use serde_json::{Value as Json, json};

use super::input::milliseconds;
use crate::args::lease::{LeaseArgs, LeaseCommand};
use crate::exit::CliError;
use crate::output::{Cell, Output};
use crate::text;

/// Runs on the shard that was named, or on the only one.
pub(super) async fn run_in(
    client: &Client,
    args: LeaseArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    // A resize or a restore gives a lease of one shard a home, which its other keys follow.
    if let (Some(shard), LeaseCommand::KeepAlive { id }) = (args.of.shard, &args.command)
        && !id.is_private()
        && client.sharded().await?.router().shard_for_lease(*id) != shard
        && let Err(error) = client.keep_alive(vec![*id]).await
    {
        eprintln!("aspen: warning: the lease was renewed only in shard {shard}: {error}");
    }
    match args.of.shard {
        Some(shard) => run(&client.shard(shard).await?, args.command, output).await,
        None => run(client, args.command, output).await,
    }
}

async fn run(
    leases: &dyn Leases,
    command: LeaseCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    match command {
        LeaseCommand::Grant { ttl, id } => {
            let granted = leases.grant(id, milliseconds(ttl)).await?;
            let (lease, ttl_ms) = (granted.lease, granted.ttl_ms);
            match output.is_json() {
                true => output.json(&lease_json(lease, json!({"ttl_ms": ttl_ms}))),
                false => output.line(lease),
            }
        }
        LeaseCommand::KeepAlive { id } => keep_alive(leases, id, output).await,
        LeaseCommand::Revoke { id } => {
            let revoked = leases.revoke(id).await?;
            let (keys, revision) = (revoked.keys, text::revision(revoked.revision));
            match output.is_json() {
                true => output.json(&json!({"deleted": keys, "revision": revision})),
                false => output.line(format!("{keys} deleted")),
            }
        }
        LeaseCommand::Ttl { id, keys } => {
            let status = leases.time_to_live(id, keys).await?;
            match status {
                Some(status) => print_status(&status, keys, output),
                None => missing(id, output),
            }
        }
        LeaseCommand::List => list(&leases.list().await?, output),
    }
}

async fn keep_alive(leases: &dyn Leases, id: LeaseId, output: &mut Output) -> Result<(), CliError> {
    let kept = leases.keep_alive(vec![id]).await?;
    match kept.first().copied().flatten() {
        None => missing(id, output),
        Some(ttl_ms) => match output.is_json() {
            true => output.json(&lease_json(id, json!({"ttl_ms": ttl_ms}))),
            false => output.line(format!("ok, {}", seconds(ttl_ms))),
        },
    }
}

/// A lease, and what is said about it.
fn lease_json(lease: LeaseId, about: Json) -> Json {
    let mut json = json!({});
    text::insert_lease(&mut json, lease);
    if let (Json::Object(json), Json::Object(about)) = (&mut json, about) {
        json.extend(about);
    }
    json
}

fn missing(id: LeaseId, output: &mut Output) -> Result<(), CliError> {
    match output.is_json() {
        true => output.json(&lease_json(id, json!({"found": false})))?,
        false => output.line(format!("there is no lease {id}"))?,
    }
    Err(CliError::Negative)
}

fn print_status(status: &LeaseStatus, keys: bool, output: &mut Output) -> Result<(), CliError> {
    if output.is_json() {
        let named: Vec<Json> = status.keys.iter().map(text::key_json).collect();
        let shown = json!({
            "ttl_ms": status.ttl_ms,
            "remaining_ms": status.remaining_ms,
            "keys_attached": status.keys_attached,
            "keys": if keys { json!(named) } else { Json::Null },
        });
        return output.json(&lease_json(status.lease, shown));
    }
    let (remaining, ttl) = (seconds(status.remaining_ms), seconds(status.ttl_ms));
    output.line(format!("{remaining} left of {ttl}, {} keys", status.keys_attached))?;
    status.keys.iter().try_for_each(|key| output.raw_line(key.as_bytes()))?;
    match status.keys_attached - status.keys.len() as u64 {
        more if keys && more > 0 => output.line(format!("… and {more} more")),
        _ => Ok(()),
    }
}

fn list(leases: &[LeaseId], output: &mut Output) -> Result<(), CliError> {
    if output.is_json() {
        let numbers: Vec<u64> = leases.iter().map(|lease| lease.get()).collect();
        let ids: Vec<String> = leases.iter().map(ToString::to_string).collect();
        return output.json(&json!({"leases": numbers, "lease_ids": ids}));
    }
    output.column("lease_id", leases.iter().map(|lease| Cell::json(lease.to_string())))
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03} s", ms / 1_000, ms % 1_000)
}

#[cfg(test)]
mod tests;
