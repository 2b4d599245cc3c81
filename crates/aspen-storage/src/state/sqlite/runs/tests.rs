//! Comparison with an ordered map, through random batches, merges, rollbacks and restarts.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use aspen_core::{KeyRange, ScanOrder};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// A sequence number, and a value unless the key is deleted. Its attributes are its first bytes.
type Entry = (u64, Option<Vec<u8>>);
type Model = BTreeMap<Vec<u8>, Entry>;

/// A value that must stay readable by its place.
struct KeptValue {
    until: u64,
    place: ValuePlace,
    value: Vec<u8>,
}

struct Store {
    connection: Connection,
    runs: Arc<Runs>,
    model: Model,
    kept: Vec<KeptValue>,
    sequence: u64,
    expired: u64,
}

fn attributes(value: &[u8]) -> &[u8] {
    &value[..value.len().min(3)]
}

/// Only the test that scans at a sequence number relies on every key being written once.
fn new_runs(cache_bytes: usize) -> Arc<Runs> {
    Runs::new(cache_bytes, |record| record.sequence)
}

impl Store {
    fn new() -> Self {
        let connection = Connection::open_in_memory().unwrap();
        Runs::create_tables(&connection).unwrap();
        let (model, kept) = Default::default();
        Self { connection, runs: new_runs(1 << 20), model, kept, sequence: 0, expired: 0 }
    }

    fn reader(&self) -> RunReader<'_> {
        self.runs.snapshot(&self.connection).unwrap().reader(&self.connection)
    }

    /// Writes a batch, and returns the replaced values that it keeps.
    fn write(&self, batch: &Model, keeps: bool) -> Vec<KeptValue> {
        let (mut writer, mut kept) = (BatchWriter::new(self.reader()), Vec::new());
        for (key, (sequence, value)) in batch {
            let found = writer.reader().get(key, |it| Ok(it.value)).unwrap();
            if let Some(place) = found.filter(|_| keeps) {
                let value = self.model[key].1.clone().unwrap_or_default();
                kept.push(KeptValue { until: self.sequence, place, value });
                writer.keep(key, place, self.sequence).unwrap();
            }
            let attributes = value.as_deref().map(attributes);
            let record = Record { key, sequence: *sequence, attributes };
            writer.push(record, value.as_deref().unwrap_or_default()).unwrap();
        }
        writer.finish().unwrap();
        kept
    }

    fn commit(&mut self, batch: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>, keeps: bool) {
        self.sequence += 1;
        let batch = batch.into_iter().map(|(key, value)| (key, (self.sequence, value))).collect();
        let kept = self.write(&batch, keeps);
        self.kept.extend(kept);
        self.model.extend(batch);
    }

    /// Does all the work that is due, and returns the bytes that were merged.
    fn maintain(&self, urgency: Urgency) -> u64 {
        self.maintain_within(urgency, u64::MAX)
    }

    fn maintain_within(&self, urgency: Urgency, room_bytes: u64) -> u64 {
        let (expired, mut bytes) = (ExpiredThrough(self.expired), 0);
        while Runs::can_release(&self.connection, expired).unwrap() {
            Runs::release(&self.connection, expired).unwrap();
        }
        let due = || self.reader().due_merges(urgency, expired).unwrap();
        while let Some(merge) = due().iter().find(|merge| self.merge(merge, room_bytes)) {
            bytes += merge.input_bytes();
        }
        bytes
    }

    fn merge(&self, merge: &Merge, room_bytes: u64) -> bool {
        let before = self.count("SELECT version FROM manifest");
        self.connection.execute_batch("SAVEPOINT merge").unwrap();
        let fits = merge.run(&self.reader(), room_bytes).unwrap();
        let undo = if fits { "" } else { "ROLLBACK TO merge;" };
        self.connection.execute_batch(&format!("{undo} RELEASE merge")).unwrap();
        let written =
            self.count(&format!("SELECT total(length(data)) | 0 FROM block WHERE id > {before}"));
        // The limit is checked after each record.
        let excess = 2 * RUN_VALUE_BYTES_MAX as u64;
        assert!((written as u64).saturating_sub(excess) <= room_bytes, "{written} in {room_bytes}");
        fits
    }

    fn stored_bytes(&self) -> i64 {
        self.count("SELECT total(length(data)) | 0 FROM block")
    }

    /// An expired deletion may or may not be gone.
    fn is_required(&self, (sequence, value): &Entry) -> bool {
        value.is_some() || *sequence > self.expired
    }

    fn check_get(&self, key: &[u8]) {
        let reader = self.reader();
        let read = |Found { record, value, .. }: Found<'_>| {
            let value = record.attributes.map(|_| reader.value(value).unwrap().to_vec());
            assert_eq!(record.attributes, value.as_deref().map(attributes));
            Ok((record.sequence, value))
        };
        let found = reader.get(key, read).unwrap().filter(|it| self.is_required(it));
        assert_eq!(found.as_ref(), self.model.get(key).filter(|it| self.is_required(it)));
    }

    fn check_scan(&self, range: &KeyRange, order: ScanOrder) {
        let (reader, mut found) = (self.reader(), Vec::new());
        let mut cursor = Cursor::open(&reader, range.clone(), order).unwrap();
        while let Some(at) = cursor.current() {
            let Record { key, sequence, attributes } = at.record();
            let value = attributes.map(|_| at.value(&reader).unwrap().to_vec());
            found.push((key.to_vec(), (sequence, value)));
            cursor.advance(&reader).unwrap();
        }
        if order == ScanOrder::Reverse {
            found.reverse();
        }
        let found =
            found.iter().map(|(key, entry)| (key, entry)).filter(|it| self.is_required(it.1));
        let expected =
            self.model.iter().filter(|it| range.contains(it.0) && self.is_required(it.1));
        assert!(found.eq(expected), "{range:?} {order:?}");
    }

    fn count(&self, sql: &str) -> i64 {
        self.connection.query_row(sql, [], |row| row.get(0)).unwrap()
    }
}

/// Keys share prefixes, some are prefixes of others, and a few are longer than a block.
fn random_key(random: &mut StdRng, keys: u32) -> Vec<u8> {
    let number = random.random_range(0..keys);
    let padding = if number % 97 == 0 { 400 } else { number as usize % 3 };
    [format!("{:o}", number / 3).into_bytes(), vec![0; padding]].concat()
}

fn random_batch(random: &mut StdRng, keys: u32) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let (count, deleted) =
        (1 << random.random_range(0..9), [0.0, 0.2, 0.9][random.random_range(0..3)]);
    let entry = |_| {
        let bytes = [0, 5, 40, 40, 40, RUN_VALUE_BYTES_MAX][random.random_range(0..6)];
        let value = (!random.random_bool(deleted)).then(|| vec![random.random(); bytes]);
        (random_key(random, keys), value)
    };
    (0..count).map(entry).collect()
}

fn random_step(store: &mut Store, random: &mut StdRng, keys: u32) {
    match random.random_range(0..12) {
        0 => store.runs = new_runs([0, 2_000, 1 << 20][random.random_range(0..3)]),
        1 => {
            let batch =
                random_batch(random, keys).into_iter().map(|(key, value)| (key, (1, value)));
            store.connection.execute_batch("BEGIN").unwrap();
            store.write(&batch.collect(), false);
            store.maintain(Urgency::Idle);
            store.connection.execute_batch("ROLLBACK").unwrap();
        }
        2 => store.expired = random.random_range(store.expired..=store.sequence),
        3..6 => {
            let urgency =
                [Urgency::Overdue, Urgency::Due, Urgency::Idle][random.random_range(0..3)];
            store.maintain_within(urgency, [0, 6_000, 20_000, u64::MAX][random.random_range(0..4)]);
            assert_eq!(store.reader().verify().unwrap(), None);
        }
        _ => store.commit(random_batch(random, keys), random.random()),
    }
}

#[test]
fn the_runs_are_equal_to_an_ordered_map() {
    for (seed, keys) in (0..9).zip([6, 90, 900].into_iter().cycle()) {
        let (mut store, mut random) = (Store::new(), StdRng::seed_from_u64(seed));
        for _ in 0..120 {
            random_step(&mut store, &mut random, keys);
            (0..10).for_each(|_| store.check_get(&random_key(&mut random, keys + 3)));
            let (start, end) = (random_key(&mut random, keys), random_key(&mut random, keys));
            let start = if random.random_bool(0.2) { Vec::new() } else { start };
            let end = random.random_bool(0.8).then(|| end.into());
            let range = KeyRange { start: start.into(), end };
            store.check_scan(&range, ScanOrder::Forward);
            store.check_scan(&range, ScanOrder::Reverse);
            store.kept.retain(|kept| kept.until > store.expired);
            for KeptValue { place, value, .. } in store.kept.iter().step_by(7) {
                assert_eq!(store.reader().value(*place).unwrap(), value);
            }
        }
        assert_eq!(store.reader().verify().unwrap(), None, "seed {seed}");
    }
}

fn numbered(number: u32) -> (Vec<u8>, Option<Vec<u8>>) {
    (number.to_be_bytes().to_vec(), Some(vec![1; 30]))
}

#[test]
fn ascending_keys_are_written_once_and_leave_nothing_when_deleted() {
    let mut store = Store::new();
    store.commit((0..2_000).map(numbered), false);
    assert_eq!(store.maintain(Urgency::Due), 0);
    assert!(store.count("SELECT count(*) FROM run") > 20);
    store.commit((0..2_000).map(|number| (numbered(number).0, None)), true);
    store.maintain(Urgency::Due);
    assert_eq!(store.reader().value(store.kept[5].place).unwrap(), vec![1; 30]);
    store.expired = store.sequence;
    store.maintain(Urgency::Due);
    assert_eq!(store.count("SELECT count(*) FROM block"), 0);
}

#[test]
fn random_writes_are_rewritten_a_few_times_and_bound_runs_and_segments() {
    let (mut store, mut random, mut merged) = (Store::new(), StdRng::seed_from_u64(1), 0);
    for _ in 0..100 {
        store.commit((0..100).map(|_| numbered(random.random_range(0..1_000))), false);
        merged += store.maintain(Urgency::Due);
        let most = "SELECT max(runs) FROM (SELECT count(*) AS runs FROM run GROUP BY segment)";
        assert!(store.count(most) <= 4);
        assert!(store.count("SELECT max(bytes) FROM run") < 6 * policy::SEGMENT_BYTES as i64);
    }
    assert!(merged < 6 * 100 * 100 * 44, "{merged}");
}

/// Returns a store of one segment, to which each key was written three times.
fn large_segment(keys: u32) -> Store {
    let mut store = Store::new();
    store.commit([0, keys].map(numbered), false);
    (0..3).for_each(|_| store.commit((0..keys).map(numbered), false));
    store
}

#[test]
fn a_merge_that_does_not_fit_proceeds_in_parts() {
    let store = large_segment(3_000);
    let before = store.stored_bytes();
    assert_eq!(store.maintain_within(Urgency::Idle, 100), 0);
    store.maintain_within(Urgency::Idle, before as u64 / 20);
    assert!(store.stored_bytes() < before * 2 / 5, "{} of {before}", store.stored_bytes());
    store.check_scan(&KeyRange::all(), ScanOrder::Forward);
    assert_eq!(store.reader().verify().unwrap(), None);
    assert_eq!(store.count("SELECT sum(bytes) FROM run"), store.stored_bytes());
}

#[test]
fn deletes_return_their_space_however_many_runs_a_full_disk_has_collected() {
    let (mut store, room_bytes) = (Store::new(), 80_000);
    let batch = |batch: u32| (0..60).map(move |number| numbered(number * 100 + batch));
    store.commit([0, 10_000].map(numbered), false);
    // History keeps the base, so the segment cannot be merged in parts yet.
    store.commit([numbered(0)], true);
    for number in 1..100 {
        store.commit(batch(number), false);
        store.maintain_within(Urgency::Due, room_bytes);
    }
    assert!(
        store.count("SELECT max(n) FROM (SELECT count(*) AS n FROM run GROUP BY segment)") < 20
    );
    let before = store.stored_bytes();
    store.commit((1..100).step_by(2).flat_map(batch).map(|(key, _)| (key, None)), false);
    store.expired = store.sequence;
    store.maintain_within(Urgency::Idle, room_bytes);
    assert!(store.stored_bytes() < before * 3 / 5, "{} of {before}", store.stored_bytes());
    store.check_scan(&KeyRange::all(), ScanOrder::Forward);
}

#[test]
fn on_a_full_disk_deletions_are_merged_once_that_frees_space() {
    let mut store = Store::new();
    store.commit((0..20).map(numbered), false);
    store.commit((0..20).map(|number| (numbered(number).0, None)), true);
    assert_eq!(store.maintain_within(Urgency::Due, 0), 0);
    store.expired = store.sequence;
    store.maintain_within(Urgency::Due, 0);
    assert_eq!(store.stored_bytes(), 0);
}

#[test]
fn values_that_become_shorter_return_their_space_even_under_load() {
    let mut store = Store::new();
    let with_bytes = |bytes| (0..200).map(move |it| (numbered(it).0, Some(vec![1; bytes])));
    store.commit(with_bytes(850), false);
    let before = store.stored_bytes();
    store.commit(with_bytes(4), false);
    store.maintain(Urgency::Due);
    assert!(store.stored_bytes() < before / 10, "{} of {before}", store.stored_bytes());
}

#[test]
fn a_scan_at_a_sequence_number_does_not_read_the_keys_that_came_later() {
    let mut store = Store::new();
    store.commit([0, 5_000].map(numbered), false);
    store.commit((1..5_000).map(numbered), false);
    store.maintain(Urgency::Idle);
    for order in [ScanOrder::Forward, ScanOrder::Reverse] {
        let (reader, mut sequences) = (store.reader(), Vec::new());
        let mut cursor = Cursor::open_at(&reader, KeyRange::all(), order, 1).unwrap();
        while let Some(at) = cursor.current() {
            sequences.push(at.record().sequence);
            cursor.advance(&reader).unwrap();
        }
        assert_eq!(sequences.iter().filter(|sequence| **sequence == 1).count(), 2);
        assert!(sequences.len() < 200, "{}", sequences.len());
    }
}

#[test]
fn damage_is_an_error_or_a_fault() {
    for damage in [
        "DELETE FROM block WHERE id = 2",
        "UPDATE block SET data = x'' WHERE id = 1",
        "UPDATE block SET data = substr(data, 1, length(data) - 1) WHERE id = 1",
        "UPDATE block SET data = zeroblob(length(data))",
        "UPDATE run SET partitions = x'ff'",
        "UPDATE run SET records = records + 1",
        "INSERT INTO block VALUES (1000000, x'00')",
    ] {
        let mut store = Store::new();
        store.commit((0..100).map(numbered), false);
        store.connection.execute_batch(damage).unwrap();
        let snapshot = new_runs(0).snapshot(&store.connection);
        match snapshot.and_then(|it| it.reader(&store.connection).verify()) {
            Ok(fault) => assert!(fault.is_some(), "{damage}"),
            Err(error) => {
                assert_eq!(error.sqlite_error_code(), Some(rusqlite::ErrorCode::DatabaseCorrupt))
            }
        }
    }
}

#[test]
fn the_bytes_of_a_run_are_pinned() {
    let mut store = Store::new();
    store.commit([(b"ab".to_vec(), Some(b"value".to_vec())), (b"ac".to_vec(), None)], false);
    let text = |sql| store.connection.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap();
    let block = "0500 76616C7565 0002040501 6162 76616C 0101000001 63";
    assert_eq!(text("SELECT hex(data) FROM block WHERE id = 1"), block.replace(' ', ""));
    let index = "01000000 0100000200000000080000800000020000000000000000000001000002000000 \
                 0800000008000000000000800000000000000002000000000000000000001000 02000000 6163";
    assert_eq!(text("SELECT hex(data) FROM block WHERE id = 2"), index.replace(' ', ""));
    assert_eq!(text("SELECT hex(partitions) FROM run"), "01026163");
    let place = store.reader().get(b"ab", |found| Ok(found.value)).unwrap().unwrap();
    assert_eq!(place, ValuePlace(1 << 22 | 2 << 10 | 5));
}
