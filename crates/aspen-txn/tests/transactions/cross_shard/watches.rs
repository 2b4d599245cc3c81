//! Watches of several shards: each transaction comes whole.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::{
    ErrorKind, Key, KeyRange, KeyValueStore, Operation, Position, Revision, Watch, WatchChange,
    WatchFilter, WatchRequest, WatchStream, WatchUpdate, WriteCommand, runtime,
};
use aspen_txn::TransactionError;

use super::link::Faults;
use super::support::{Client, Cluster, Random, in_virtual_time, key, number, value};

const ACCOUNTS: usize = 6;
const TOTAL: i64 = 100 * ACCOUNTS as i64;

fn range() -> KeyRange {
    KeyRange::prefix("account")
}

async fn founded(cluster: &Cluster) -> Vec<Key> {
    let accounts = cluster.keys("account", ACCOUNTS);
    for account in &accounts {
        cluster.healthy().store.set(account.clone(), value("100")).await.unwrap();
    }
    accounts
}

/// Transfers money between random accounts.
async fn transfer_often(client: &Client, accounts: &[Key], times: usize, seed: u64) {
    let mut random = Random::new(seed);
    for _ in 0..times {
        let from = random.below(ACCOUNTS as u64) as usize;
        let to = (from + 1 + random.below(ACCOUNTS as u64 - 1) as usize) % ACCOUNTS;
        let transfer = client.database.run(async |tx| {
            for (account, change) in [(&accounts[from], -1), (&accounts[to], 1)] {
                let balance = number(tx.get(account).await?) + change;
                tx.set(account.clone(), value(&balance.to_string()))?;
            }
            Ok::<_, TransactionError>(())
        });
        transfer.await.unwrap();
    }
}

/// The state that follows from the events of a watch.
#[derive(Clone, Default)]
struct Replay(BTreeMap<Key, i64>);

impl Replay {
    async fn at(client: &Client, position: &Position) -> Self {
        let snapshot = client.database.snapshot_at(position.clone());
        let page = snapshot.get_range(range()).await.unwrap();
        let balance = |value| number(Some(value));
        Self(page.entries.into_iter().map(|it| (it.key, balance(it.value))).collect())
    }

    fn apply(&mut self, update: WatchUpdate) {
        let WatchUpdate::Events { events, .. } = update else { return };
        for event in events {
            let WatchChange::Put(entry) = event.change else { panic!("nothing is deleted") };
            self.0.insert(entry.key, number(Some(entry.value)));
        }
    }

    fn total(&self) -> i64 {
        self.0.values().sum()
    }
}

/// Follows a watch until it has delivered the state that is stored; checks every state on the way.
async fn follow(stream: &mut WatchStream, replay: &mut Replay, until: &Replay) -> usize {
    let mut updates = 0;
    while replay.0 != until.0 {
        replay.apply(stream.next().await.unwrap());
        assert_eq!(replay.total(), TOTAL, "a transfer came in parts: {:?}", replay.0);
        updates += 1;
    }
    updates
}

#[test]
fn a_transfer_between_shards_comes_whole() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let accounts = founded(&cluster).await;
        let slow = |seed| cluster.client(Faults { delay_ms_max: 4, ..Faults::default() }, seed);
        let writers = (0..3).map(|seed| {
            let (client, accounts) = (slow(seed), &accounts);
            async move { transfer_often(&client, accounts, 60, seed).await }
        });
        let watcher = slow(9);
        let snapshot = watcher.database.snapshot_of(&range()).await.unwrap();
        let mut replay = Replay::at(&watcher, snapshot.position()).await;
        let request = WatchRequest::new(range());
        let mut stream = watcher.store.watch_after(request, snapshot.position()).await.unwrap();
        futures_util::future::join_all(writers).await;
        let end = watcher.database.snapshot_of(&range()).await.unwrap();
        let end = Replay::at(&watcher, end.position()).await;
        let updates = follow(&mut stream, &mut replay, &end).await;
        assert!(updates > 100, "transfers are not joined without need: {updates}");
        cluster.resolve_all().await;
    });
}

/// A reader that leaves at any moment continues from the text of its position, and from then on
/// gets each change once. A watch that begins amid transfers splits none either.
#[test]
fn a_watch_begins_and_resumes_between_transfers() {
    in_virtual_time(async {
        let cluster = Cluster::new(3);
        let accounts = founded(&cluster).await;
        let slow = |seed| cluster.client(Faults { delay_ms_max: 5, ..Faults::default() }, seed);
        let (writer, other, reader) = (slow(1), slow(2), slow(3));
        let reading = async {
            let stream = reader.store.watch(WatchRequest::new(range())).await.unwrap();
            let mut position = stream.position().unwrap();
            drop(stream);
            let mut changes = 0;
            for _ in 0..30 {
                let resumed: Position = position.to_string().parse().unwrap();
                let request = WatchRequest::new(range());
                let mut stream = reader.store.watch_after(request, &resumed).await.unwrap();
                for _ in 0..3 {
                    let next = runtime::timeout(Duration::from_secs(5), stream.next()).await;
                    let Ok(update) = next else { break };
                    let WatchUpdate::Events { events, .. } = update.unwrap() else { continue };
                    assert!(events.len() >= 2, "half a transfer: {events:?}");
                    changes += events.len();
                }
                assert!(position <= stream.position().unwrap());
                position = stream.position().unwrap();
            }
            changes
        };
        let (_, _, changes) = tokio::join!(
            transfer_often(&writer, &accounts, 80, 1),
            transfer_often(&other, &accounts, 80, 2),
            reading
        );
        assert!(changes > 100, "{changes}");
        cluster.resolve_all().await;
    });
}

#[test]
fn what_is_not_asked_for_is_left_out_of_a_transaction() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let client = cluster.healthy();
        let keys = cluster.keys("account", 2);
        let others = cluster.keys("other", 2);
        let mut request = WatchRequest::new(range()).with_progress();
        request.filter = WatchFilter::Deletes;
        let mut stream = client.store.watch(request).await.unwrap();
        let put = |key: &Key| Operation::put(key.clone(), value("1"));
        let delete = |key: &Key| Operation::Delete { key: key.clone() };
        let first = vec![put(&keys[0]), put(&keys[1]), put(&others[0])];
        let second = vec![delete(&keys[0]), put(&keys[1]), delete(&others[0])];
        for operations in [first, second] {
            client.store.write(WriteCommand::Batch { operations }).await.unwrap();
        }
        let mut told = Vec::new();
        while told.len() < 2 {
            told.push(stream.next().await.unwrap());
        }
        let events = told.iter().filter_map(|update| match update {
            WatchUpdate::Events { events, .. } => Some(events.clone()),
            _ => None,
        });
        let events: Vec<_> = events.flatten().collect();
        assert_eq!(events.iter().map(|event| event.key()).collect::<Vec<_>>(), [&keys[0]]);
        let progress = WatchUpdate::Progress { revision: Revision::OF_SEVERAL_SHARDS };
        assert!(told.contains(&progress), "{told:?}");
    });
}

#[test]
fn a_position_has_to_fit_the_range() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let client = cluster.healthy();
        let watch = |range, position: &str| {
            let position: Position = position.parse().unwrap();
            let store = client.store.clone();
            async move { store.watch_after(WatchRequest::new(range), &position).await }
        };
        let whole = KeyRange::all();
        for (position, missing) in [("3", "shard 0"), ("0:1,1:1,3:1", "shard 2")] {
            let error = watch(whole.clone(), position).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Invalid);
            assert!(error.to_string().contains(missing), "{error}");
        }
        watch(whole.clone(), "0:0,1:0,2:0,3:0").await.unwrap();
        // Within one shard the position names that shard, and a revision alone will do.
        let one = key("one");
        let shard = cluster.router().shard_for_key(one.as_bytes());
        let stream = watch(KeyRange::single(&one), "0").await.unwrap();
        assert_eq!(stream.position().unwrap().to_string(), format!("{shard}:0"));
        watch(KeyRange::single(&one), &format!("{shard}:0")).await.unwrap();
        let from = WatchRequest::new(whole).from(Revision::new(1));
        let error = client.store.watch(from).await.unwrap_err().to_string();
        assert!(error.contains("position"), "{error}");
    });
}

/// A shard that is down holds up the transactions that touch it, and nothing else.
#[test]
fn a_transaction_waits_for_its_last_shard() {
    in_virtual_time(async {
        let cluster = Cluster::new(2);
        let client = cluster.healthy();
        let keys = cluster.key_in_each();
        let mut stream = client.store.watch(WatchRequest::new(KeyRange::all())).await.unwrap();
        let both = keys.iter().map(|key| Operation::put(key.clone(), value("both")));
        let both = WriteCommand::Batch { operations: both.collect() };
        let writing = client.store.write(both);
        writing.await.unwrap();
        cluster.groups[1].set_down(true);
        let early = runtime::timeout(Duration::from_secs(3), stream.next()).await;
        cluster.groups[1].set_down(false);
        let update = match early {
            Ok(update) => update.unwrap(),
            Err(_) => {
                cluster.resolve_held(&client).await;
                stream.next().await.unwrap()
            }
        };
        let WatchUpdate::Events { revision, events } = update else { panic!("{update:?}") };
        assert_eq!((revision, events.len()), (Revision::OF_SEVERAL_SHARDS, 2));
    });
}

/// Each transaction has a late part outside the range, which only asking its shard can reveal.
#[test]
fn a_distant_watch_keeps_up_with_steady_writes() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let distant =
            |delay_ms_max| cluster.client(Faults { delay_ms_max, ..Faults::default() }, 1);
        let (near, watcher, writer) = (cluster.healthy(), distant(25), distant(400));
        let mut stream = watcher.store.watch(WatchRequest::new(range())).await.unwrap();
        let steady = async {
            for key in cluster.keys("account", 4).iter().cycle() {
                near.store.set(key.clone(), value("1")).await.unwrap();
                runtime::sleep(Duration::from_millis(2)).await;
            }
        };
        let markers = cluster.keys("account-marker", 4);
        let marking = async {
            for marker in &markers {
                let keys = [marker.clone()].into_iter().chain(cluster.keys("other", 4));
                let operations = keys.map(|key| Operation::put(key, value("1"))).collect();
                writer.store.write(WriteCommand::Batch { operations }).await.unwrap();
            }
            runtime::sleep(Duration::from_secs(2)).await;
        };
        let mut replay = Replay::default();
        let watching = async {
            while !markers.iter().all(|marker| replay.0.contains_key(marker)) {
                replay.apply(stream.next().await.unwrap());
            }
        };
        tokio::select! { biased; () = steady => {}, () = marking => {}, () = watching => {} }
        assert_eq!(replay.0.len(), 8, "{:?}", replay.0);
    });
}
