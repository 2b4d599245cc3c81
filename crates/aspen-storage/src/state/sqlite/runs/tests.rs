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

impl Store {
    fn new() -> Self {
        let connection = Connection::open_in_memory().unwrap();
        Runs::create_tables(&connection).unwrap();
        let (model, kept) = Default::default();
        Self { connection, runs: Runs::new(1 << 20), model, kept, sequence: 0, expired: 0 }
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
        let (expired, mut bytes) = (ExpiredThrough(self.expired), 0);
        while Runs::can_release(&self.connection, expired).unwrap() {
            Runs::release(&self.connection, expired).unwrap();
        }
        while let Some(merge) = self.reader().next_merge(urgency, expired, u64::MAX).unwrap() {
            merge.run(&self.reader()).unwrap();
            bytes += merge.input_bytes();
        }
        bytes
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
        0 => store.runs = Runs::new([0, 2_000, 1 << 20][random.random_range(0..3)]),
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
            store.maintain(
                [Urgency::Overdue, Urgency::Due, Urgency::Idle][random.random_range(0..3)],
            );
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

#[test]
fn a_merge_that_does_not_fit_waits() {
    let mut store = Store::new();
    (0..3).for_each(|_| store.commit((0..20).map(numbered), false));
    let next = |room| store.reader().next_merge(Urgency::Due, ExpiredThrough(0), room).unwrap();
    assert!(next(100).is_none() && next(100_000).is_some());
}

#[test]
fn on_a_full_disk_deletions_are_merged_once_that_frees_space() {
    let mut store = Store::new();
    store.commit((0..20).map(numbered), false);
    store.commit((0..20).map(|number| (numbered(number).0, None)), true);
    let expired = ExpiredThrough(store.sequence);
    let next = || store.reader().next_merge(Urgency::Due, expired, 0).unwrap();
    assert!(next().is_none());
    Runs::release(&store.connection, expired).unwrap();
    assert!(next().is_some());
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
        let snapshot = Runs::new(0).snapshot(&store.connection);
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
