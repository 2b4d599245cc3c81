//! The command line: commands, options and their help texts.

pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod cluster;
pub(crate) mod coordination;
pub(crate) mod data;
pub(crate) mod document;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod operator;
pub(crate) mod queue;
mod row_format;
pub(crate) mod serve;
pub(crate) mod shard;
pub(crate) mod sql;
pub(crate) mod table;
pub(crate) mod ts;
pub(crate) mod watch;

use std::path::PathBuf;
use std::time::Duration;

use aspen_core::{InvalidRequest, Position};
use aspen_layers::Namespace;
pub(crate) use aspen_text::duration::parse_duration;
use clap::{Args, Parser, Subcommand};

use self::backup::{BackupArgs, RestoreArgs};
use self::bench::BenchArgs;
use self::cluster::{ClusterCommand, NodeCommand, TicketArgs};
use self::coordination::{ElectArgs, LockArgs};
use self::data::{ExportArgs, ImportArgs};
use self::document::{DocCommand, ExplainArgs, IndexCommand};
use self::kv::KvCommand;
use self::lease::LeaseArgs;
use self::operator::{Discover, DoctorArgs, TopArgs};
use self::queue::QueueCommand;
use self::row_format::ChosenRowFormat;
use self::serve::{ServeArgs, UiArgs};
use self::shard::{OneShard, ShardCommand};
use self::sql::SqlArgs;
use self::table::TableCommand;
use self::ts::TsCommand;
use self::watch::WatchArgs;

const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  failure, the cluster is unavailable, or the output pipe was closed
  2  invalid usage or input
  3  negative result: key not found, comparison failed, or conflict
  4  denied: the ticket lacks the required rights
  5  unknown outcome: the write may have been applied

Diagnostics: set ASPEN_LOG to error, warn, info, debug or trace. If TRACEPARENT is set, requests
join that trace.";

/// Aspen: an ordered, transactional, replicated key-value store.
#[derive(Debug, Parser)]
#[command(name = "aspen", version = aspen_client::version::long_version())]
#[command(after_help = EXIT_CODES, propagate_version = true)]
#[command(mut_subcommands = |command| row_format::add_flag("", command))]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    // Before `command`, which takes the matches that this reads.
    #[command(flatten)]
    pub(crate) format: ChosenRowFormat,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The options of every command.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct GlobalArgs {
    /// The cluster's ticket (`aspen…`). It contains a secret, so treat it like a password.
    #[arg(long, global = true, env = "ASPEN_TICKET", hide_env_values = true)]
    pub(crate) ticket: Option<String>,
    /// Read the ticket from this file. Overrides --ticket and ASPEN_TICKET.
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) ticket_file: Option<PathBuf>,
    /// Discover the cluster using its cookie instead of a ticket, with full rights. Discovery takes
    /// a second or two; `aspen --discover lan ticket` prints a ticket to use in later commands.
    #[arg(long, global = true, value_name = "WHERE")]
    pub(crate) discover: Option<Discover>,
    /// Read the cluster's cookie for --discover from this file (default: ASPEN_COOKIE_FILE or
    /// ASPEN_COOKIE).
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) cookie_file: Option<PathBuf>,
    /// Connect through this relay server (`https://…`) instead of the ticket's, for example at the
    /// end of an SSH tunnel.
    #[arg(
        long,
        global = true,
        value_name = "URL",
        env = "ASPEN_RELAY_URL",
        hide_env_values = true
    )]
    pub(crate) relay_url: Option<String>,
    /// Keep locks, elections, queues, tables, documents and time series under this prefix (default:
    /// ASPEN_NAMESPACE). A ticket that is limited to prefixes needs it. Keys are never prefixed.
    #[arg(long, global = true, value_name = "PREFIX")]
    pub(crate) namespace: Option<Namespace>,
    /// Print JSON instead of tables.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Timeout for each request, including retries, in seconds or with a unit (500ms, 10s, 2m). The
    /// default is 10s, or 60s for import, export and cluster changes. A SQL query may run for 5s by
    /// default once it reaches a node. The defaults do not end a transfer that is making progress.
    #[arg(long, global = true, value_parser = parse_duration)]
    pub(crate) timeout: Option<Duration>,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Read and write keys.
    Kv {
        /// Read the etcd keyspace instead. It is written only through an etcd gateway.
        #[arg(long, global = true)]
        etcd: bool,
        #[command(subcommand)]
        command: KvCommand,
    },
    /// Run a transaction from a script or JSON. Exits with 3 if a comparison fails.
    #[command(after_help = crate::txn::HELP)]
    Txn {
        /// The transaction file, or `-` for standard input.
        file: PathBuf,
    },
    /// Run a read-only SQL query over keys, collections and typed tables.
    #[command(after_help = self::sql::VIEWS)]
    Sql(SqlArgs),
    /// Store and query time series.
    #[command(subcommand)]
    Ts(TsCommand),
    /// Watch keys and print changes as they happen.
    Watch(WatchArgs),
    /// Discard history before a position. Reads and watches of earlier revisions then fail as
    /// compacted.
    Compact {
        /// The oldest revision to keep readable. With multiple shards, give one revision per shard
        /// (0:17,1:42), as printed by `aspen watch --progress`.
        #[arg(value_name = "POSITION")]
        position: Position,
        #[command(flatten)]
        of: OneShard,
    },
    /// Grant, renew and revoke leases.
    Lease(LeaseArgs),
    /// Store and query collections of JSON documents.
    #[command(subcommand, after_help = self::document::TEXTS)]
    Doc(DocCommand),
    /// Create, build and check indexes on a document collection.
    #[command(subcommand)]
    Index(IndexCommand),
    /// Show the query plan for a document query.
    #[command(after_help = self::document::TEXTS)]
    Explain(ExplainArgs),
    /// Run a command while holding a lock.
    ///
    /// ASPEN_LOCK_TOKEN is set in the command's environment. It is a fencing token: it increases
    /// with each holder, so other systems can reject stale writes. If the lock is lost, the command
    /// is killed. `aspen lock` exits with the command's exit code, or with 128 + n if signal n
    /// terminated it.
    Lock(LockArgs),
    /// Campaign in an election and lead until interrupted, or observe the leader.
    Elect(ElectArgs),
    /// List the holders and waiters of locks.
    Locks,
    /// List the leaders and candidates of elections.
    Elections,
    /// Inspect queues, send messages and retry dead letters.
    #[command(subcommand)]
    Queue(QueueCommand),
    /// List and scan typed tables.
    #[command(subcommand)]
    Table(TableCommand),
    /// List unfinished drops, index builds and retention runs, and the commands that finish them.
    Operations,
    /// Monitor nodes, groups, shards and keys in the terminal.
    Top(TopArgs),
    /// Serve the web console on this machine, and print a link to it.
    Ui(UiArgs),
    /// Serve the HTTP API, and print its URL.
    ///
    /// Each request sends its own ticket as a bearer token. The server's ticket is used only to
    /// find the nodes, so read rights are enough. /openapi.yaml describes the routes.
    Serve(ServeArgs),
    /// Diagnose a cluster or a data directory and suggest fixes.
    #[command(after_help = self::operator::DOCTOR_EXIT_CODES)]
    Doctor(DoctorArgs),
    /// Inspect and manage the cluster.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// List and inspect nodes.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Inspect and move shards, or change the shard count.
    #[command(subcommand)]
    Shard(ShardCommand),
    /// Print a new ticket with the same or fewer rights, or manage named tickets.
    Ticket(TicketArgs),
    /// Bulk-load records from a file.
    Import(Box<ImportArgs>),
    /// Export keys and values to a file, at a single revision.
    Export(ExportArgs),
    /// Write a consistent backup of the whole store to a file.
    ///
    /// The backup covers all shards and includes versions, revisions and leases. Clients can keep
    /// writing while it runs.
    #[command(after_help = self::backup::EXAMPLES)]
    Backup(BackupArgs),
    /// Restore a backup into an empty cluster.
    ///
    /// The cluster may have a different shard count. Its revisions continue above those in the
    /// backup. It rejects other writes until the restore finishes. All of its nodes must run this
    /// version.
    Restore(RestoreArgs),
    /// Benchmark the cluster with closed-loop clients.
    Bench(BenchArgs),
    /// Write the man pages to a directory.
    Manual {
        /// The output directory.
        dir: PathBuf,
    },
    /// Print a shell completion script.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

impl Cli {
    /// Returns the namespace of a command that uses a layer. Others refuse the flag, because
    /// their users might expect it to prefix keys.
    pub(crate) fn namespace(&self) -> Result<Namespace, InvalidRequest> {
        let uses_layers = match &self.command {
            Command::Doc(_) | Command::Index(_) | Command::Explain(_) => true,
            Command::Ts(_) | Command::Lock(_) | Command::Elect(_) => true,
            Command::Sql(_) | Command::Queue(_) | Command::Table(_) => true,
            Command::Locks | Command::Elections | Command::Operations => true,
            Command::Serve(_) | Command::Ui(_) => true,
            Command::Kv { etcd: false, command: KvCommand::Del(args) } => {
                args.prefix.is_some() || args.range.is_some() || args.all
            }
            // It confines their keys.
            Command::Txn { .. } | Command::Kv { etcd: false, command: KvCommand::Txn { .. } } => {
                true
            }
            Command::Watch(args) => args.table.is_some() || args.collection.is_some(),
            Command::Import(args) => args.collection.is_some(),
            Command::Export(ExportArgs { collection, .. })
            | Command::Restore(RestoreArgs { collection, .. }) => collection.is_some(),
            _ => false,
        };
        match &self.global.namespace {
            Some(namespace) if uses_layers => Ok(namespace.clone()),
            Some(_) => Err(InvalidRequest::new(
                "--namespace applies to doc, index, explain, ts, lock, elect and --collection, \
                 and to sql, queue, table, locks, elections, operations, serve, ui, txn and \
                 kv del --prefix; give keys in full",
            )),
            None => {
                let variable = std::env::var_os("ASPEN_NAMESPACE").filter(|_| uses_layers);
                Namespace::new(variable.unwrap_or_default().into_encoded_bytes())
            }
        }
    }
}

#[cfg(test)]
mod tests;
