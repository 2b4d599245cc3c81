//! A client that must be served in time, and whose lease must last while it is renewed.

use std::cell::Cell;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::sim::{sleep, sleep_until};
use aspen_core::runtime::{now, timeout};
use aspen_core::{
    Consistency, GroupId, Key, KeyRange, LeaseId, NodeId, Operation, ReadRequest, ScanRequest,
    Value, WriteCommand,
};
use aspen_sharding::{Router, ShardCount};
use aspen_txn::CommitOptions;

use super::{EVENTUALLY, Rules};
use crate::check::Violation;
use crate::sim::cluster::SimCluster;
use crate::sim::etcd_client::EtcdClient;
use crate::sim::run::Target as Store;
use crate::workload::SeededRandom;

/// The number of the native probes' client.
pub(super) const PROBE_CLIENT: u64 = 100;

/// A request that takes longer has stalled.
pub(super) const PROMPT: Duration = Duration::from_millis(500);

const ROUND_PAUSE: Duration = Duration::from_millis(300);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// More split votes than this are a livelock, and earn no more time.
const SPLIT_VOTES_MAX: u64 = 4;

const SERVES: &str = "a healthy majority serves in time";
const LEASE_LASTS: &str = "a lease that is renewed does not expire";

type Attempt<T> = Result<T, Box<dyn Error>>;

/// Uses one shard, all shards at once, or one etcd gateway.
pub(super) struct Probe<'a> {
    cluster: &'a SimCluster,
    rules: &'a Rules,
    name: String,
    store: Arc<dyn Store>,
    /// The groups that it uses, each with a partition of keys.
    partitions: Vec<(GroupId, String)>,
    requests: Cell<u32>,
    stalls: Cell<u32>,
}

impl<'a> Probe<'a> {
    pub(super) fn all(
        cluster: &'a Arc<SimCluster>,
        client: &Client,
        rules: &'a Rules,
        is_healthy: impl Fn(NodeId) -> bool,
    ) -> Vec<Self> {
        let probe = |name: String, store: Arc<dyn Store>, partitions: &[(GroupId, String)]| {
            let (partitions, (requests, stalls)) = (partitions.to_vec(), Default::default());
            Self { cluster, rules, name, store, partitions, requests, stalls }
        };
        let (native, mut shards) = (Arc::new(client.clone()), partitions(cluster));
        shards.retain(|(group, _)| !rules.failed.contains(group));
        let mut probes = Vec::new();
        for shard in shards.chunks(1) {
            probes.push(probe(shard[0].0.to_string(), native.clone(), shard));
        }
        if shards.len() > 1 {
            probes.push(probe("all shards".to_owned(), native, &shards));
        }
        for node in cluster.living().iter().map(|machine| machine.node) {
            let (random, gateway) = (SeededRandom::new(0), Some(node));
            let etcd = Arc::new(EtcdClient { cluster: cluster.clone(), random, gateway });
            let keyspace = [(GroupId::ETCD, "probe\0".to_owned())];
            let probe = probe(format!("gateway {node}"), etcd, &keyspace);
            let must_serve = is_healthy(node) && !rules.failed.contains(&GroupId::ETCD);
            probes.extend(must_serve.then_some(probe));
        }
        probes
    }

    pub(super) async fn run(&self) -> Result<(), Violation> {
        let ttl_ms = 1_000 + self.cluster.setup.seed % 2 * 1_000;
        let held = self.grant("held", ttl_ms).await?;
        let abandoning = async {
            let lease = self.grant("abandoned", ttl_ms).await?;
            let until_onset = self.rules.onset.saturating_duration_since(now());
            let lost = timeout(until_onset, renew(&*self.store, lease, ttl_ms)).await;
            lost.map_or(Ok(()), Err)
        };
        let checking = async {
            futures_util::try_join!(abandoning, self.rounds())?;
            self.check_leases().await
        };
        let verdict = tokio::select! {
            biased;
            lost = renew(&*self.store, held, ttl_ms) => Err(lost),
            verdict = checking => verdict,
        };
        verdict.map_err(|broken| Violation {
            detail: format!("{}: {}", self.name, broken.detail),
            ..broken
        })
    }

    /// Writes, reads and scans until the end of the trial.
    async fn rounds(&self) -> Result<(), Violation> {
        while now() < self.rules.end {
            let name = format!("round-{}", self.requests.get());
            self.served("a write", async || self.put(&name, None).await).await?;
            self.count(&name).await?;
            if self.partitions[0].0 != GroupId::ETCD {
                self.served("a snapshot read", async || self.read_twice(&name).await).await?;
            }
            // No cache can answer for keys that were never read, so this goes to the disk.
            let range = KeyRange::prefix(self.keys(&name)[0].successor());
            let scan = async || Ok(self.store.scan(ScanRequest::new(range.clone())).await?);
            self.served("a scan", scan).await?;
            sleep(ROUND_PAUSE).await;
        }
        let (requests, stalls) = (self.requests.get(), self.stalls.get());
        if self.rules.has_healthy_majority && stalls > requests / 4 {
            let detail = format!("{stalls} of {requests} requests took more than {PROMPT:?}");
            return Err(Violation::new("a healthy majority keeps serving", detail));
        }
        Ok(())
    }

    async fn check_leases(&self) -> Result<(), Violation> {
        while self.count("abandoned").await? > 0 {
            if now() > self.rules.end + EVENTUALLY {
                return Err(Violation::new("a lease that is not renewed expires", "it has keys"));
            }
            sleep(ROUND_PAUSE).await;
        }
        if self.count("held").await? < self.partitions.len() {
            return Err(Violation::new(LEASE_LASTS, "a key is gone"));
        }
        Ok(())
    }

    /// Grants a lease with a key in each group, and returns right after its first renewal.
    async fn grant(&self, name: &str, ttl_ms: u64) -> Result<LeaseId, Violation> {
        let granting = async || {
            let lease = self.store.grant_for(&self.keys(name)[0], ttl_ms).await?.lease;
            self.put(name, Some(lease)).await?;
            self.store.keep_alive(vec![lease]).await?[0].ok_or("it has expired")?;
            Ok(lease)
        };
        self.served("a grant", granting).await
    }

    async fn put(&self, name: &str, lease: Option<LeaseId>) -> Attempt<()> {
        let value = Value::new(vec![0; self.rules.value_bytes])?;
        let put = |key| Operation::Put { key, value: value.clone(), lease };
        let operations = self.keys(name).into_iter().map(put).collect();
        self.store.write(WriteCommand::Batch { operations }).await?;
        Ok(())
    }

    /// Reads as a transaction does: from the leader, and then from any replica.
    async fn read_twice(&self, name: &str) -> Attempt<()> {
        let keys = self.keys(name)[..1].to_vec();
        let read = |consistency| self.store.read(ReadRequest { keys: keys.clone(), consistency });
        let revision = read(Consistency::Linearizable).await?.revision;
        read(Consistency::AtRevision(revision)).await?;
        Ok(())
    }

    /// Returns how many keys of this name exist.
    async fn count(&self, name: &str) -> Result<usize, Violation> {
        let request = ReadRequest { keys: self.keys(name), consistency: Consistency::Linearizable };
        let reply = self.served("a read", async || Ok(self.store.read(request.clone()).await?));
        Ok(reply.await?.values.iter().flatten().count())
    }

    fn keys(&self, name: &str) -> Vec<Key> {
        let key = |(_, partition): &(_, String)| format!("{partition}{}/{name}", self.name);
        self.partitions.iter().map(key).map(|key| Key::new(key).expect("it is short")).collect()
    }

    /// Retries a request until it succeeds, and checks how long that took.
    async fn served<T>(
        &self,
        what: &str,
        attempt: impl AsyncFn() -> Attempt<T>,
    ) -> Result<T, Violation> {
        let terms = || self.partitions.iter().map(|(group, _)| self.cluster.term(*group));
        let (began, before, mut error) = (now(), terms().collect::<Vec<_>>(), None);
        let retrying = async {
            loop {
                match attempt().await {
                    Ok(answer) => return answer,
                    Err(failed) => error = Some(failed.to_string()),
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        let (answer, took) = (timeout(EVENTUALLY, retrying).await, now() - began);
        self.requests.set(self.requests.get() + 1);
        self.stalls.set(self.stalls.get() + u32::from(took > PROMPT));
        let elections = terms().zip(before).map(|(now, before)| now.saturating_sub(before)).max();
        let allowed = self.allowed(elections.unwrap_or_default());
        answer.ok().filter(|_| took <= allowed).ok_or_else(|| {
            let detail = format!("{what} took {took:?} of {allowed:?}; last error: {error:?}");
            Violation::new(SERVES, detail)
        })
    }

    fn allowed(&self, elections: u64) -> Duration {
        let split_votes = elections.saturating_sub(1).min(SPLIT_VOTES_MAX);
        // Only a cross-shard write locks keys, and only a failover leaves them locked.
        let may_lock = self.partitions.len() > 1 && elections > 0;
        let extra_ms = split_votes * self.cluster.setup.raft.election_ms_max
            + if may_lock { CommitOptions::default().lock_ms } else { 0 };
        self.rules.bound + Duration::from_millis(extra_ms)
    }
}

/// Returns a partition of each shard.
pub(super) fn partitions(cluster: &SimCluster) -> Vec<(GroupId, String)> {
    let count = ShardCount::new(cluster.setup.shards).expect("the setup has a valid count");
    let of_shard = |shard| {
        let mut names = (0..).map(|number| format!("probe-{number}\0"));
        let name = names.find(|name| Router::new(count).shard_for_key(name.as_bytes()) == shard);
        (GroupId::shard(shard), name.expect("the names do not end"))
    };
    count.shards().map(of_shard).collect()
}

/// Renews a lease three times per TTL, and retries after errors. Returns only if it has expired.
pub(super) async fn renew(store: &dyn Store, lease: LeaseId, ttl_ms: u64) -> Violation {
    loop {
        let next = now() + Duration::from_millis(ttl_ms / 3);
        match store.keep_alive(vec![lease]).await.as_deref() {
            Ok([Some(_)]) => sleep_until(next).await,
            Ok(_) => return Violation::new(LEASE_LASTS, format!("lease {lease} of {ttl_ms} ms")),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}
