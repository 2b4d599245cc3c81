//! Bound parameters and pages.

use aspen_core::request::sql::{SqlPage, SqlPaging, SqlPosition, SqlStatement};
use aspen_core::{SqlError, SqlParameters, SqlRequest};
use aspen_db::testing::TestCluster;
use aspen_layers::sql::execute;
use futures_util::TryStreamExt;

use super::*;

fn in_pairs(query: &str, position: &Option<SqlPosition>) -> SqlStatement {
    let request = SqlRequest { rows_max: 2, timeout_ms: 30_000, ..SqlRequest::new(query) };
    let statement = SqlStatement::new(request, "app/".into(), ().into());
    SqlStatement { paging: SqlPaging::Streaming, position: position.clone(), ..statement }
}

pub(super) async fn page(
    db: &Aspen,
    query: &str,
    position: &Option<SqlPosition>,
) -> Result<SqlPage, SqlError> {
    execute(db.client(), &in_pairs(query, position)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_placeholder_needs_its_value() {
    let db = open(2).await;
    db.put("app/it's", "1").await.unwrap();
    let query = "SELECT value + ?2 FROM kv WHERE key GLOB ?1";
    let found = db.sql_with(query, ["*it's".into(), 0.5.into()]).await;
    assert_eq!(found.unwrap().rows(), [[1.5.into()]]);
    let named = SqlParameters::named([("a", 1.into())]);
    for (query, parameters, expected) in [
        ("SELECT ?", SqlParameters::default(), "takes 1, but got 0"),
        ("SELECT 1", [SqlValue::Null].into(), "takes 0, but got 1"),
        ("SELECT :a", [SqlValue::Null].into(), "no value for :a"),
        ("SELECT :a, :b", named.clone(), "no value for :b"),
        ("SELECT :a, ?", named.clone(), "no value for ?"),
        ("ATTACH :a AS other", named, "not allowed"),
        ("SELECT ?", vec![SqlValue::Null; 10_001].into(), "SQL_PARAMETERS_MAX"),
    ] {
        let message = db.sql_with(query, parameters).await.unwrap_err().to_string();
        assert!(message.contains(expected), "{query}: {message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_show_one_state() {
    let db = open(3).await;
    let table = db.table::<i64, i64>("t");
    for key in 0..5 {
        table.put(key, &key).await.unwrap();
    }
    let (mut values, mut position) = (Vec::new(), None);
    for _ in 0..3 {
        let first = page(&db, "SELECT value FROM t", &position).await.unwrap();
        table.put(4, &-1).await.unwrap();
        if position.is_some() {
            assert_eq!(page(&db, "SELECT value FROM t", &position).await.unwrap(), first);
        }
        values.extend(first.reply.rows.into_iter().flat_map(|row| row.0));
        position = first.next;
    }
    assert_eq!((values, position), (Vec::from_iter((0..5).map(SqlValue::Integer)), None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_runs_once_unless_its_node_stops() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let db = cluster.connect().await.unwrap();
    let endless = "WITH c(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM c) SELECT n FROM c";
    // A second run of this query would be noticed.
    let random = format!("SELECT random() FROM ({endless})");
    let second = page(&db, &random, &None).await.unwrap().next;
    let third = page(&db, &random, &second).await.unwrap().next;
    page(&db, &random, &third).await.unwrap();
    let repeated = page(&db, &random, &second).await.unwrap_err();
    assert!(repeated.to_string().contains("different rows"), "{repeated}");

    let on_third = page(&cluster.node(3).unwrap(), endless, &None).await.unwrap().next;
    cluster.stop(3).await.unwrap();
    assert_eq!(page(&db, endless, &on_third).await.unwrap().reply.rows[0].0, [2.into()]);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_ends_at_the_size_of_a_reply() {
    let db = open(1).await;
    let mut pages = db.sql_pages("SELECT zeroblob(1e6) FROM json_each('[1,2,3,4,5]')", ());
    for expected in [Some(4), Some(1), None] {
        assert_eq!(pages.try_next().await.unwrap().map(|page| page.rows().len()), expected);
    }
}
