//! Round trips through the reader of snapshots.

use aspen_core::LoadEntry;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::import::Snapshot;
use crate::proto::{Role, User};

const REVISION: Revision = Revision::new(100);

fn auth() -> AuthStore {
    let users = vec![User { name: "root".into(), password: "hash".into(), ..User::default() }];
    let roles = vec![Role { name: "long".repeat(2_000), permissions: vec![Default::default()] }];
    AuthStore { revision: 7, enabled: true, users, roles, disabled_at: 0 }
}

#[tokio::main(flavor = "current_thread")]
async fn written(entries: &[KeyValue], run_bytes: usize) -> Vec<u8> {
    let leases = [1, 9].map(|id| LeaseGrant { lease: LeaseId::new(id), ttl_ms: 60_000 });
    let mut builder =
        SnapshotBuilder::new(std::env::temp_dir(), REVISION, leases, auth()).await.unwrap();
    builder.spool = Spool::new(tempfile::tempfile().unwrap(), run_bytes);
    let prepared = builder.with_keys(entries.to_vec()).await.unwrap().finish().await.unwrap();
    let keys = prepared.contents.key_rows().unwrap().map(|row| row.unwrap().0);
    assert!(keys.is_sorted_by(|earlier, later| earlier < later));
    let (len_bytes, mut file) = (prepared.len_bytes(), Vec::new());
    prepared.write(&mut file).unwrap();
    assert_eq!(file.len() as u64, len_bytes);
    file
}

/// Takes the revision, the value's length and the lease of each key.
fn round_trip(keys: Vec<(i64, usize, i64)>) {
    let entry = |(version, (mod_revision, len, lease)): (i64, _)| {
        let (key, value) = (format!("{version:04}").into(), vec![version as u8; len].into());
        let stored =
            proto::KeyValue { key, value, create_revision: 1, mod_revision, version, lease };
        KeyValue::try_from(stored).unwrap()
    };
    let entries: Vec<_> = (1..).zip(keys).map(entry).collect();
    let file = written(&entries, 50_000);
    assert!(file == written(&entries, RUN_BYTES));
    let mut read = Snapshot::open(io::Cursor::new(file)).unwrap();
    assert_eq!((read.revision(), read.auth()), (REVISION, &auth()));
    assert_eq!(read.leases().pop().unwrap().lease, LeaseId::new(9));
    let expected = entries.into_iter().map(|entry| {
        let ttl_ms = entry.lease.map(|lease| if lease.get() == 1 { 60_000 } else { 2_000 });
        LoadEntry::Put { entry, ttl_ms }
    });
    assert!(std::iter::from_fn(|| read.next_entries().unwrap()).flatten().eq(expected));
}

#[test]
fn trees_of_one_to_three_levels_are_read_back() {
    for leaves in [0, 1, 2, 101, 102, 103, 202] {
        round_trip(vec![(100, 17_000, 0); leaves]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn random_keys_are_read_back(
        keys in vec((1..=100_i64, prop_oneof![0..9_usize, 0..40_000_usize], 0..3_i64), 0..200)
    ) {
        round_trip(keys);
    }
}
