//! The command `aspen kv`.

pub(crate) mod outcome;
pub(crate) mod read;
pub(crate) mod scan;
pub(crate) mod value;
pub(crate) mod write;

use aspen_core::KeyValueStore;
use aspen_layers::Namespace;

use self::read::LeaseSource;
use super::txn;
use crate::args::kv::KvCommand;
use crate::exit::CliError;
use crate::output::Output;

/// `namespace` is `None` in the etcd keyspace, which has no layers.
pub(super) async fn run(
    store: &dyn KeyValueStore,
    namespace: Option<&Namespace>,
    leases: LeaseSource<'_>,
    command: KvCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    match command {
        KvCommand::Get(args) if args.prefix => scan::get_prefixes(store, args, output).await,
        KvCommand::Get(args) => read::get(store, leases, args, output).await,
        KvCommand::Ttl { key, encoding } => {
            read::ttl(store, leases, encoding.key(&key)?, output).await
        }
        KvCommand::Incr { key, by, encoding } => {
            write::incr(store, encoding.key(&key)?, by, output).await
        }
        KvCommand::Set(args) => write::set(store, args, output).await,
        KvCommand::Expire(args) => write::expire(leases, args, output).await,
        KvCommand::Del(args) => write::del(store, namespace, args, output).await,
        KvCommand::Scan(args) => scan::scan(store, args, output).await,
        KvCommand::Cas(args) => write::cas(store, args, output).await,
        KvCommand::Txn { file } => txn::run(store, namespace, &file, output).await,
    }
}

/// Runs a command in the shards, or in the etcd keyspace.
pub(super) async fn run_in(
    client: &aspen_client::Client,
    namespace: &Namespace,
    is_etcd: bool,
    command: KvCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    if !is_etcd {
        return run(client, Some(namespace), LeaseSource::Cluster(client), command, output).await;
    }
    let missing = "the cluster has no etcd keyspace; start a node with --etcd-listen-client-urls";
    let keyspace = client.etcd_keyspace().await?;
    let keyspace = keyspace.ok_or_else(|| CliError::Invalid(missing.to_owned()))?;
    run(&keyspace, None, LeaseSource::Group(&keyspace), command, output).await
}

#[cfg(test)]
mod tests;
