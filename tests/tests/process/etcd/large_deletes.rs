//! Deletes of many megabytes: their watchers, and their space.

use aspen_etcd::proto::{PutRequest, WatchCreateRequest};
use futures_util::future::join_all;
use futures_util::stream::select_all;
use serde_json::{Value as Json, json};

use super::endpoint::{Endpoint, Watch, cluster};
use crate::shell::eventually;

fn number(text: &Json) -> i64 {
    text.as_str().unwrap().parse().unwrap()
}

/// Writes keys of 128 KiB, deletes them, and returns the revision of the delete.
async fn fill_and_delete(endpoint: Endpoint, keys: usize) -> i64 {
    let grpc = endpoint.grpc().await;
    for key in 0..keys {
        let (key, value) = (key.to_string().into(), vec![1; 128 << 10].into());
        let put = PutRequest { key, value, ..Default::default() };
        grpc.unary::<()>("/etcdserverpb.KV/Put", put).await.unwrap();
    }
    let deleted = endpoint.ok("kv/deleterange", json!({"key": "AA==", "range_end": "AA=="}));
    number(&deleted["header"]["revision"])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_defragment_frees_a_large_delete_once_it_is_compacted() {
    let (_cluster, endpoints) = cluster::<2>("").await;
    // One of the gateways is on a follower.
    for (endpoint, keys, added) in [(0, 1, 0), (0, 64, 1), (1, 64, 1)] {
        let endpoint = endpoints[endpoint];
        let defragment = || {
            endpoint.ok("maintenance/defragment", json!({}));
            number(&endpoint.ok("kv/range", json!({"key": "AA=="}))["header"]["revision"])
        };
        let wait_for_size = |is_large: bool| {
            eventually(|| {
                let used = number(&endpoint.ok("maintenance/status", json!({}))["dbSizeInUse"]);
                ((used > 4 << 20) == is_large).then_some(()).ok_or(format!("{used} bytes"))
            });
        };
        let revision = fill_and_delete(endpoint, keys).await;
        let mut watch = endpoint.watch_all(0).await;
        assert_eq!(defragment(), revision);
        endpoint.ok("kv/compaction", json!({"revision": revision}));
        wait_for_size(added > 0);
        assert_eq!([defragment(), defragment()], [revision + added; 2]);
        wait_for_size(false);
        let next = endpoint.put("after", "v", 0).await.unwrap();
        assert_eq!(watch.next_revision().await, next);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "fills a gigabyte of memory"]
async fn process_every_watcher_gets_a_delete_that_does_not_fit_in_memory_for_all_at_once() {
    const KEYS: usize = 1_000;
    const WATCHERS: usize = 24;
    let (_cluster, [endpoint]) = cluster("").await;
    let create = WatchCreateRequest {
        range_end: "\0".into(),
        start_revision: fill_and_delete(endpoint, KEYS).await,
        prev_kv: true,
        fragment: true,
        ..Default::default()
    };
    let watches = join_all((0..WATCHERS).map(|_| endpoint.watch(create.clone(), false))).await;
    // They are served in turn, so the timeout applies to the next message of any of them.
    let mut all = Watch(Box::pin(select_all(watches.into_iter().map(|watch| watch.0))));
    let mut left = KEYS * WATCHERS;
    while left > 0 {
        let response = all.next().await;
        assert!(!response.canceled, "{}", response.cancel_reason);
        left -= response.events.iter().filter(|event| event.prev_kv.is_some()).count();
    }
}
