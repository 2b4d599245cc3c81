//! The sorted runs of release 0.1.5 (149acfec).
//!
//! `149acfec-runs.tar.xz` is a killed node with the data of every archive, and [`ROUNDS`] of writes
//! under `z/`. Its state has two segments, runs above their bases, tombstones, and undo rows that
//! refer to kept runs. Only its log has the last round.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_client::Client;
use aspen_core::{Consistency, KeyRange, KeyValueStore, Revision, ScanRequest};

use super::{is_whole, unpack};
use crate::released_0_1_4::{bodies, ends_at, remaining_ms, run, start};

const KEYS: usize = 20_000;

/// The distance between the keys that each round wrote, and the padding of their values.
const ROUNDS: [(usize, usize); 4] = [(1, 880), (7, 0), (50, 0), (999, 0)];

/// The revision after the first round.
const FIRST_ROUND: u64 = 41;

/// Returns the keys and values after so many rounds. Two ranges were deleted before the third.
fn after_rounds(rounds: usize) -> BTreeMap<String, String> {
    let mut keys = BTreeMap::new();
    for (round, (step, padding)) in (1..).zip(ROUNDS).take(rounds) {
        if round == 3 {
            keys.retain(|key: &String, _| !key.starts_with("z/010") && !key.starts_with("z/195"));
        }
        let entry = |n| (format!("z/{n:05}"), format!("{round}:{n}{}", ".".repeat(padding)));
        keys.extend((0..KEYS).step_by(step).map(entry));
    }
    keys
}

async fn scan(client: &Client, consistency: Consistency) -> BTreeMap<String, String> {
    let mut request = ScanRequest { consistency, ..ScanRequest::new(KeyRange::prefix("z/")) };
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let mut keys = BTreeMap::new();
    loop {
        let page = client.scan(request.clone()).await.unwrap();
        let entries = page.entries.iter();
        keys.extend(entries.map(|it| (text(it.key.as_bytes()), text(it.value.as_bytes()))));
        request.cursor = page.cursor;
        if request.cursor.is_none() {
            return keys;
        }
    }
}

/// The second start opens what this version has written.
#[tokio::test(flavor = "multi_thread")]
async fn process_a_killed_node_of_149acfec_keeps_its_runs_history_and_deadlines() {
    let dir = tempfile::tempdir().unwrap();
    unpack("149acfec-runs.tar.xz", dir.path());
    for _ in 0..2 {
        let (_node, ticket) = &start(dir.path());
        // It got five minutes just before the kill. The time in the archive does not count.
        assert!((1..300_000).contains(&remaining_ms(ticket, "session/short")));
        // The first of January 2035.
        ends_at(2_051_222_400_000, || remaining_ms(ticket, "with-deadline"));
        assert_eq!(bodies(ticket, "later --delayed"), ["reminder"]);
        // Lookups go through the Bloom filters, which scans do not use.
        let latest = after_rounds(4);
        for key in ["z/00001", "z/00007", "z/01050", "z/18592", "z/18593", "z/18599", "z/19980"] {
            assert_eq!(run(ticket, &format!("kv get {key} --raw")), latest[key]);
        }

        let client = Client::connect(ticket).await.unwrap();
        is_whole(Arc::new(client.clone()), [(42, 52, 6), (55, 56, 2)], 3_000).await;
        let first_round = Consistency::AtRevision(Revision::new(FIRST_ROUND));
        for (consistency, rounds) in [(Consistency::Linearizable, 4), (first_round, 1)] {
            let (found, expected) = (scan(&client, consistency).await, after_rounds(rounds));
            assert_eq!(found.len(), expected.len());
            found.iter().zip(&expected).for_each(|(found, expected)| assert_eq!(found, expected));
        }
        client.close().await;
    }
}
