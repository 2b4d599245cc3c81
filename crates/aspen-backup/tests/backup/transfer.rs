//! Stores that are copied into others while they are written to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{BackupError, Progress, Transfer, TransferStart};
use aspen_core::{
    KeyValue, LeaseId, Leases, LoadId, LoadStep, Operation, Participant, Revision, ShardId, Watch,
    WatchRequest, WriteCommand, runtime,
};
use futures_util::FutureExt;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::round_trip::{Step, name, run, step};
use crate::shaky_shard::{shaky, shaky_with};
use crate::support::{Shards, key, value};

type Revisions = BTreeMap<ShardId, Revision>;

/// What others do meanwhile.
#[derive(Clone, Debug)]
enum Change {
    Step(Step),
    /// A lease begins again with another TTL, and gets a key.
    Regrant(u64, u64, u8),
    Revoke(u64),
    Wait(u64),
}

fn change() -> impl Strategy<Value = Change> {
    let ttl_ms = || prop_oneof![Just(1_000u64), Just(1_500), Just(90_000)];
    prop_oneof![
        12 => step().prop_map(Change::Step),
        2 => (0u8..24, ttl_ms()).prop_map(|(key, ttl)| Change::Step(Step::SetTtl(key, ttl))),
        3 => (1u64..5, ttl_ms(), 0u8..24).prop_map(|(a, b, c)| Change::Regrant(a, b, c)),
        1 => (1u64..5).prop_map(Change::Revoke),
        3 => (1u64..400).prop_map(Change::Wait),
    ]
}

async fn change_store(store: &Shards, changes: Vec<Change>) {
    for change in changes {
        match change {
            Change::Step(step) => run(store, step).await,
            Change::Regrant(lease, ttl_ms, number) => {
                let lease = LeaseId::new(lease);
                let _ = store.whole.revoke(lease).await;
                let _ = store.whole.grant(Some(lease), ttl_ms).await;
                let (key, value, lease) = (name(number), value("leased again"), Some(lease));
                let operations = vec![Operation::Put { key, value, lease }];
                let written = aspen_core::KeyValueStore::write(
                    &store.whole,
                    WriteCommand::Batch { operations },
                );
                written.await.unwrap();
            }
            Change::Revoke(lease) => drop(store.whole.revoke(LeaseId::new(lease)).await),
            Change::Wait(ms) => runtime::sleep(Duration::from_millis(ms)).await,
        }
        runtime::sleep(Duration::from_millis(1)).await;
    }
}

/// How long the transfer goes on, in milliseconds, before its caller gives up waiting; and whether
/// the whole transfer is lost then.
type Leg = (u64, bool);

fn revisions(store: &Shards) -> Revisions {
    let shards = store.stores.iter().zip(0..);
    shards.map(|(store, shard)| (ShardId::new(shard), store.revision())).collect()
}

/// Transfers with all their interruptions. Answers the last one, and its number.
async fn transfer(old: &Shards, new: &Shards, legs: Vec<Leg>, seed: u64) -> (Transfer, u64) {
    let (source, target) = (shaky(old, seed), shaky(new, !seed));
    let mut start = TransferStart { after: revisions(old), is_copied: false };
    let progress = Arc::new(Progress::default());
    let mut number = 1;
    let begin = |number, start| Transfer::begin(&source, &target, number, start, &progress);
    let mut transfer = begin(number, start.clone()).await.unwrap();
    for (ms, is_lost) in legs {
        let mut copied = None;
        let mut observe = |revisions: &Revisions| copied = Some(revisions.clone());
        let following = transfer.follow(&mut observe);
        let ended = runtime::timeout(Duration::from_millis(ms), following).await;
        assert!(ended.is_err(), "{ended:?}");
        if let Some(after) = copied {
            start = TransferStart { after, is_copied: true };
        }
        if is_lost {
            number += 1;
            // The new one begins before the old one is gone.
            let next = begin(number, start.clone()).await.unwrap();
            drop(std::mem::replace(&mut transfer, next));
        }
    }
    (transfer, number)
}

/// Closes the old shards, copies the rest, and opens the new ones.
async fn switch(old: &Shards, new: &Shards, mut transfer: Transfer, number: u64) -> Revision {
    let load = LoadId::of_resize(number);
    for store in &old.stores {
        store.load(LoadStep::Close { load }).await.unwrap();
        while store.load(LoadStep::Seal { load }).await.is_err() {
            runtime::sleep(Duration::from_millis(1)).await;
        }
    }
    let last = revisions(old);
    // It may be given up and tried again.
    let first = runtime::timeout(Duration::from_millis(5), transfer.finish(&last)).await;
    let revision = match first {
        Ok(finished) => finished.unwrap(),
        Err(_) => transfer.finish(&last).await.unwrap(),
    };
    assert!(
        transfer.sources().iter().all(|it| (it.copied_permille, it.lag_revisions) == (1_000, 0))
    );
    for store in &new.stores {
        store.load(LoadStep::Open { load, revision }).await.unwrap();
        assert_eq!(store.revision(), revision);
        assert!(old.stores.iter().all(|old| old.revision() < revision));
    }
    revision
}

/// The leases of clients in a shard, with their TTLs.
fn leases(store: &aspen_core::MemoryStore) -> BTreeMap<LeaseId, u64> {
    let all = store.granted_leases().into_iter().map(|(granted, ttl)| (granted.lease, ttl));
    all.filter(|(lease, _)| !lease.is_private()).collect()
}

/// The leases that were in force at their old homes are in force at their new ones, with their
/// TTLs. Elsewhere there is no other, unless it has a key.
async fn check_leases(old: &Shards, new: &Shards) {
    let home =
        |shards: &Shards, lease| usize::from(shards.whole.router().shard_for_lease(lease).get());
    let mut in_force = BTreeMap::new();
    for (place, store) in old.stores.iter().enumerate() {
        in_force.extend(leases(store).into_iter().filter(|(it, _)| home(old, *it) == place));
    }
    for (place, store) in new.stores.iter().enumerate() {
        let found = leases(store);
        for (lease, ttl_ms) in in_force.iter().filter(|(lease, _)| home(new, **lease) == place) {
            assert_eq!(found.get(lease), Some(ttl_ms), "{lease} in shard {place}");
        }
        for (lease, ttl_ms) in found {
            let status = store.time_to_live(lease, false).await.unwrap().unwrap();
            match in_force.get(&lease) {
                Some(expected) => assert_eq!(ttl_ms, *expected, "{lease} in shard {place}"),
                None => assert!(status.keys_attached > 0, "{lease} in shard {place}"),
            }
        }
    }
}

/// Every key with its shared lease, or the TTL of its own.
async fn keys(store: &Shards) -> Vec<(KeyValue, Option<u64>)> {
    let mut found = Vec::new();
    for store in &store.stores {
        let ttls: BTreeMap<LeaseId, u64> =
            store.granted_leases().into_iter().map(|(it, ttl)| (it.lease, ttl)).collect();
        for mut entry in crate::support::entries(store).await {
            let own = entry.lease.take_if(|lease| lease.is_private());
            found.push((entry, own.map(|lease| ttls[&lease])));
        }
    }
    found.sort_by(|a, b| a.0.key.cmp(&b.0.key));
    found
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn new_shards_have_everything_that_the_old_ones_had(
        before in vec(change(), 0..40),
        meanwhile in vec(change(), 0..80),
        legs in vec((0u64..300, any::<bool>()), 1..6),
        (from, to) in prop_oneof![Just((1usize, 3usize)), Just((3, 1)), Just((2, 5)), Just((4, 4))],
        seed in any::<u64>(),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let (old, new) = (Shards::new(from), Shards::new(to));
            change_store(&old, before).await;
            let writing = change_store(&old, meanwhile);
            let (_, (transfer, number)) =
                tokio::join!(writing, transfer(&old, &new, legs, seed));
            let revision = switch(&old, &new, transfer, number).await;
            assert_eq!(keys(&new).await, keys(&old).await);
            check_leases(&old, &new).await;
            for store in &new.stores {
                let watch = WatchRequest::new(aspen_core::KeyRange::all()).from(revision);
                let first = store.watch(watch).await.unwrap().next().now_or_never();
                assert!(matches!(first, Some(Err(_))), "what was loaded is no news: {first:?}");
            }
            run(&new, Step::SetMany(1)).await;
        });
    }
}

async fn begin(
    old: &Shards,
    new: &Shards,
    number: u64,
    start: TransferStart,
) -> Result<Transfer, BackupError> {
    Transfer::begin(&old.shards, &new.shards, number, start, &Arc::default()).await
}

#[tokio::test(start_paused = true)]
async fn an_earlier_transfer_is_refused() {
    let (old, new) = (Shards::new(2), Shards::new(3));
    run(&old, Step::SetMany(1)).await;
    let start = TransferStart { after: revisions(&old), is_copied: false };
    let mut first = begin(&old, &new, 1, start.clone()).await.unwrap();
    let mut second = begin(&old, &new, 2, start.clone()).await.unwrap();
    let refused = first.copy().await.unwrap_err();
    assert!(refused.to_string().contains("another load"), "{refused}");
    assert!(first.copy().await.is_err(), "an error is final");
    assert!(begin(&old, &new, 1, start).await.is_err());
    second.copy().await.unwrap();
    switch(&old, &new, second, 2).await;
    assert_eq!(new.keys().await, old.keys().await);
}

#[tokio::test(start_paused = true)]
async fn compacted_history_is_told_from_other_errors() {
    let (old, new) = (Shards::new(2), Shards::new(1));
    run(&old, Step::SetMany(1)).await;
    let after = revisions(&old);
    run(&old, Step::SetMany(2)).await;
    for store in &old.stores {
        store.compact(store.revision()).unwrap();
    }
    for is_copied in [false, true] {
        let start = TransferStart { after: after.clone(), is_copied };
        let mut transfer = begin(&old, &new, 1 + u64::from(is_copied), start).await.unwrap();
        let error = transfer.follow(&mut |_| ()).await.unwrap_err();
        assert!(error.is_compacted(), "{error}");
    }
    let start = TransferStart { after: Revisions::new(), is_copied: false };
    let error = begin(&old, &new, 3, start).await.unwrap_err().to_string();
    assert!(error.contains("old shard 0"), "{error}");
}

/// Who decides when to switch waits for word of every shard.
#[tokio::test(start_paused = true)]
async fn a_store_that_does_not_change_is_reported_too() {
    let (old, new) = (Shards::new(3), Shards::new(2));
    run(&old, Step::SetMany(1)).await;
    old.keys().await;
    let after = revisions(&old);
    let start = TransferStart { after: after.clone(), is_copied: false };
    let mut transfer = begin(&old, &new, 1, start).await.unwrap();
    for _ in 0..2 {
        let (tell, told) = tokio::sync::oneshot::channel();
        let mut tell = Some(tell);
        let mut observe = |copied: &Revisions| {
            tell.take().map(|tell| tell.send(copied.clone()));
        };
        let copied = tokio::select! {
            biased;
            copied = told => copied.unwrap(),
            failed = transfer.follow(&mut observe) => panic!("{failed:?}"),
            () = runtime::sleep(Duration::from_secs(20)) => panic!("nothing was told"),
        };
        assert_eq!(copied, after);
    }
}

/// Long values, so that steps are full and readers share the range.
#[tokio::test(start_paused = true)]
async fn readers_share_what_is_long() {
    let (old, new) = (Shards::new(3), Shards::new(4));
    let pairs = (0..1_500u32).map(|number| {
        let name = format!("{}{}\0{number}", char::from(b'a' + (number % 23) as u8), number % 60);
        (key(&name), value(&"x".repeat(4_000)))
    });
    let pairs: Vec<_> = pairs.collect();
    for pairs in pairs.chunks(300) {
        run_pairs(&old, pairs).await;
    }
    // Every shard has finished the transactions then.
    old.keys().await;
    let start = TransferStart { after: revisions(&old), is_copied: false };
    let progress = Arc::new(Progress::default());
    let mut transfer =
        Transfer::begin(&old.shards, &new.shards, 1, start.clone(), &progress).await.unwrap();
    transfer.copy().await.unwrap();
    assert_eq!(progress.keys(), 1_500, "no key is read twice");
    assert_eq!(progress.problem(), None);
    drop(transfer);

    // Another one that does not know how far the first has come reads all, but writes nothing.
    let progress = Arc::new(Progress::default());
    let mut transfer =
        Transfer::begin(&old.shards, &new.shards, 2, start, &progress).await.unwrap();
    transfer.copy().await.unwrap();
    assert_eq!(progress.keys(), 0);
    run_pairs(&old, &pairs[..200]).await;
    switch(&old, &new, transfer, 2).await;
    assert_eq!(new.keys().await, old.keys().await);
}

/// The clock is the test's own, which moves only while everything waits.
#[tokio::test(start_paused = true)]
async fn a_throttle_holds_the_rate_until_it_is_lifted() {
    let (old, new) = (Shards::new(1), Shards::new(4));
    let pair = |number| (key(&format!("{number}")), value(&"x".repeat(4_000)));
    run_pairs(&old, &(0..1_500).map(pair).collect::<Vec<_>>()).await;
    let start = TransferStart { after: revisions(&old), is_copied: false };
    let progress = Arc::new(Progress::default());
    let mut transfer =
        Transfer::begin(&old.shards, &new.shards, 1, start, &progress).await.unwrap();
    transfer.set_rate(2.try_into().ok());
    runtime::timeout(Duration::from_secs(1), transfer.copy()).await.unwrap_err();
    assert!((1_900_000..2_100_000).contains(&progress.bytes()), "{progress:?}");
    transfer.set_rate(None);
    runtime::timeout(Duration::from_millis(200), transfer.copy()).await.unwrap().unwrap();
    switch(&old, &new, transfer, 1).await;
    assert_eq!(new.keys().await, old.keys().await);
}

/// The only new shard is the home of every lease.
#[tokio::test(start_paused = true)]
async fn a_lease_that_has_ended_at_its_home_does_not_come_back_with_its_keys() {
    for seed in 0..10 {
        let (old, new) = (Shards::new(3), Shards::new(1));
        let lease = old.whole.grant(None, 90_000).await.unwrap().lease;
        for number in 0..12 {
            let put = Operation::Put { key: name(number), value: value("v"), lease: Some(lease) };
            let write = WriteCommand::Batch { operations: vec![put] };
            aspen_core::KeyValueStore::write(&old.whole, write).await.unwrap();
        }
        let start = TransferStart { after: revisions(&old), is_copied: false };
        let (source, target) = (shaky_with(&old, seed, Some(90_000)), shaky(&new, !seed));
        let mut transfer =
            Transfer::begin(&source, &target, 1, start, &Arc::default()).await.unwrap();
        transfer.copy().await.unwrap();
        let home = old.whole.router().shard_for_lease(lease);
        old.stores[usize::from(home.get())].revoke(lease).await.unwrap();
        switch(&old, &new, transfer, 1).await;

        assert_eq!(new.whole.keep_alive(vec![lease]).await.unwrap(), [None]);
        let detach = |(entry, _)| (KeyValue { lease: None, ..entry }, Some(1_000));
        let left: Vec<_> = keys(&old).await.into_iter().map(detach).collect();
        assert!(!left.is_empty());
        assert_eq!(keys(&new).await, left);
    }
}

async fn run_pairs(store: &Shards, pairs: &[(aspen_core::Key, aspen_core::Value)]) {
    let write = WriteCommand::SetMulti { pairs: pairs.to_vec() };
    aspen_core::KeyValueStore::write(&store.whole, write).await.unwrap();
}
