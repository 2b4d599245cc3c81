//! JSON requests of etcd's clients: whatever parses survives a round trip.
#![no_main]

use aspen_etcd::proto::{Json, TxnRequest, WatchRequest, from_json, to_json};
use libfuzzer_sys::fuzz_target;

fn round_trip<M: Json + std::fmt::Debug>(bytes: &[u8]) {
    if let Ok(message) = from_json::<M>(bytes) {
        assert_eq!(from_json(to_json(&message).as_bytes()), Ok(message));
    }
}

fuzz_target!(|bytes: &[u8]| {
    round_trip::<TxnRequest>(bytes);
    round_trip::<WatchRequest>(bytes);
});
