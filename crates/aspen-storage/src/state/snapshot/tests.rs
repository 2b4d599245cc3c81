//! Tests of the snapshot file format.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::path::Path;

use aspen_core::{GroupId, LogIndex, Revision};
use bytes::Bytes;

use super::*;
use crate::state::{AppliedState, Position, StateError};

fn header() -> SnapshotHeader {
    let position = Position { index: LogIndex::new(7), marker: Bytes::from_static(b"term 3") };
    SnapshotHeader {
        group: GroupId::META,
        applied: AppliedState {
            position: Some(position.clone()),
            membership: Some((position, Bytes::from_static(b"members"))),
        },
        revision: Revision::new(41),
        horizon: Revision::new(4),
        clock_ms: 99,
        lease_grants: 5,
    }
}

/// Rows of many lengths, one of them longer than a block.
fn rows() -> Vec<Vec<u8>> {
    let mut rows: Vec<Vec<u8>> = (0u32..700)
        .map(|i| (0..i % 700).map(|j| (i.wrapping_mul(j) >> 3) as u8).collect())
        .collect();
    rows.push(vec![9; SNAPSHOT_BLOCK_BYTES_MAX + 13]);
    rows
}

fn write(path: &Path) -> Vec<Vec<u8>> {
    let mut writer = SnapshotWriter::create(path, &header()).unwrap();
    let rows = rows();
    rows.iter().for_each(|row| writer.row(row).unwrap());
    let file = writer.finish().unwrap();
    assert_eq!(file.len_bytes, std::fs::metadata(path).unwrap().len());
    rows
}

#[test]
fn what_was_written_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let rows = write(&path);
    let mut reader = SnapshotReader::open(&path).unwrap();
    assert_eq!(reader.header(), &header());
    for row in &rows {
        assert_eq!(reader.next_row().unwrap(), Some(&row[..]));
    }
    assert_eq!(reader.next_row().unwrap(), None);
    assert_eq!(reader.next_row().unwrap(), None);
    assert_eq!(SnapshotReader::verify(&path).unwrap(), header());
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1, "no .tmp is left");
}

#[test]
fn an_unfinished_file_never_gets_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = SnapshotWriter::create(&dir.path().join("s"), &header()).unwrap();
    writer.row(b"row").unwrap();
    drop(writer);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn every_damaged_byte_and_every_cut_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    write(&path);
    let good = std::fs::read(&path).unwrap();
    let damaged = dir.path().join("damaged");
    let step = good.len() / 31;
    let places = (0..60).chain((0..good.len()).step_by(step)).chain(good.len() - 60..good.len());
    for at in places {
        let mut bytes = good.clone();
        bytes[at] ^= 0x10;
        std::fs::write(&damaged, &bytes).unwrap();
        assert!(SnapshotReader::verify(&damaged).is_err(), "byte {at}");
        std::fs::write(&damaged, &good[..at]).unwrap();
        let cut = SnapshotReader::verify(&damaged);
        assert!(matches!(cut, Err(StateError::Corrupt(_))), "cut at {at}");
    }
    let mut longer = good;
    longer.push(0);
    std::fs::write(&damaged, &longer).unwrap();
    assert!(matches!(SnapshotReader::verify(&damaged), Err(StateError::Corrupt(_))));
}

#[test]
fn a_newer_format_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    write(&path);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[8] = 6;
    std::fs::write(&path, &bytes).unwrap();
    match SnapshotReader::verify(&path) {
        Err(StateError::Incompatible(detail)) => assert!(detail.contains("format 6"), "{detail}"),
        other => panic!("{other:?}"),
    }
}

/// Members of a cluster send each other these files, and restart from them. A test that fails here
/// means a new format number.
#[test]
fn the_bytes_of_a_file_are_pinned() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let mut writer = SnapshotWriter::create(&path, &header()).unwrap();
    writer.row(b"row").unwrap();
    writer.finish().unwrap();
    let header = "415350454e534e50 04000000 1f000000 00 0107067465726d2033 0107067465726d2033
                  076d656d62657273 29 04 63 05 17e2436d";
    let block = "07000000 08000000 ad7beb83 7003000000726f77";
    let end = "00000000 0100000000000000
               f589d3fc5f69a71fb1fe85effe47e2ae0dca4a3a07999658a51413a5dd462ce2";
    let hex: String = [header, block, end].concat().split_whitespace().collect();
    let byte = |at| u8::from_str_radix(&hex[2 * at..2 * at + 2], 16).unwrap();
    let mut bytes: Vec<u8> = (0..hex.len() / 2).map(byte).collect();
    let written = std::fs::read(&path).unwrap();

    // These are of format 4. Format 5 differs only in its rows.
    std::fs::write(&path, &bytes).unwrap();
    SnapshotReader::verify(&path).unwrap();
    let (crc_at, digest_at) = (16 + 0x1f, bytes.len() - 32);
    bytes[8] = 5;
    let crc = crc32fast::hash(&bytes[..crc_at]);
    bytes[crc_at..crc_at + 4].copy_from_slice(&crc.to_le_bytes());
    let digest = blake3::hash(&bytes[..digest_at]);
    bytes[digest_at..].copy_from_slice(digest.as_bytes());
    assert_eq!(written, bytes);
}
