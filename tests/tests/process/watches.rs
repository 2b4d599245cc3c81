//! However many watches a client has, their polls and replies fit into messages, and they count
//! towards limits only while they are in use.

use std::time::Duration;

use aspen_client::{Client, ClientOptions};
use aspen_core::{
    ClientRequest, ClientResponse, GroupId, Key, KeyRange, KeyValueStore, Operation, Revision,
    ShardId, Value, Watch, WatchAdd, WatchFilter, WatchId, WatchPoll, WatchRequest, WatchStream,
    WatchUpdate, WriteCommand, runtime,
};
use aspen_net::{ClientNet, ClientNetOptions, Ticket};
use aspen_tests::ProcessCluster;
use futures_util::future::try_join_all;

use crate::access::confinement::Raw;
use crate::shell::{PATIENCE, aspen, output};

/// Opens a watch from revision 1 on all keys from each start on.
async fn watch_from(client: &Client, starts: impl Iterator<Item = String>) -> Vec<WatchStream> {
    let ranges = starts.map(|start| KeyRange { start: start.into(), end: None });
    let requests = ranges.map(|range| WatchRequest::new(range).from(Revision::new(1)));
    try_join_all(requests.map(|request| client.watch(request))).await.unwrap()
}

fn numbers(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("{number:05}"))
}

async fn write(client: &Client, keys: impl IntoIterator<Item = String>) {
    let put = |key: String| Operation::put(Key::new(key).unwrap(), Value::default());
    let operations = keys.into_iter().map(put).collect();
    client.write(WriteCommand::Batch { operations }).await.unwrap();
}

async fn expect_events(watches: &mut [WatchStream], count: impl Fn(usize) -> usize) {
    let updates = try_join_all(watches.iter_mut().map(WatchStream::next));
    let updates = runtime::timeout(PATIENCE, updates).await.unwrap().unwrap();
    for (index, update) in updates.into_iter().enumerate() {
        match update {
            WatchUpdate::Events { events, .. } => assert_eq!(events.len(), count(index)),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn process_many_watches_of_long_keys_start_together() {
    let cluster = ProcessCluster::start(1).await;
    let client = cluster.client().await;
    write(&client, ["z".into()]).await;
    let mut watches = watch_from(&client, numbers(2_000).map(|it| it.repeat(1_600))).await;
    expect_events(&mut watches, |_| 1).await;
}

#[tokio::test]
async fn process_many_overlapping_watches_get_a_large_transaction() {
    let cluster = ProcessCluster::start(1).await;
    let client = cluster.client().await;
    write(&client, ["z".into()]).await;
    let mut watches = watch_from(&client, numbers(1_500)).await;
    expect_events(&mut watches, |_| 1).await;
    write(&client, numbers(1_500)).await;
    expect_events(&mut watches, |index| 1_500 - index).await;
}

#[tokio::test]
async fn process_many_watches_catch_up_on_small_events() {
    let cluster = ProcessCluster::start(1).await;
    let client = cluster.client().await;
    write(&client, numbers(1_000)).await;
    expect_events(&mut watch_from(&client, numbers(100)).await, |index| 1_000 - index).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn process_a_tickets_watches_do_not_count_twice_after_a_reconnect_or_resize() {
    let cluster = ProcessCluster::start(1).await;
    let run = |command| output(&mut aspen(&cluster.ticket(), command)).unwrap();
    let client = Client::connect(run("ticket --name a --prefix a/").trim()).await.unwrap();
    let (key, mut watches) = ("a/partition\0key", Vec::new());
    // More than half of the quota.
    for ends in numbers(26_000).collect::<Vec<_>>().chunks(500) {
        let range = |end| KeyRange { start: key.into(), end: Some(format!("{key}{end}").into()) };
        let opening = ends.iter().map(|end| client.watch(WatchRequest::new(range(end))));
        watches.extend(try_join_all(opening).await.unwrap());
    }
    // Stalls the client's only worker, so that its connection times out.
    runtime::spawn(async { std::thread::sleep(Duration::from_secs(2)) }).await.unwrap();
    write(&client, [key.into()]).await;
    expect_events(&mut watches, |_| 1).await;
    run("shard resize 2");
    write(&client, [key.into()]).await;
    expect_events(&mut watches, |_| 1).await;
}

/// Work that grows with watches times changes would make every poll time out.
#[tokio::test]
async fn process_many_watches_receive_many_changes_from_history_and_live() {
    let cluster = ProcessCluster::start(1).await;
    let (client, keys) = (cluster.client().await, Vec::from_iter(numbers(30_000)));
    let write_all = async || {
        for keys in keys.chunks(2_000) {
            write(&client, keys.to_vec()).await;
        }
    };
    write_all().await;
    let request = |key| WatchRequest::new(KeyRange::prefix(key)).from(Revision::new(1));
    let opening = keys.iter().map(|key| client.watch(request(key.clone())));
    let mut watches = try_join_all(opening).await.unwrap();
    expect_events(&mut watches, |_| 1).await;
    write_all().await;
    expect_events(&mut watches, |_| 1).await;
}

#[tokio::test]
async fn process_clients_that_share_an_endpoint_follow_a_resize() {
    let cluster = ProcessCluster::start(1).await;
    let (admin, ticket) = (cluster.client().await, cluster.ticket().trim().parse().unwrap());
    let net = ClientNet::bind(&ticket, ClientNetOptions::default()).await.unwrap();
    output(&mut aspen(&cluster.ticket(), "shard resize 2")).unwrap();
    write(&admin, ["key".into()]).await;
    for _ in 0..20 {
        let client = Client::over(net.clone(), ticket.clone(), ClientOptions::default());
        let start = "0:0".parse().unwrap();
        let watch = client.watch_after(WatchRequest::new(KeyRange::all()), &start).await;
        expect_events(&mut [watch.unwrap()], |_| 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_poll_waits_neither_behind_unwatched_changes_nor_at_a_closed_replica() {
    let cluster = ProcessCluster::start_with(2, |_| vec!["--replication".into(), "1".into()]).await;
    let (mut ticket, first) =
        (cluster.ticket().parse::<Ticket>().unwrap(), cluster.endpoint(1).await);
    ticket.peers.retain(|peer| peer.endpoint == first);
    let (client, raw) = (cluster.client().await, Raw::connect(&ticket.to_string()).await);
    let poll = async |sequence, add| {
        let poll = WatchPoll { session: 0, sequence, add, remove: vec![], wait_ms: 45_000 };
        match raw.call(ClientRequest::Watch { group: GroupId::shard(ShardId::new(0)), poll }).await
        {
            ClientResponse::Watch(Ok(reply)) => reply.events.len(),
            other => panic!("{other:?}"),
        }
    };
    let (id, range, filter) = (WatchId(0), KeyRange::prefix("z"), WatchFilter::All);
    poll(0, vec![WatchAdd { id, range, filter, previous: false, after: None }]).await;
    write(&client, numbers(9_000).chain(["z".into()])).await;
    assert_eq!(poll(1, vec![]).await, 1);

    // A poll that waited until its end would fail, because the replica no longer has a leader.
    let mut moving = aspen(&cluster.ticket(), "shard move 0 --from 1 --to 2");
    let moving = runtime::spawn_blocking(move || output(&mut moving).unwrap());
    assert!(matches!(tokio::join!(biased; poll(2, vec![]), moving), (0, Ok(_))));
}
