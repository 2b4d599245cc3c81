//! Tests of the limits on queries.

use std::time::Duration;

use aspen_core::{
    Operation, ReadError, SQL_COLUMNS_MAX, SQL_REPLY_BYTES_MAX, SqlError, SqlRequest, Value,
    runtime,
};

use super::{ask, every_store, lines};
use crate::state::sqlite::tests::support::{key, put};

const ENDLESS: &str =
    "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT count(*) FROM c";

#[tokio::test]
async fn an_endless_query_is_stopped_by_its_time() {
    let dir = tempfile::tempdir().unwrap();
    for store in every_store(dir.path(), Vec::new()).await {
        for query in [
            ENDLESS,
            // No row matches, so that the row limit never ends it.
            "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT n FROM c \
             WHERE n < 0",
        ] {
            let error = store.query(SqlRequest { timeout_ms: 50, ..SqlRequest::new(query) }).await;
            assert_eq!(error, Err(SqlError::TimedOut { limit_ms: 50 }));
        }
        assert_eq!(lines(&store, "SELECT 1").await, ["1"]);
    }
}

/// More callers leave than queries may run: if their queries went on, the last one would wait.
#[tokio::test]
async fn a_query_ends_when_its_caller_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    for store in every_store(dir.path(), Vec::new()).await {
        for _ in 0..6 {
            let endless = SqlRequest { timeout_ms: 30_000, ..SqlRequest::new(ENDLESS) };
            let gone = runtime::timeout(Duration::from_millis(20), store.query(endless)).await;
            assert!(gone.is_err());
        }
        let patient = SqlRequest { timeout_ms: 20_000, ..SqlRequest::new("SELECT 1") };
        assert_eq!(store.query(patient).await.unwrap().rows.len(), 1);
    }
}

#[tokio::test]
async fn rows_beyond_the_limit_are_told_of() {
    let dir = tempfile::tempdir().unwrap();
    for store in every_store(dir.path(), (0..50).map(|it| put(it, "v")).collect()).await {
        for (rows_max, truncated) in [(49, true), (50, false), (51, false)] {
            let request = SqlRequest { rows_max, ..SqlRequest::new("SELECT key FROM kv") };
            let reply = store.query(request).await.unwrap();
            assert_eq!((reply.rows.len(), reply.truncated), (rows_max.min(50) as usize, truncated));
        }
        // An endless query with enough rows ends.
        let query =
            "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT n FROM c";
        let reply = store.query(SqlRequest { rows_max: 7, ..SqlRequest::new(query) }).await;
        let reply = reply.unwrap();
        assert_eq!((reply.rows.len(), reply.truncated), (7, true));
    }
}

#[tokio::test]
async fn an_answer_has_a_size() {
    let dir = tempfile::tempdir().unwrap();
    let value = Value::new(vec![b'x'; 1_000_000]).unwrap();
    let puts = (0..5).map(|it| Operation::put(key(it), value.clone())).collect();
    for store in every_store(dir.path(), puts).await {
        assert_eq!(ask(&store, "SELECT value FROM kv LIMIT 4").await.unwrap().rows.len(), 4);
        let error = ask(&store, "SELECT value FROM kv").await.unwrap_err();
        assert_eq!(error, SqlError::TooManyBytes { limit: SQL_REPLY_BYTES_MAX as u64 });
        assert_eq!(lines(&store, "SELECT sum(length(value)) FROM kv").await, ["5000000"]);
        for query in ["SELECT zeroblob(1000000000)", "SELECT group_concat(value) FROM kv"] {
            let error = ask(&store, query).await.unwrap_err();
            assert_eq!(error, SqlError::InvalidSql("string or blob too big".to_owned()), "{query}");
        }
        let wide = format!("SELECT {}", vec!["1"; SQL_COLUMNS_MAX + 1].join(", "));
        let error = ask(&store, &wide).await.unwrap_err();
        assert!(error.to_string().contains("too many columns"), "{error}");
        assert!(error.to_string().contains("at most 100 (SQL_COLUMNS_MAX)"), "{error}");
    }
}

#[tokio::test]
async fn too_many_queries_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    for store in every_store(dir.path(), Vec::new()).await {
        let endless = || {
            let store = store.clone();
            let request = SqlRequest { timeout_ms: 300, ..SqlRequest::new(ENDLESS) };
            runtime::spawn(async move { store.query(request).await })
        };
        let asked: Vec<_> = (0..60).map(|_| endless()).collect();
        let (mut refused, mut timed_out) = (0, 0);
        for answer in asked {
            match answer.await.unwrap().unwrap_err() {
                SqlError::Read(ReadError::Overloaded(_)) => refused += 1,
                SqlError::TimedOut { .. } => timed_out += 1,
                other => panic!("{other:?}"),
            }
        }
        assert!(refused > 0 && timed_out > 0, "{refused} refused, {timed_out} timed out");
        assert_eq!(lines(&store, "SELECT 1").await, ["1"]);
    }
}

/// Each aggregate holds a value of 1 MB. No memory budget applies here, as in an embedded database.
#[tokio::test]
async fn a_query_without_a_budget_is_refused_too_much_memory() {
    let dir = tempfile::tempdir().unwrap();
    let [store, ..] = every_store(dir.path(), vec![put(0, &"a".repeat(1_000_000))]).await;
    let maxima = Vec::from_iter((0..20).map(|it| format!("length(max(value || {it}))")));
    let query = |count| {
        let sums = vec![format!("(SELECT {} FROM kv)", maxima.join(" + ")); count];
        let request = SqlRequest::new(format!("SELECT {}", sums.join(", ")));
        store.query(SqlRequest { timeout_ms: 30_000, ..request })
    };
    let error = query(30).await.unwrap_err().to_string();
    assert!(error.contains("does not fit into the memory"), "{error}");
    query(1).await.unwrap();
}
