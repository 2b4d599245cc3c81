//! Tests on small snapshots, intact and damaged.

use std::io::Cursor;

use super::*;
use crate::bolt_format::fnv1a;

const PAGE_BYTES: usize = 512;

type Row = (Vec<u8>, Vec<u8>);

fn header(kind: u8, count: usize) -> Vec<u8> {
    [&[0; 8][..], &[kind, 0, count as u8, 0], &[0; 4]].concat()
}

fn leaf(rows: &[Row]) -> Vec<u8> {
    let (mut page, mut data) = (header(2, rows.len()), Vec::<u8>::new());
    for (index, (key, value)) in rows.iter().enumerate() {
        let offset = (rows.len() - index) * 16 + data.len();
        page.extend(
            [0, offset, key.len(), value.len()].map(|it| (it as u32).to_le_bytes()).concat(),
        );
        data.extend(key.iter().chain(value));
    }
    [page, data].concat()
}

fn words<const N: usize>(words: [u64; N]) -> Vec<u8> {
    words.map(u64::to_le_bytes).concat()
}

/// A change of a key; version 0 deletes it.
fn change(revision: i64, key: &'static str, version: i64, lease: i64) -> Row {
    let mark = if version == 0 { &b"t"[..] } else { b"" };
    let (key, value) = (key.into(), revision.to_string().into());
    let entry =
        proto::KeyValue { key, value, create_revision: 2, mod_revision: revision, version, lease };
    ([&revision.to_be_bytes()[..], b"_", &[0; 8], mark].concat(), entry.encode_to_vec())
}

fn database(auth_enabled: u8, lease: i64) -> Vec<u8> {
    let meta = words([0x2_ed0c_daed, PAGE_BYTES as u64, 2, 0, 0, 6, 1]);
    let meta = [header(4, 0), meta.clone(), words([fnv1a(&meta)])].concat();
    let inline = |row: Row| [words([0, 0]), leaf(&[row])].concat();
    let root = leaf(&[
        ("auth".into(), inline(("authEnabled".into(), vec![auth_enabled]))),
        ("key".into(), words([3, 0])),
        ("lease".into(), inline((vec![0; 8], StoredLease { id: lease, ttl: 9 }.encode_to_vec()))),
    ]);
    let branch = [header(1, 2), words([0, 4, 0, 5])].concat();
    let older = leaf(&[change(2, "z", 1, 0), change(3, "gone", 1, 0), change(4, "a", 1, lease)]);
    let bump = (change(1_000, "", 1, 0).0, Vec::new());
    let newer = leaf(&[change(5, "z", 2, 0), change(6, "gone", 0, 0), bump]);
    let mut pages = [meta.clone(), meta, root, branch, older, newer];
    pages.iter_mut().for_each(|page| page.resize(PAGE_BYTES, 0));
    pages.concat()
}

fn sealed(database: &[u8]) -> Vec<u8> {
    [database, ring::digest::digest(&SHA256, database).as_ref()].concat()
}

fn open(file: Vec<u8>) -> Result<Snapshot<Cursor<Vec<u8>>>> {
    Snapshot::open(Cursor::new(file))
}

#[test]
fn the_last_version_of_each_key_is_returned_in_key_order() {
    let mut snapshot = open(sealed(&database(0, 7))).unwrap();
    assert_eq!(snapshot.revision(), Revision::new(1_000));
    assert_eq!(snapshot.leases(), [LeaseGrant { lease: LeaseId::new(7), ttl_ms: 9_000 }]);
    let describe = |loaded| match loaded {
        LoadEntry::Put { entry, ttl_ms } => {
            format!("{} {} {} {ttl_ms:?}", entry.key, entry.mod_revision, entry.version)
        }
        LoadEntry::Delete { .. } => panic!("{loaded:?}"),
    };
    let entries = snapshot.next_entries().unwrap().unwrap().into_iter().map(describe);
    assert_eq!(entries.collect::<Vec<_>>(), ["a 4 1 Some(9000)", "z 5 2 None"]);
    assert!(snapshot.next_entries().unwrap().is_none());
}

#[test]
fn a_database_without_a_checksum_equals_its_snapshot() {
    let bare = Snapshot::open_database(Cursor::new(database(0, 7))).unwrap();
    assert_eq!((bare.keys(), bare.digest()), (2, open(sealed(&database(0, 7))).unwrap().digest()));
}

#[test]
fn refusals_say_why() {
    let mut flipped = sealed(&database(0, 7));
    flipped[2_100] ^= 1;
    for (file, reason) in [
        (sealed(&database(1, 7)), "authentication"),
        (sealed(&database(0, -7)), "lease -7"),
        (database(0, 7), "etcdctl snapshot save"),
        (database(0, 7), "--skip-hash-check"),
        (database(0, 7)[..4 * PAGE_BYTES].to_vec(), "truncated"),
        (b"\x1f\x8b\x08".to_vec(), "decompress"),
        (flipped, "checksum does not match"),
    ] {
        let error = open(file).err().unwrap().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn damage_behind_a_valid_checksum_is_found_before_any_key_is_returned() {
    let intact = database(0, 7);
    for (at, byte) in (0..intact.len()).flat_map(|at| [0, 3, 0xff].map(|byte| (at, byte))) {
        let mut changed = intact.clone();
        changed[at] = byte;
        if let Ok(mut snapshot) = open(sealed(&changed)) {
            let keys = snapshot.keys();
            assert_eq!(snapshot.next_entries().unwrap().unwrap_or_default().len(), keys);
        }
    }
}
