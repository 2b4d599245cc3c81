//! Tests of backup files.
#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::{Key, KeyValue, LeaseId, Revision, Value};

use super::*;
use crate::{BackupError, frame};

fn header() -> BackupHeader {
    BackupHeader {
        id: [0xcc; 16],
        taken_ms: 1_700_000_000_000,
        is_stale: false,
        revisions: [(ShardId::new(0), Revision::new(300))].into(),
    }
}

fn blocks() -> [FileBlock; 2] {
    let entry = KeyValue {
        key: Key::try_from("k").unwrap(),
        value: Value::try_from("v").unwrap(),
        version: 2,
        create_revision: Revision::new(7),
        mod_revision: Revision::new(9),
        lease: None,
    };
    let entries = vec![LoadEntry::Put { entry, ttl_ms: Some(5_000) }];
    let leases = vec![LeaseGrant { lease: LeaseId::new(4), ttl_ms: 1_000 }];
    [FileBlock::Leases(leases), FileBlock::Keys { shard: ShardId::new(0), entries }]
}

fn written() -> Vec<u8> {
    let mut writer = BackupWriter::new(Vec::new(), &header(), None).unwrap();
    for (block, keys) in blocks().iter().zip([0, 1]) {
        writer.frame(&frame::encode(block).unwrap(), keys).unwrap();
    }
    writer.finish().unwrap().0
}

/// A failure here means that this program cannot read earlier backups: give the format a new
/// version, and read the old one too.
#[test]
fn the_bytes_are_pinned() {
    let expected = "415350454e42414b 01000000 1f000000 cccccccccccccccccccccccccccccccc
        fd0068e5cf8b010000 00 01 00fb2c01 b4ffe101
        06000000 07000000 1399e712 60000104fbe803
        10000000 12000000 a04ab6e6 f00101000100016b01760207090001fb8813
        00000000 0100000000000000
        340e9ddb7c17860ccb4e2b6e889a1d25091db32331bb21b492b4221364575064";
    let expected: String = expected.split_whitespace().collect();
    assert_eq!(data_encoding::HEXLOWER.encode(&written()), expected);
}

#[test]
fn what_was_written_is_read() {
    let bytes = written();
    let mut reader = BackupReader::open(&bytes[..]).unwrap();
    assert_eq!(reader.header(), &header());
    for block in blocks() {
        assert_eq!(reader.next_block().unwrap(), Some(block));
    }
    assert_eq!(reader.next_block().unwrap(), None);
    assert_eq!(reader.len_bytes(), bytes.len() as u64);
}

#[test]
fn every_changed_missing_or_additional_byte_is_noticed() {
    let whole = written();
    let verify = |bytes: &[u8]| BackupReader::open(bytes).and_then(BackupReader::verify);
    verify(&whole).unwrap();
    for place in 0..whole.len() {
        let mut changed = whole.clone();
        changed[place] ^= 0x10;
        let error = verify(&changed).unwrap_err();
        assert!(matches!(error, BackupError::Damaged(_)), "{place}: {error}");
        assert!(verify(&whole[..place]).is_err(), "cut off at {place}");
    }
    assert!(verify(&[&whole[..], b"x"].concat()).is_err());
}

#[test]
fn the_manifest_is_pinned_and_verified() {
    let manifest = Manifest { credentials: Some(Default::default()), is_followed: true };
    assert_eq!(aspen_core::codec::encode(&manifest).unwrap()[..], [1, 0, 0, 1]);
    let whole =
        BackupWriter::new(Vec::new(), &header(), Some(&manifest)).unwrap().finish().unwrap().0;
    assert_eq!(whole[8..12], [3, 0, 0, 0]);
    assert_eq!(BackupReader::open(&whole[..]).unwrap().manifest(), Some(&manifest));
    for place in 0..whole.len() {
        let mut changed = whole.clone();
        changed[place] ^= 1;
        assert!(
            BackupReader::open(&changed[..]).and_then(BackupReader::verify).is_err(),
            "{place}"
        );
    }
}
