//! Workloads: what clients do to a store during faults, and the invariants that must hold.
//!
//! A [`Workload`] does not depend on what serves it: it sees a [`KeyValueStore`], a clock and a
//! seeded source of randomness. It runs in three phases: `prepare` writes the initial state, `run`
//! is one client's loop (several run at once), `check` reads everything back after the faults have
//! stopped. What clients see is also checked at once where possible, so that a violation is found
//! near its cause.
//!
//! * A write that returned an error has not happened, or may have happened, or may still happen:
//!   every check allows all that an unknown outcome allows, and nothing more.
//! * Each workload has its own keys below a prefix and a NUL byte, which keeps them in one
//!   partition of the key space and apart from those of other workloads. Those that test
//!   transactions over several shards have many such prefixes.
//! * The same seed makes the same choices: randomness comes from [`SeededRandom`] and time from
//!   [`aspen_core::runtime`].

mod abandon;
mod append_once;
mod attempt;
mod bank;
mod collections;
mod contention;
#[cfg(madsim)]
mod continuous_backup;
mod coordination;
mod counter;
#[cfg(madsim)]
mod expiry;
mod guard;
mod indexes;
mod key_history;
mod key_space;
mod leases;
mod ledger;
#[cfg(madsim)]
pub(crate) mod lifecycle;
mod lists;
mod locks;
mod mixed;
mod phantom;
mod pins;
mod random;
mod range;
mod register;
mod retry;
mod ring;
mod runs;
mod serializability;
mod sharded_bank;
mod sharded_lists;
mod sharded_phantom;
mod sharded_ring;
mod sharded_watch;
mod shop;
mod sideband;
mod snapshot;
mod stop;
mod tally;
mod time_series;
mod transactions;
mod watching;
mod write_during_read;
mod write_outcome;

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{KeyValueStore, Pins, Watch};
use async_trait::async_trait;

use crate::check::Violation;
use crate::history::{ClientId, Recorder};

pub use random::SeededRandom;
pub use stop::Stop;

use append_once::AppendOnce;
use bank::Bank;
use contention::Contention;
use coordination::Coordination;
use counter::Counter;
use indexes::Indexes;
use leases::LeaseWorkload;
use locks::Locks;
use mixed::Mixed;
use phantom::Phantom;
use pins::PinWorkload;
use range::Range;
use register::Register;
use ring::Ring;
use serializability::Serializability;
use sharded_bank::ShardedBank;
use sharded_lists::ShardedLists;
use sharded_phantom::ShardedPhantom;
use sharded_ring::ShardedRing;
use sharded_watch::ShardedWatch;
use shop::Shop;
use sideband::Sideband;
use time_series::TimeSeriesWorkload;
use transactions::Transactions;
use watching::WatchWorkload;
use write_during_read::WriteDuringRead;

/// The environment of one client of a workload.
pub struct Context {
    /// Which client this is.
    pub client: ClientId,
    /// How many clients with write rights run the workload; their ids are below this number.
    pub clients: u64,
    /// The store as this client reaches it.
    pub store: Arc<dyn KeyValueStore>,
    /// Watches of the store, as this client reaches them.
    pub watch: Arc<dyn Watch>,
    /// The store's leases and pins, as this client reaches them.
    pub leases: Arc<dyn Pins>,
    /// The client underneath, which reaches the shards one by one.
    #[cfg(madsim)]
    pub connection: aspen_client::Client,
    /// The etcd keyspace, if the nodes have gateways.
    #[cfg(madsim)]
    pub(crate) etcd: Option<Arc<crate::sim::etcd_client::EtcdClient>>,
    /// How long the store keeps its history.
    pub history: Duration,
    /// Records operations on single keys; all clients share one history.
    pub recorder: Recorder,
    /// The source of this client's random choices.
    pub random: SeededRandom,
    /// Set when the clients are to stop.
    pub stop: Stop,
}

/// The number of the client to which the simulator gives only read rights.
pub(crate) const READ_ONLY_CLIENT: u64 = 800;

/// The number of the client that the simulator limits to the prefixes of [`scoped_ticket`].
#[cfg(madsim)]
pub(crate) const SCOPED_CLIENT: u64 = 801;

#[cfg(madsim)]
pub(crate) fn scoped_ticket() -> aspen_core::request::access::IssueTicket {
    use aspen_core::request::access::IssueTicket;
    let ticket = IssueTicket::new("scoped", aspen_core::Rights::Write, ["indexes/", "tenants/"]);
    IssueTicket { id: aspen_core::TicketId::new(*b"named\0\0\0scoped-1"), ..ticket }
}

impl Context {
    fn may_write(&self) -> bool {
        self.client.0 != READ_ONLY_CLIENT
    }
}

/// Creates a new client with the given number.
pub type Connect<'a> = dyn Fn(u64) -> Context + Sync + 'a;

/// The operations of clients and the invariant that must hold. One value serves one run: it
/// remembers what was acknowledged.
#[async_trait]
pub trait Workload: Send + Sync {
    /// The name by which [`named`] finds it.
    fn name(&self) -> &'static str;

    /// Writes the initial state. Retries until it succeeds; called before any client runs.
    ///
    /// # Errors
    /// The store did not serve for minutes, or said something impossible.
    async fn prepare(&self, context: &Context) -> Result<(), Violation>;

    /// One client's loop until `context.stop` is set; runs during faults.
    ///
    /// # Errors
    /// What the client saw breaks the invariant.
    async fn run(&self, context: Context) -> Result<(), Violation>;

    /// Checks that no operation starves, using new clients. Only the simulator calls it, after the
    /// repair and before [`Workload::check`].
    ///
    /// # Errors
    /// An operation starved, or a client saw something that breaks the invariant.
    async fn check_fairness(&self, _connect: &Connect<'_>) -> Result<(), Violation> {
        Ok(())
    }

    /// Reads everything back and checks it, after the faults have stopped and the cluster serves.
    ///
    /// # Errors
    /// What was found breaks the invariant, or the store did not serve for minutes.
    async fn check(&self, context: &Context) -> Result<(), Violation>;
}

/// A new instance of every workload.
pub fn all() -> Vec<Arc<dyn Workload>> {
    let mut workloads = parts("");
    workloads.push(mixed("mixed-"));
    #[cfg(madsim)]
    workloads.push(Arc::new(continuous_backup::BackupWorkload::new("")));
    #[cfg(madsim)]
    workloads.push(Arc::new(lifecycle::Lifecycle::new()));
    workloads.push(Arc::new(Contention::new()));
    #[cfg(madsim)]
    workloads.push(Arc::new(expiry::ExpiryWorkload::default()));
    workloads.push(Arc::new(Shop::default()));
    workloads.push(Arc::new(collections::DroppedCollections::default()));
    workloads.push(Arc::new(TimeSeriesWorkload::default()));
    workloads
}

/// A new instance of the workload `mixed`, with `before` in front of its keys.
pub fn mixed(before: &str) -> Arc<dyn Workload> {
    Arc::new(Mixed::new("mixed", parts(before)))
}

/// A new instance of the workload `sharded_lists` that also runs SQL through a real client.
pub fn lists_with_sql(client: aspen_client::Client) -> Arc<dyn Workload> {
    Arc::new(ShardedLists::new("", Some(client)))
}

/// A new instance of the workload of this name; `None` when there is none.
pub fn named(name: &str) -> Option<Arc<dyn Workload>> {
    let others = [etcd(), background("liveness"), background("overload"), background("slow_links")];
    all().into_iter().chain(others).find(|workload| workload.name() == name)
}

/// The safety checks that run beside the simulator's checks of liveness.
fn background(name: &'static str) -> Arc<dyn Workload> {
    Arc::new(Mixed::new(name, vec![Arc::new(Register::new("")), Arc::new(LeaseWorkload::new(""))]))
}

/// The checks that the simulator also runs through etcd gateways.
fn etcd() -> Arc<dyn Workload> {
    let parts: [Arc<dyn Workload>; 3] = [
        Arc::new(Register::new("")),
        Arc::new(WatchWorkload::new("")),
        Arc::new(LeaseWorkload::new("")),
    ];
    Arc::new(Mixed::new("etcd", parts.into()))
}

/// The workloads that `mixed` combines, with `before` in front of its key prefix.
fn parts(before: &str) -> Vec<Arc<dyn Workload>> {
    vec![
        Arc::new(Register::new(before)),
        Arc::new(Register::with_lease_reads(before)),
        Arc::new(Ring::new(before)),
        Arc::new(Bank::new(before)),
        Arc::new(Counter::new(before)),
        Arc::new(AppendOnce::new(before)),
        Arc::new(Range::new(before)),
        Arc::new(Phantom::new(before)),
        Arc::new(WriteDuringRead::new(before)),
        Arc::new(Sideband::new(before)),
        Arc::new(WatchWorkload::new(before)),
        Arc::new(LeaseWorkload::new(before)),
        Arc::new(PinWorkload::new(before)),
        Arc::new(Locks::new(before)),
        Arc::new(Coordination::new(before)),
        Arc::new(Transactions::new(before)),
        Arc::new(Serializability::new(before)),
        Arc::new(ShardedBank::new(before)),
        Arc::new(ShardedLists::new(before, None)),
        Arc::new(ShardedPhantom::new(before)),
        Arc::new(ShardedRing::new(before)),
        Arc::new(ShardedWatch::new(before)),
        Arc::new(Indexes::new(before)),
    ]
}

#[cfg(all(test, not(madsim)))]
mod tests;
