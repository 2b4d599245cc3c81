//! Tests of the results of queries.

use aspen_core::{
    KeyRange, KeyValue, Operation, Revision, SCAN_RESULTS_MAX, ScanRequest, SqlValue, Value,
};

use super::shards::Shards;
use super::{Queried, ask, every_store, line, lines, memory, stale};
use crate::state::sqlite::SqliteStateMachine;
use crate::state::sqlite::tests::support::{
    Work, apply_model, compact, entry, key, open, put, some_revision, transaction,
};
use crate::state::{MemoryTables, StateMachine, Tables};

const ALL: &str = "SELECT key, value, version, create_revision, mod_revision, lease FROM kv";

/// An entry as the columns of `kv` show it.
fn columns(entry: &KeyValue) -> Vec<SqlValue> {
    let number = |number: u64| SqlValue::Integer(number.cast_signed());
    let text = |bytes: &[u8]| match std::str::from_utf8(bytes) {
        Ok(text) => SqlValue::from(text),
        Err(_) => SqlValue::Blob(bytes.to_vec().into()),
    };
    vec![
        text(entry.key.as_bytes()),
        text(entry.value.as_bytes()),
        number(entry.version),
        number(entry.create_revision.get()),
        number(entry.mod_revision.get()),
        entry.lease.map_or(SqlValue::Null, |lease| number(lease.get())),
    ]
}

fn expected(model: &MemoryTables, at: Option<Revision>) -> Vec<Vec<SqlValue>> {
    let request = ScanRequest { limit: SCAN_RESULTS_MAX, ..ScanRequest::new(KeyRange::all()) };
    model.scan(&request, at).unwrap().entries.iter().map(columns).collect()
}

/// After overwrites, deletions, leases, long values and compaction the views show what the model
/// has, at the current revision and at past ones.
#[tokio::test(flavor = "multi_thread")]
async fn views_show_what_scans_find_now_and_at_every_past_revision() {
    for seed in 0..6 {
        let dir = tempfile::tempdir().unwrap();
        let machine = open(dir.path());
        let sharded = Shards::of(vec![machine.clone()]);
        let mut model = MemoryTables::default();
        let mut work = Work::new(seed, 60);
        for _ in 0..12 {
            for _ in 0..20 {
                let entry = work.entry(model.group().revision);
                apply_model(&mut model, &entry);
                machine.apply(vec![entry]).await.unwrap();
            }
            let found = ask(&machine, &format!("{ALL} ORDER BY key")).await.unwrap();
            assert_eq!(found.revision, model.group().revision);
            let rows: Vec<_> = found.rows.into_iter().map(|row| row.0).collect();
            assert_eq!(rows, expected(&model, None), "seed {seed}");
            let again = ask(&sharded, &format!("{ALL} ORDER BY key")).await.unwrap();
            let rows: Vec<_> = again.rows.into_iter().map(|row| row.0).collect();
            assert_eq!(rows, expected(&model, None), "seed {seed}, sharded");
            past(&machine, &sharded, &model, &mut work).await;
        }
    }
}

async fn past(
    machine: &SqliteStateMachine,
    sharded: &Shards,
    model: &MemoryTables,
    work: &mut Work,
) {
    let horizon = model.group().horizon;
    let at = some_revision(model, work).unwrap_or(model.group().revision).max(horizon);
    let at = at.min(model.group().revision);
    let query = format!(
        "SELECT key, value, version, create_revision, revision, lease FROM kv_history \
         WHERE revision <= {at} AND (superseded_at IS NULL OR superseded_at > {at}) \
         AND value IS NOT NULL ORDER BY key"
    );
    let history = "SELECT key, revision, value, version, create_revision, lease, superseded_at \
                   FROM kv_history ORDER BY key, revision";
    for store in [machine as &dyn Queried, sharded] {
        let rows: Vec<_> = ask(store, &query).await.unwrap().rows;
        let rows: Vec<_> = rows.into_iter().map(|row| row.0).collect();
        assert_eq!(rows, expected(model, Some(at)), "at {at}");
        let state = lines(store, "SELECT revision, horizon FROM kv_state").await;
        assert_eq!(state, [format!("{}|{horizon}", model.group().revision)]);
    }
    assert_eq!(lines(sharded, history).await, lines(machine, history).await);
}

#[tokio::test]
async fn history_tells_every_change_above_the_horizon() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let steps =
        [put(1, "a"), put(2, "stays"), put(1, "b"), Operation::Delete { key: key(1) }, put(1, "c")];
    let memory = memory(steps.iter().map(|step| vec![step.clone()]).collect());
    for (index, step) in (1..).zip(steps) {
        machine.apply(vec![entry(index, vec![transaction(vec![step])])]).await.unwrap();
    }
    let history = "SELECT substr(key, -1), revision, value, version, create_revision, \
                   superseded_at FROM kv_history ORDER BY revision";
    let told = ["1|1|a|1|1|3", "2|2|stays|1|2|-", "1|3|b|2|1|4", "1|4|-|0|-|5", "1|5|c|1|5|-"];
    let stores: [&dyn Queried; 2] = [&machine, &memory];
    for store in stores {
        assert_eq!(lines(store, history).await, told);
    }
    machine.apply(vec![entry(6, vec![compact(Revision::new(4))])]).await.unwrap();
    memory.compact(Revision::new(4)).unwrap();
    for store in stores {
        // At revision 4 the key was deleted, so what it was before is gone.
        assert_eq!(lines(store, history).await, ["2|2|stays|1|2|-", "1|5|c|1|5|-"]);
        assert_eq!(lines(store, "SELECT horizon FROM kv_state").await, ["4"]);
    }
}

#[tokio::test]
async fn what_is_only_in_memory_is_seen_unless_a_query_is_stale() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    machine.apply(vec![entry(1, vec![transaction(vec![put(1, "a")])])]).await.unwrap();
    let empty = stale(&machine, ALL).await;
    assert_eq!((empty.rows.len(), empty.revision), (0, Revision::ZERO));
    let found = ask(&machine, ALL).await.unwrap();
    assert_eq!((found.rows.len(), found.revision), (1, Revision::new(1)));
    assert_eq!(stale(&machine, ALL).await, found);
}

#[tokio::test]
async fn any_bytes_come_back_as_they_are() {
    let dir = tempfile::tempdir().unwrap();
    let values: [&[u8]; 5] = [b"", b"a\0b", b"\xff\xfe", "gr\u{fc}n".as_bytes(), &[b'x'; 5_000]];
    let put = |(index, value): (u8, &[u8])| {
        let key = aspen_core::Key::new(vec![b'k', 0, index]).unwrap();
        Operation::put(key, Value::new(value.to_vec()).unwrap())
    };
    for store in every_store(dir.path(), (1..).zip(values).map(put).collect()).await {
        for view in ["kv", "kv_raw"] {
            let query = format!("SELECT key, value FROM {view} ORDER BY key");
            let rows = ask(&store, &query).await.unwrap().rows;
            assert_eq!(rows.len(), values.len());
            for ((index, value), row) in (1u8..).zip(values).zip(rows) {
                assert_eq!(bytes(&row.0[0]), [b'k', 0, index], "{view}");
                assert_eq!(bytes(&row.0[1]), value, "{view}");
            }
        }
        let lengths = lines(&store, "SELECT octet_length(value) FROM kv ORDER BY key").await;
        assert_eq!(lengths, ["0", "3", "2", "5", "5000"]);
    }
}

fn bytes(value: &SqlValue) -> Vec<u8> {
    match value {
        SqlValue::Text(text) => text.clone().into_bytes(),
        SqlValue::Blob(bytes) => bytes.to_vec(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn sums_joins_json_and_windows_work() {
    let dir = tempfile::tempdir().unwrap();
    let puts = (0..50).map(|it| put(it, &format!(r#"{{"n": {it}, "odd": {}}}"#, it % 2)));
    for store in every_store(dir.path(), puts.collect()).await {
        for (query, expected) in QUERIES {
            assert_eq!(lines(&store, query).await, [expected], "{query}");
        }
    }
}

/// Queries over 50 keys with documents, and their answers.
const QUERIES: [(&str, &str); 24] = [
    ("SELECT count(*), sum(value ->> 'n') FROM kv WHERE key LIKE 'key-0000%'", "10|45"),
    ("SELECT json_extract(value, '$.n') FROM kv WHERE key = 'key-00007'", "7"),
    ("SELECT value ->> 'n' FROM kv_raw WHERE key = CAST('key-00007' AS BLOB)", "7"),
    (
        "SELECT group_concat(odd || ':' || n, ' ') FROM (SELECT value ->> 'odd' AS odd, \
         count(*) AS n FROM kv GROUP BY 1)",
        "0:25 1:25",
    ),
    (
        "WITH a AS MATERIALIZED (SELECT key, value ->> 'n' AS n FROM kv) \
         SELECT count(*) FROM a JOIN a b ON b.n = a.n + 1",
        "49",
    ),
    ("SELECT max(r) FROM (SELECT row_number() OVER (ORDER BY key) AS r FROM kv)", "50"),
    ("SELECT count(*) FROM kv, json_each(kv.value)", "100"),
    (
        "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 9) SELECT sum(n) \
         FROM c",
        "45",
    ),
    ("VALUES (1.5)", "1.5"),
    ("SELECT count(*) FROM kv", "50"),
    ("SELECT count(*) FROM kv WHERE key >= 'key-00010' AND key < 'key-00020'", "10"),
    ("SELECT count(*) FROM kv WHERE key > 'key-00010' AND key <= 'key-00020'", "10"),
    ("SELECT count(*) FROM kv WHERE key BETWEEN 'key-00010' AND 'key-00020'", "11"),
    ("SELECT count(*) FROM kv WHERE key GLOB 'key-0001*'", "10"),
    ("SELECT count(*) FROM kv WHERE key GLOB '*7'", "5"),
    ("SELECT count(*) FROM kv WHERE key LIKE 'KEY-0001_'", "10"),
    ("SELECT count(*) FROM kv WHERE key = 'KEY-00010' COLLATE NOCASE", "1"),
    ("SELECT count(*) FROM kv WHERE key = 'key-00010' OR key = 'key-00031' OR key IS NULL", "2"),
    ("SELECT count(*) FROM kv WHERE key IN ('key-00010', 'key-00031', 'key-00032', 'x')", "3"),
    ("SELECT count(*) FROM kv_raw WHERE key = 'key-00010'", "0"),
    ("SELECT count(*) FROM kv WHERE key > 5 AND key < CAST('a' AS BLOB)", "50"),
    (
        "SELECT group_concat(key, ' ') FROM \
         (SELECT key FROM kv ORDER BY key DESC LIMIT 2 OFFSET 1)",
        "key-00048 key-00047",
    ),
    ("SELECT count(*) FROM kv a JOIN kv b ON b.key = 'key-000' || (a.value ->> 'n' + 10)", "40"),
    ("SELECT count(DISTINCT key), count(*) FROM kv_history WHERE key < 'key-00005'", "5|5"),
];

/// The search by key in `kv_raw` is what its documentation promises.
#[tokio::test]
async fn a_raw_key_is_searched_and_not_scanned_for() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let query = "EXPLAIN QUERY PLAN SELECT value FROM kv_raw WHERE key = CAST('k' AS BLOB)";
    let plan = ask(&machine, query).await.unwrap().rows;
    let plan: Vec<String> = plan.iter().map(|row| line(&row.0)).collect();
    assert!(plan.iter().any(|step| step.contains("VIRTUAL TABLE INDEX 0:=")), "{plan:?}");
}

/// A replaced on-disk state changes nothing for queries.
#[tokio::test(flavor = "multi_thread")]
async fn queries_go_on_after_a_snapshot_replaced_the_database() {
    let (dir, other_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (machine, other) = (open(dir.path()), open(other_dir.path()));
    machine.apply(vec![entry(1, vec![transaction(vec![put(1, "old")])])]).await.unwrap();
    assert_eq!(lines(&machine, "SELECT value FROM kv").await, ["old"]);
    for (index, value) in [(1, "other"), (2, "new")] {
        other.apply(vec![entry(index, vec![transaction(vec![put(1, value)])])]).await.unwrap();
    }
    let snapshot = other.snapshots().build_snapshot().await.unwrap();
    let incoming = machine.snapshots().incoming_path();
    std::fs::copy(snapshot.path, &incoming).unwrap();
    machine.snapshots().install_snapshot(incoming).await.unwrap();
    assert_eq!(lines(&machine, "SELECT value, mod_revision FROM kv").await, ["new|2"]);
    machine.close().await.unwrap();
    assert!(ask(&machine, "SELECT 1").await.is_err());
}

/// A copy in an ordinary table is the reference for the virtual table over sorted runs.
#[tokio::test]
async fn searches_of_the_sorted_runs_are_equal_to_those_of_a_table() {
    use super::super::support::{Work, database, open};

    let dir = tempfile::tempdir().unwrap();
    let (machine, mut work) = (open(dir.path()), Work::new(1, 80));
    for number in 0..120 {
        machine.apply(vec![work.entry(machine.revision())]).await.unwrap();
        if number % 4 == 0 {
            machine.flush().await.unwrap();
        }
    }
    machine.close().await.unwrap();
    let database = database(dir.path());
    database.execute_batch("CREATE TEMP TABLE copy AS SELECT * FROM current").unwrap();
    let keys = |table: &str, rest: &str| -> Vec<Vec<u8>> {
        let mut select = database.prepare(&format!("SELECT key FROM {table} {rest}")).unwrap();
        select.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    };
    let values =
        ["CAST('key-00020' AS BLOB)", "CAST('key-0004' AS BLOB)", "x''", "'key'", "7", "NULL"];
    let operators = ["=", "<", "<=", ">", ">=", "IN"];
    let conditions = operators.map(|it| values.map(|value| format!("key {it} ({value})"))).concat();
    let mut queries = Vec::new();
    for (number, first) in conditions.iter().enumerate() {
        let (second, order) = (&conditions[number * 7 % 25], ["ASC", "DESC"][number % 2]);
        for filter in
            [first.clone(), format!("{first} AND {second}"), format!("{first} OR {second}")]
        {
            queries.push(format!("WHERE {filter} ORDER BY key {order}"));
        }
    }
    let mut rows = 0;
    for query in queries {
        let expected = keys("copy", &query);
        assert_eq!(keys("current", &query), expected, "{query}");
        rows += expected.len();
    }
    assert!(rows > 1_000, "{rows}");
}
