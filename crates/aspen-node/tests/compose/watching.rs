//! Watches of composed nodes, and of the reference store.

use std::collections::BTreeMap;

use aspen_core::request::watch::QueuePolls;
use aspen_core::request::{EncodedRequest, decode_response};
use aspen_core::{
    Caller, ClientRequest, ClientResponse, EndpointKey, ErrorKind, GroupId, Key, KeyRange,
    KeyValueStore, MESSAGE_BYTES_MAX, MemoryStore, Operation, Position, Revision, Rights, ShardId,
    VALUE_BYTES_MAX, Value, WATCH_SESSION_ADDS_MAX, WATCH_SESSION_WATCHES_MAX, WATCH_WAIT_MS_MAX,
    Watch, WatchAdd, WatchChange, WatchError, WatchEvent, WatchEvents, WatchFilter, WatchId,
    WatchPoll, WatchPollError, WatchPosition, WatchReply, WatchRequest, WatchStream, WatchUpdate,
    WatchedEvent, WriteCommand, runtime,
};

use crate::cluster::{PATIENCE, Running};
use crate::sharding::{SHARDS, machines, start};

fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}

fn value(text: &str) -> Value {
    Value::try_from(text).unwrap()
}

async fn next(stream: &mut WatchStream) -> Result<WatchUpdate, WatchError> {
    runtime::timeout(PATIENCE, stream.next()).await.expect("an update comes")
}

/// The events of the next revision.
async fn events(stream: &mut WatchStream) -> (Revision, WatchEvents) {
    loop {
        match next(stream).await.unwrap() {
            WatchUpdate::Events { revision, events } => return (revision, events),
            WatchUpdate::Progress { .. } | WatchUpdate::Lagging { .. } => {}
        }
    }
}

/// Key, and whether it was removed, of each event.
fn shape(events: &[WatchEvent]) -> Vec<(String, bool)> {
    let text = |event: &WatchEvent| String::from_utf8_lossy(event.key().as_bytes()).into_owned();
    events.iter().map(|event| (text(event), event.is_delete())).collect()
}

/// The values that events set, with those before.
fn values(events: &[WatchEvent]) -> Vec<(Option<Value>, Option<Value>)> {
    let set = |event: &WatchEvent| match &event.change {
        WatchChange::Put(entry) => Some(entry.value.clone()),
        WatchChange::Delete { .. } => None,
    };
    let previous = |event: &WatchEvent| event.previous.as_ref().map(|entry| entry.value.clone());
    events.iter().map(|event| (set(event), previous(event))).collect()
}

/// Up to which revision of a shard a watch has delivered everything.
fn reached(stream: &WatchStream, shard: ShardId) -> Revision {
    match stream.position().unwrap() {
        Position::Sole(revision) => revision,
        Position::OfShards(revisions) => revisions.get(shard).unwrap(),
    }
}

/// Checks the guarantees of a watch, on a store of any number of shards.
async fn keeps_its_promises(store: &dyn KeyValueStore, watch: &dyn Watch) {
    let everything = KeyRange::all();
    store.write(WriteCommand::DeleteRange { range: everything }).await.unwrap();
    store.set(key("w/a"), value("before")).await.unwrap();
    let range = KeyRange::prefix("w/");
    let plain = WatchRequest::new(range.clone());
    let mut all = watch.watch(plain.clone().with_previous()).await.unwrap();
    let deletes = WatchRequest { filter: WatchFilter::Deletes, ..plain.clone() };
    let mut deletes = watch.watch(deletes).await.unwrap();
    let mut single = watch.watch(WatchRequest::new(KeyRange::single(&key("w/b")))).await.unwrap();
    let begun = all.position().unwrap();

    let operations = vec![
        Operation::put(key("w/b"), value("1")),
        Operation::put(key("v"), value("outside")),
        Operation::Delete { key: key("w/a") },
    ];
    store.write(WriteCommand::Batch { operations }).await.unwrap();
    let changed = store.set(key("w/b"), value("2")).await.unwrap();

    let (_, told) = events(&mut all).await;
    assert_eq!(shape(&told), [("w/a".to_owned(), true), ("w/b".to_owned(), false)], "atomic");
    assert_eq!(values(&told), [(None, Some(value("before"))), (Some(value("1")), None)]);
    assert!(told[1].is_create());
    let (revision, told) = events(&mut all).await;
    assert_eq!(revision, changed.revision);
    assert_eq!(values(&told), [(Some(value("2")), Some(value("1")))]);
    assert!(!told[0].is_create());

    let (_, told) = events(&mut deletes).await;
    assert_eq!(shape(&told), [("w/a".to_owned(), true)]);
    assert_eq!(told[0].previous, None, "not asked for");
    for set in ["1", "2"] {
        assert_eq!(values(&events(&mut single).await.1), [(Some(value(set)), None)]);
    }

    let mut again = watch.watch_after(plain.clone(), &begun).await.unwrap();
    for changes in [2, 1] {
        assert_eq!(events(&mut again).await.1.len(), changes, "resumed from the past");
    }
    let mut bookmarks = watch.watch(plain.with_progress()).await.unwrap();
    let outside = store.set(key("v"), value("again")).await.unwrap();
    let shard = store.sole_shard(&KeyRange::single(&key("v"))).unwrap();
    while reached(&bookmarks, shard) < outside.revision {
        let update = next(&mut bookmarks).await.unwrap();
        assert!(matches!(update, WatchUpdate::Progress { .. }), "nothing happened in the range");
    }
}

/// Checks that a watch of a key begins at any revision: one of the past, or of the future.
async fn begins_at_a_revision(store: &dyn KeyValueStore, watch: &dyn Watch) {
    let key = || key("r");
    let first = store.set(key(), value("1")).await.unwrap().revision;
    let second = store.set(key(), value("2")).await.unwrap().revision;
    let of_key = WatchRequest::new(KeyRange::single(&key()));
    let mut past = watch.watch(of_key.clone().from(first)).await.unwrap();
    for revision in [first, second] {
        assert_eq!(events(&mut past).await.0, revision);
    }
    let future = second.next().next();
    let mut later = watch.watch(of_key.from(future)).await.unwrap();
    store.set(key(), value("too early")).await.unwrap();
    store.set(key(), value("in time")).await.unwrap();
    assert_eq!(events(&mut later).await.0, future);
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn the_model_keeps_the_promises_of_a_watch() {
    let store = MemoryStore::new();
    keeps_its_promises(&store, &store).await;
    begins_at_a_revision(&store, &store).await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_cluster_keeps_the_promises_of_a_watch() {
    for shards in SHARDS {
        let cluster = Cluster::start(shards).await;
        for node in &cluster.nodes {
            let store = node.node.client();
            keeps_its_promises(&store, &store).await;
            begins_at_a_revision(&store, &store).await;
        }
        cluster.stop().await;
    }
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn wrong_requests_name_what_is_wrong() {
    let store = MemoryStore::new();
    let empty = WatchRequest::new(KeyRange::half_open("b", "a"));
    let refused = |error: WatchError| error.to_string();
    assert!(refused(store.watch(empty).await.unwrap_err()).contains("range"));
    let zero = WatchRequest::new(KeyRange::all()).from(Revision::ZERO);
    assert!(refused(store.watch(zero).await.unwrap_err()).contains("from"));
}

/// Each key with the revisions of its changes. Changes of different shards come in any order.
fn by_key(changes: Vec<(Key, Revision)>) -> BTreeMap<Key, Vec<Revision>> {
    let mut keys = BTreeMap::<Key, Vec<Revision>>::new();
    for (key, revision) in changes {
        keys.entry(key).or_default().push(revision);
    }
    keys
}

fn changes(events: &[WatchEvent]) -> impl Iterator<Item = (Key, Revision)> + '_ {
    events.iter().map(|event| (event.key().clone(), event.revision()))
}

/// Every change of the range is told once and in order although the node that served the watch, the
/// leader of a shard, stops and another leads.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_watch_survives_the_loss_of_its_node() {
    for shards in SHARDS {
        survives_the_loss_of_a_node(shards).await;
    }
}

async fn survives_the_loss_of_a_node(shards: u16) {
    let mut cluster = Cluster::start(shards).await;
    let leader = cluster.leader();
    let store = cluster.nodes[(leader + 1) % 3].node.client();
    let mut stream = store.watch(WatchRequest::new(KeyRange::prefix("k"))).await.unwrap();
    let mut written = Vec::new();
    for round in 0..3 {
        for number in 0..20 {
            let key = key(&format!("k{number}"));
            let set = store.set(key.clone(), value("v")).await;
            written.push((key, set.unwrap().revision));
        }
        if round == 0 {
            cluster.nodes.remove(leader).stop().await;
        }
    }
    let mut told = Vec::new();
    while told.len() < written.len() {
        told.extend(changes(&events(&mut stream).await.1));
    }
    assert_eq!(by_key(told), by_key(written));
    cluster.stop().await;
}

/// A watch that begins below the horizon ends with an error that says where it could begin.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn compacted_history_cannot_be_watched() {
    for shards in SHARDS {
        refuses_compacted_history(shards).await;
    }
}

async fn refuses_compacted_history(shards: u16) {
    let cluster = Cluster::start(shards).await;
    let client = cluster.nodes[0].node.client();
    let store = client.shard_for_key(&key("k")).await.unwrap();
    let of_key = || WatchRequest::new(KeyRange::single(&key("k")));
    for number in 0..10 {
        store.set(key("k"), value(&number.to_string())).await.unwrap();
    }
    let horizon = store.set(key("k"), value("last")).await.unwrap().revision;
    assert_eq!(store.compact(horizon).await.unwrap(), horizon);
    let earlier = store.compact(Revision::new(2)).await.unwrap();
    assert_eq!(earlier, horizon, "it never goes back");
    let future = store.compact(Revision::new(horizon.get() + 9)).await.unwrap_err();
    assert_eq!(future.kind(), ErrorKind::Invalid);
    let from = Revision::new(2);
    let mut stream = client.watch(of_key().from(from)).await.unwrap();
    let oldest = horizon.next();
    let error = next(&mut stream).await.unwrap_err();
    assert_eq!(error, WatchError::Compacted { requested: from, oldest });
    let mut stream = client.watch(of_key().from(oldest)).await.unwrap();
    let set = store.set(key("k"), value("new")).await.unwrap();
    assert_eq!(events(&mut stream).await.0, set.revision);
    cluster.stop().await;
}

/// A reader that does not read costs a bounded buffer; when it comes back it is told that it
/// lagged, and misses nothing. Others are not held up.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_slow_reader_lags_and_misses_nothing() {
    for shards in SHARDS {
        lags_and_misses_nothing(shards).await;
    }
}

async fn lags_and_misses_nothing(shards: u16) {
    // In each shard far more than waits for a reader.
    let writes = 20 * usize::from(shards);
    let large = Value::new(vec![7; 512 * 1024]).unwrap();
    let cluster = Cluster::start(shards).await;
    let store = cluster.nodes[0].node.client();
    let all = || WatchRequest::new(KeyRange::prefix("k"));
    let mut slow = store.watch(all()).await.unwrap();
    let mut quick = store.watch(all()).await.unwrap();
    let write = async {
        let mut written = Vec::new();
        for number in 0..writes {
            let key = key(&format!("k{}", number % 7));
            let set = store.set(key.clone(), large.clone()).await.unwrap();
            written.push((key, set.revision));
        }
        written
    };
    let read = async {
        let mut read = Vec::new();
        while read.len() < writes {
            match next(&mut quick).await.unwrap() {
                WatchUpdate::Events { events, .. } => read.extend(changes(&events)),
                other => panic!("the quick reader got {other:?}"),
            }
        }
        read
    };
    let (written, read) = tokio::join!(write, read);
    assert_eq!(by_key(read), by_key(written.clone()));
    let (mut told, mut lagged) = (Vec::new(), 0);
    while told.len() < writes {
        match next(&mut slow).await.unwrap() {
            WatchUpdate::Events { events, .. } => told.extend(changes(&events)),
            WatchUpdate::Lagging { resume } => {
                let expected = match shards {
                    1 => written[told.len()].1,
                    _ => Revision::OF_SEVERAL_SHARDS,
                };
                assert_eq!(resume, expected, "it resumes where it stopped");
                lagged += 1;
            }
            WatchUpdate::Progress { .. } => panic!("not asked for"),
        }
    }
    assert_eq!(by_key(told), by_key(written));
    assert!(lagged > 0, "its buffer is smaller than what it missed");
    cluster.stop().await;
}

/// About one shard, as every session: polls are answered in the order of their numbers, each once,
/// although a network may reorder or duplicate them. Otherwise changes would be delivered out of
/// order, or in an answer to a duplicate that nobody reads.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn polls_are_answered_in_their_order_and_once() {
    let cluster = Cluster::start(1).await;
    let poll = |sequence, add| poll(&cluster.nodes[0], sequence, add);
    let add = add(1);
    let begun = poll(0, vec![add.clone()]).await.unwrap();
    assert_eq!(begun.alone.len(), 1);
    let store = cluster.nodes[0].node.client();
    let set = store.set(key("k"), value("v")).await.unwrap();

    let early = runtime::spawn(poll(2, Vec::new()));
    let told = poll(1, Vec::new()).await.unwrap();
    assert_eq!(told.events.len(), 1);
    assert_eq!(told.through, WatchPosition::through(set.revision));
    assert!(early.await.unwrap().unwrap().events.is_empty(), "they were told by the one before");
    let copy = poll(1, Vec::new()).await;
    assert_eq!(copy, Err(WatchPollError::UnknownSession));
    let copy = poll(0, vec![add]).await;
    assert_eq!(copy, Err(WatchPollError::UnknownSession), "the session goes on");
    assert!(poll(3, Vec::new()).await.is_ok());
    cluster.stop().await;
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn polls_queue_only_on_request_and_until_a_watch_is_added() {
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes[0];
    let send = |sequence, add| {
        let reply = runtime::spawn(poll_waiting(node, sequence, add, WATCH_WAIT_MS_MAX));
        async { runtime::timeout(PATIENCE, reply).await.unwrap().unwrap().unwrap().events.len() }
    };
    send(0, vec![add(1)]).await;
    let [first, second] = [1, 2].map(|sequence| send(sequence, Vec::new()));
    assert_eq!(first.await, 0, "the second poll ends it");

    let request = QueuePolls { group: GroupId::shard(ShardId::new(0)), session: SESSION };
    let request = EncodedRequest::new(&request).unwrap();
    let response = node.node.requests().handle(caller(), vec![request.into()]).await.remove(0);
    assert!(decode_response::<QueuePolls>(response).unwrap());
    let [third, fourth, fifth] = [3, 4, 5].map(|sequence| send(sequence, Vec::new()));
    for queued in [second, third] {
        node.node.client().set(key("k"), value("v")).await.unwrap();
        assert_eq!(queued.await, 1);
    }
    send(6, vec![add(2)]).await;
    assert_eq!((fourth.await, fifth.await), (0, 0));
    cluster.stop().await;
}

/// About one shard, as every session: the previous values count towards the size of an answer.
/// Otherwise a dozen deletes of large
/// values exceed the limit of a message, and the session delivers nothing.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn previous_values_fill_an_answer_too() {
    const KEYS: usize = MESSAGE_BYTES_MAX / VALUE_BYTES_MAX + 1;
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes[0];
    let store = node.node.client();
    let large = Value::new(vec![7; VALUE_BYTES_MAX]).unwrap();
    for number in 0..KEYS {
        store.set(key(&format!("k{number:02}")), large.clone()).await.unwrap();
    }
    let with_previous = |id, after| WatchAdd { previous: true, after, ..add(id) };
    poll(node, 0, vec![with_previous(1, None)]).await.unwrap();
    let range = KeyRange::prefix("k");
    let deleted = store.write(WriteCommand::DeleteRange { range }).await.unwrap().revision;
    let before = Revision::new(deleted.get() - 1);
    // One watch begins at the present, the other in the past.
    let (mut told, mut adds) = ([0, 0], vec![with_previous(2, Some(before))]);
    let mut sequence = 0;
    while told != [KEYS, KEYS] {
        sequence += 1;
        let reply = poll(node, sequence, std::mem::take(&mut adds)).await.unwrap();
        let bytes: usize = reply.events.iter().map(|it| it.event.len_bytes()).sum();
        assert!(bytes < MESSAGE_BYTES_MAX, "{bytes} bytes");
        assert!(!reply.events.is_empty(), "told {told:?} of {KEYS}");
        for WatchedEvent { set, event } in reply.events {
            assert_eq!(event.previous.map(|entry| entry.value), Some(large.clone()));
            for id in &reply.sets[set as usize].0 {
                told[id.0 as usize - 1] += 1;
            }
        }
    }
    cluster.stop().await;
}

/// About one shard, as every session: its limit refuses the watch that passes it, and no other of
/// the same poll.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn a_watch_beyond_the_limit_is_refused_by_itself() {
    let cluster = Cluster::start(1).await;
    let limit = WATCH_SESSION_WATCHES_MAX as u64;
    let polls = limit / WATCH_SESSION_ADDS_MAX as u64;
    for sequence in 0..polls {
        // All but one of what the session may hold.
        let first = sequence * WATCH_SESSION_ADDS_MAX as u64;
        let end = (first + WATCH_SESSION_ADDS_MAX as u64).min(limit - 1);
        let adds = (first..end).map(add).collect();
        let reply = poll(&cluster.nodes[0], sequence, adds).await.unwrap();
        assert!(reply.ended.is_empty(), "{:?}", reply.ended);
    }
    let adds = [limit, limit + 1].map(add).to_vec();
    let reply = poll(&cluster.nodes[0], polls, adds).await.unwrap();
    assert_eq!(reply.alone.iter().map(|it| it.id).collect::<Vec<_>>(), [WatchId(limit)]);
    let name = "WATCH_SESSION_WATCHES_MAX".to_owned();
    let refused = WatchError::TooMany { name, limit };
    assert_eq!(reply.ended, [(WatchId(limit + 1), refused)]);
    cluster.stop().await;
}

/// A watch of everything from the present on.
fn add(id: u64) -> WatchAdd {
    let (range, filter) = (KeyRange::all(), WatchFilter::All);
    WatchAdd { id: WatchId(id), range, filter, previous: false, after: None }
}

const SESSION: u64 = 7;

fn caller() -> Caller {
    Caller { endpoint: EndpointKey::new([9; 32]), rights: Rights::Read, expires_ms: None }
}

/// Polls a session of a node, as a client does.
fn poll(
    node: &Running,
    sequence: u64,
    add: Vec<WatchAdd>,
) -> impl Future<Output = Result<WatchReply, WatchPollError>> + use<> {
    poll_waiting(node, sequence, add, 0)
}

fn poll_waiting(
    node: &Running,
    sequence: u64,
    add: Vec<WatchAdd>,
    wait_ms: u64,
) -> impl Future<Output = Result<WatchReply, WatchPollError>> + use<> {
    let poll = WatchPoll { session: SESSION, sequence, add, remove: Vec::new(), wait_ms };
    let group = GroupId::shard(ShardId::new(0));
    let handler = node.node.requests();
    async move {
        let request = ClientRequest::Watch { group, poll };
        match handler.handle(caller(), vec![request]).await.pop() {
            Some(ClientResponse::Watch(answer)) => answer,
            other => panic!("{other:?}"),
        }
    }
}

struct Cluster {
    nodes: Vec<Running>,
    // Kept for their disks.
    _dir: tempfile::TempDir,
}

impl Cluster {
    async fn start(shards: u16) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let nodes = start(&machines::<3>(&dir), shards).await;
        Self { nodes, _dir: dir }
    }

    /// Which node leads the first shard.
    fn leader(&self) -> usize {
        let shard = GroupId::shard(ShardId::new(0));
        let leads = |node: &Running| {
            let mut groups = node.node.groups().into_iter();
            let group = groups.find(|group| group.id() == shard).expect("every node has it");
            group.leader() == Some(node.node.id())
        };
        self.nodes.iter().position(leads).expect("the shard has a leader")
    }

    async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}
