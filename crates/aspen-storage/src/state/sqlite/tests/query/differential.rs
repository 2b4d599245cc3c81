//! Compares queries on one shard and on four with plain SQLite tables that hold the same rows.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use aspen_core::{Key, Operation, ShardId, SqlError, SqlReply, SqlRequest, SqlValue, Value};
use aspen_sql::ShardedSql;
use async_trait::async_trait;
use rusqlite::Connection;
use rusqlite::types::ValueRef;

use super::generator::{Generator, PATTERNS};
use super::shards::Shards;
use super::{Queried, ask, line, lines, memory};
use crate::state::StateMachine;

/// Keys that collations and affinities confuse, with values that name other keys.
const DATA: [(&[u8], &str); 22] = [
    (b"a", "x"),
    (b"A", "1"),
    (b"a ", "2"),
    (b"a_b", "10"),
    (b"axb", "01"),
    (b"a\0b", "A"),
    (b"b", "a"),
    (b"B", "a "),
    (b"1", "B"),
    (b"01", "1.0"),
    (b"1.0", "1"),
    (b" 2", "!"),
    (b"2", "b"),
    (b"10", ""),
    (b"!", "user/1"),
    (b"user/1", r#"{"id":1}"#),
    (b"user/2", r#"{"id":2}"#),
    (b"User/1", "USER/1"),
    ("é".as_bytes(), "É"),
    ("É".as_bytes(), "2"),
    (b"c", "z"),
    (b"\xff\x01", "10"),
];

/// Tables without indexes, so that SQLite evaluates every condition as written.
const REFERENCE: &str = "
    PRAGMA automatic_index = OFF;
    CREATE TABLE kv (key TEXT, value TEXT, version INTEGER, create_revision INTEGER,
        mod_revision INTEGER, lease INTEGER);
    CREATE TABLE kv_raw (key BLOB, value BLOB, version INTEGER, create_revision INTEGER,
        mod_revision INTEGER, lease INTEGER);
    CREATE TABLE kv_history (key TEXT, revision INTEGER, value TEXT, version INTEGER,
        create_revision INTEGER, lease INTEGER, superseded_at INTEGER);
";

/// One shard, queried as a replica does.
struct OneShard(ShardedSql, Arc<dyn StateMachine>);

#[async_trait]
impl Queried for OneShard {
    async fn query(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.0.run_on_shard(ShardId::new(0), &self.1, request).await
    }
}

struct Stores {
    one: OneShard,
    four: Arc<Shards>,
    reference: Connection,
}

/// Every write changes each of four shards, so their revisions match those of a single shard.
fn writes() -> Vec<Vec<Operation>> {
    let key = |key: &[u8]| Key::new(key.to_vec()).unwrap();
    let put = |name: &[u8], value: &str| Operation::put(key(name), Value::try_from(value).unwrap());
    let gone = [b"g0", b"g1", b"g2", b"g3"];
    let old = DATA.iter().step_by(2).map(|(name, _)| put(name, "1"));
    vec![
        old.chain(gone.map(|name| put(name, "a"))).collect(),
        DATA.map(|(name, value)| put(name, value)).into(),
        gone.map(|name| Operation::Delete { key: key(name) }).into(),
    ]
}

impl Stores {
    async fn open(dir: &Path) -> Self {
        let (one, four) = (Shards::open(&dir.join("1"), 1), Shards::open(&dir.join("4"), 4));
        for write in writes() {
            one.write(write.clone()).await;
            four.write(write).await;
        }
        let one = OneShard(ShardedSql::default(), one.inner.machines[0].clone());
        let reference = Connection::open_in_memory().unwrap();
        reference.execute_batch(REFERENCE).unwrap();
        for table in ["kv", "kv_raw", "kv_history"] {
            for row in ask(&one, &format!("SELECT * FROM {table}")).await.unwrap().rows {
                let values = row.0.iter().map(parameter);
                // Text that is not UTF-8 comes back as a blob.
                let is_text = |value: &_| table != "kv_raw" && matches!(value, SqlValue::Blob(_));
                let places =
                    row.0.iter().map(|it| if is_text(it) { "CAST(? AS TEXT)" } else { "?" });
                let places = places.collect::<Vec<_>>().join(", ");
                let insert = format!("INSERT INTO {table} VALUES ({places})");
                reference.execute(&insert, rusqlite::params_from_iter(values)).unwrap();
            }
        }
        Self { one, four, reference }
    }

    fn expected(&self, query: &str) -> rusqlite::Result<Vec<String>> {
        let mut statement = self.reference.prepare(query)?;
        let columns = statement.column_count();
        let rows = statement.query_map([], |row| {
            let values: Vec<_> =
                (0..columns).map(|column| value(row.get_ref_unwrap(column))).collect();
            Ok(format!("{values:?}"))
        });
        rows?.collect()
    }

    /// Returns a description of each store's difference from the reference.
    async fn differences(&self, query: &str) -> Vec<String> {
        let is_ordered = query.ends_with("-- ordered");
        let normalized = |mut rows: Vec<String>| {
            if !is_ordered {
                rows.sort();
            }
            rows
        };
        let expected = self.expected(query).unwrap_or_else(|error| panic!("{query}: {error}"));
        let expected = Ok(normalized(expected));
        let mut differences = Vec::new();
        for (shards, store) in [(1, &self.one as &dyn Queried), (4, &self.four)] {
            let rows = ask(store, query).await.map(|reply| reply.rows);
            let found = rows.map(|rows| rows.iter().map(|row| format!("{:?}", row.0)).collect());
            let found = found.map(normalized);
            // SQLite would order such a value as text, which nobody means.
            let is_refused = matches!(&found, Err(SqlError::InvalidSql(problem))
                if problem.starts_with("`value` holds text") && query.contains(".value "));
            if found != expected && !is_refused {
                let (found, expected) = (format!("{found:?}"), format!("{expected:?}"));
                differences.push(format!("{query}\n{shards}: {found:.400}\nnot {expected:.400}"));
            }
        }
        self.four.inner.scans.lock().clear();
        differences
    }
}

fn parameter(value: &SqlValue) -> Box<dyn rusqlite::ToSql + '_> {
    match value {
        SqlValue::Null => Box::new(rusqlite::types::Null),
        SqlValue::Integer(integer) => Box::new(integer),
        SqlValue::Real(real) => Box::new(real),
        SqlValue::Text(text) => Box::new(text.as_str()),
        SqlValue::Blob(bytes) => Box::new(&bytes[..]),
    }
}

fn value(value: ValueRef<'_>) -> SqlValue {
    match value {
        ValueRef::Null => SqlValue::Null,
        ValueRef::Integer(integer) => SqlValue::Integer(integer),
        ValueRef::Real(real) => SqlValue::Real(real),
        ValueRef::Text(_) if value.as_str().is_ok() => value.as_str().unwrap().into(),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => SqlValue::Blob(bytes.to_vec().into()),
    }
}

async fn compare(queries: impl Iterator<Item = String>) {
    let dir = tempfile::tempdir().unwrap();
    let stores = Stores::open(dir.path()).await;
    let mut differences = Vec::new();
    for query in queries {
        differences.extend(stores.differences(&query).await);
    }
    let first = differences[..differences.len().min(20)].join("\n\n");
    assert!(differences.is_empty(), "{} differences:\n{first}", differences.len());
}

async fn compare_seeds(seeds: Range<u64>) {
    compare(seeds.map(|seed| format!("/* seed {seed} */ {}", Generator::new(seed).query()))).await;
}

#[tokio::test]
async fn slow_generated_queries_agree_with_sqlite() {
    compare_seeds(0..200).await;
}

#[tokio::test]
#[ignore = "a soak test"]
async fn soak_10_000_generated_queries_agree_with_sqlite() {
    compare_seeds(200..10_200).await;
}

#[tokio::test]
async fn joins_collations_and_affinities_agree_with_sqlite() {
    let queries = [
        "SELECT count(*) FROM kv a JOIN kv b USING (key)",
        "SELECT count(*) FROM kv JOIN kv_history USING (key)",
        "SELECT count(*) FROM kv a JOIN kv b USING (value)",
        "SELECT count(*) FROM kv a NATURAL JOIN (SELECT 'a' AS key)",
        "WITH w(key) AS (VALUES ('a'), ('b'), ('zz')) SELECT count(*) FROM w JOIN kv USING (key)",
        "WITH w(key) AS (VALUES ('a'), ('b'), ('zz')) SELECT key FROM w JOIN kv USING (key)",
        "SELECT count(*) FROM kv a RIGHT JOIN kv b ON 1",
        "SELECT count(*) FROM (SELECT 1) a FULL JOIN kv b",
        "SELECT key FROM kv WHERE key IN (SELECT 'USER/1' COLLATE NOCASE)",
        "SELECT key FROM kv WHERE key IN (SELECT CAST(value AS INTEGER) FROM kv)",
        r#"SELECT key FROM kv WHERE key IN (SELECT value FROM json_each('[1,2,"a"]'))"#,
        "SELECT a.key FROM kv a LEFT JOIN kv b ON b.key = a.version",
        "SELECT version AS shard, count(*) FROM kv GROUP BY shard",
        "SELECT count(*) FROM kv_history NATURAL JOIN (SELECT 'a' AS key, 9 AS shard)",
        "SELECT count(*) FROM kv, kv_raw, (SELECT 9 AS shard) WHERE shard = 9",
        "SELECT key FROM kv WHERE (key, 1) IN (SELECT version, 1 FROM kv)",
        "SELECT key FROM kv WHERE key = (SELECT '1' UNION ALL SELECT version FROM kv)",
        "SELECT key FROM kv WHERE key < (SELECT '!' UNION ALL SELECT version FROM kv)",
        "SELECT key FROM kv WHERE key GLOB char(65533) || '*'",
        "SELECT key FROM kv WHERE key = CAST(1 AS INTEGER) ORDER BY value -- ordered",
        "SELECT key FROM kv_history WHERE create_revision > '0'",
        "SELECT key FROM kv_history WHERE superseded_at = '2'",
    ];
    compare(queries.into_iter().map(str::to_owned)).await;
}

/// SQLite derives a range of text from a pattern, although the pattern matches blobs too.
#[tokio::test]
async fn patterns_on_every_view_agree_with_sqlite() {
    let others = ["1", "key >= 'z'", "key < 'z'", "key > x'757365722f31'", "key GLOB '*2'"];
    let queries = ["kv", "kv_raw", "kv_history"].into_iter().flat_map(|view| {
        let query = move |pattern| {
            others.map(|other| format!("SELECT key FROM {view} WHERE key {pattern} AND {other}"))
        };
        PATTERNS.into_iter().flat_map(query)
    });
    compare(queries).await;
}

#[tokio::test]
async fn one_shard_has_the_shard_column_too() {
    let dir = tempfile::tempdir().unwrap();
    let stores = Stores::open(dir.path()).await;
    for store in [&stores.one as &dyn Queried, &memory(writes())] {
        let grouped = "SELECT shard, count(*) FROM kv GROUP BY shard";
        assert_eq!(lines(store, grouped).await, [format!("0|{}", DATA.len())]);
        assert_eq!(lines(store, r#"SELECT DISTINCT "shard" FROM kv"#).await, ["0"]);
        let deleted = "SELECT h.shard, count(*) FROM kv_history h WHERE value IS NULL";
        assert_eq!(lines(store, deleted).await, ["0|4"]);
        let reply = ask(store, "SELECT * FROM kv WHERE shard = 0 AND key = 'c'").await.unwrap();
        assert_eq!((reply.revision.get(), &*line(&reply.rows[0].0)), (3, "c|z|2|1|2|-"));
        let unknown = ask(store, "SELECT shards FROM kv").await.unwrap_err();
        assert!(unknown.to_string().contains("no such column: shards"), "{unknown}");
    }
}
