//! etcd snapshots with a valid checksum: one that opens returns all of its keys.
#![no_main]

use aspen_etcd::import::Snapshot;
use libfuzzer_sys::fuzz_target;
use ring::digest::{SHA256, digest};

fuzz_target!(|bytes: &[u8]| {
    let database = &bytes[..bytes.len() / 512 * 512];
    let file = [database, digest(&SHA256, database).as_ref()].concat();
    if let Ok(mut snapshot) = Snapshot::open(std::io::Cursor::new(file)) {
        let keys = snapshot.keys();
        assert_eq!(std::iter::from_fn(|| snapshot.next_entries().unwrap()).flatten().count(), keys);
    }
});
