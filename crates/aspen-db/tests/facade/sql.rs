//! SQL over collections and typed tables, compared with plain SQLite.

mod ids;
pub(crate) mod indexes;
mod names;
mod orders;
mod statements;

use aspen_db::raw::core::{Key, KeyValueStore};
use aspen_db::raw::layers::document::{Collection, CollectionOptions, Collections, DocumentId};
use aspen_db::raw::layers::index::Placement;
use aspen_db::{Aspen, SqlValue};
use rusqlite::Connection;
use rusqlite::types::Value;
use serde_json::{Value as Json, json};

async fn collection(
    db: &Aspen,
    name: &str,
    placement: Placement,
    documents: impl IntoIterator<Item = (impl ToString, Json)>,
) -> Collection {
    let collections = Collections::in_namespace(&"app/".parse().unwrap());
    let options = CollectionOptions::default().placement(placement);
    let created = collections.create(db.database(), name.split('/'), options).await.unwrap();
    let documents: Vec<_> = documents
        .into_iter()
        .map(|(id, json)| (DocumentId::new(id.to_string()).unwrap(), json))
        .collect();
    db.database().run(async |tx| created.upsert_many(&tx, &documents).await).await.unwrap();
    created
}

/// Fills both databases with values that affinity and collation can make equal.
async fn fill(db: &Aspen) -> Connection {
    let plain = Connection::open_in_memory().unwrap();
    let tables = "CREATE TABLE a (id TEXT, x); CREATE TABLE b (id, x);
        CREATE TABLE t (key, x); CREATE TABLE u (key, value)";
    plain.execute_batch(tables).unwrap();
    let insert = |table: &str, row: Json| {
        plain
            .execute(&format!("INSERT INTO {table} VALUES (?1 ->> 0, ?1 ->> 1)"), [row.to_string()])
            .unwrap()
    };
    let ids = ["1", "01", "2", "2.0", "a", "A", "é", "-3", "1.5"];
    let values = json!([1, "1", 2.0, "01", "a", null, true, ["a", 4], 1.5]);
    let (mut a, mut b) = (Vec::new(), Vec::new());
    for ((number, id), x) in (0_i64..).zip(ids).zip(values.as_array().unwrap()) {
        a.push((id, json!({"x": x})));
        b.push((number, json!({"id": number, "x": x})));
        db.table::<i64, Json>("t").put(number - 3, &json!({"x": x})).await.unwrap();
        db.table::<(String, i64), Json>("u").put((id, number), x).await.unwrap();
        insert("a", json!([id, x]));
        insert("b", json!([number, x]));
        insert("t", json!([number - 3, x]));
        insert("u", json!([[id, number], x]));
    }
    collection(db, "a", Placement::Global, a).await;
    collection(db, "b", Placement::Local { partitions: 3 }, b).await;
    plain
}

fn queries() -> Vec<String> {
    let columns = [("a", "id"), ("a", "x"), ("b", "id"), ("t", "key"), ("u", "key")];
    let conditions = [
        "= 1",
        "= '1'",
        "= 2.0",
        "= CAST(1 AS INTEGER)",
        "= 'a' COLLATE NOCASE",
        "= '[\"a\",4]'",
        "IN (1, '1', 2.0, 1.5, 'a', NULL)",
        "IN (SELECT x FROM b)",
        "IN (SELECT CAST(x AS INTEGER) FROM b)",
        "IN (SELECT id FROM a)",
        "NOTNULL AND (@, 1) IN (SELECT x, 1 FROM b)",
        "> 1",
        "= 1 OR @ = 'a'",
    ];
    let mut queries = Vec::new();
    for (table, column) in columns {
        queries.push(format!("SELECT typeof({column}), count(*) FROM {table} GROUP BY 1"));
        for condition in conditions {
            queries.push(format!("SELECT * FROM {table} WHERE @ {condition}").replace('@', column));
        }
        for outer in ["o.id", "o.x", "+o.x", "CAST(o.id AS NUMERIC)"] {
            let on = format!("i.{column} = {outer}");
            for join in ["JOIN", "FULL JOIN"] {
                queries.push(format!("SELECT * FROM a o {join} {table} i ON {on}"));
            }
            queries
                .push(format!("SELECT id, (SELECT count(*) FROM {table} i WHERE {on}) FROM a o"));
        }
    }
    queries.push("SELECT count(*) FROM a JOIN b USING (x) NATURAL JOIN t WHERE 1".to_owned());
    queries
}

fn sorted(rows: &[Vec<SqlValue>]) -> Vec<String> {
    let mut rows: Vec<_> = rows.iter().map(|row| format!("{row:?}")).collect();
    rows.sort();
    rows
}

fn expected(plain: &Connection, query: &str) -> Vec<Vec<SqlValue>> {
    let value = |value| match value {
        Value::Null => SqlValue::Null,
        Value::Integer(integer) => SqlValue::Integer(integer),
        Value::Real(real) => SqlValue::Real(real),
        Value::Text(text) => SqlValue::Text(text),
        Value::Blob(bytes) => SqlValue::Blob(bytes.into()),
    };
    let mut statement = plain.prepare(query).unwrap();
    let columns = statement.column_count();
    let rows =
        statement.query_map([], |row| (0..columns).map(|at| row.get(at).map(value)).collect());
    rows.unwrap().map(Result::unwrap).collect()
}

async fn open(shards: u16) -> Aspen {
    Aspen::memory_with_shards(shards).await.unwrap().namespace("app/").unwrap()
}

/// Adds a true condition that lets a query compare text with numbers, as SQLite does.
fn knowing_types(query: &str) -> String {
    let keyword = ["WHERE ", " ON "].into_iter().find(|it| query.contains(it)).unwrap_or("\n");
    query.replacen(keyword, &format!("{keyword}typeof(1) NOTNULL AND "), 1)
}

/// Checks that a query succeeds, or else that it is refused with these words.
async fn check(db: &Aspen, query: &str, refusal: Option<&str>) {
    match refusal {
        Some(words) => fails(db, query, words).await,
        None => drop(db.sql(query).await.expect(query)),
    }
}

async fn damage(db: &Aspen, key: Key) {
    db.client().set(key, "damaged".try_into().unwrap()).await.unwrap();
}

async fn fails(db: &Aspen, query: &str, expected: &str) {
    let message = db.sql(query).await.expect_err(query).to_string();
    assert!(message.contains(expected), "{query}: {message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_agree_with_plain_sqlite() {
    for shards in [1, 4] {
        let db = open(shards).await;
        let plain = fill(&db).await;
        for query in queries() {
            let found = db.sql(knowing_types(&query)).await.expect(&query);
            assert_eq!(sorted(found.rows()), sorted(&expected(&plain, &query)), "{query}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn names_stay_text_and_views_keep_their_meaning() {
    let db = open(1).await;
    let document = json!({"a\" INT, \"b": 1, "id": 7, "doc": 2, "DOC": 3, "": 4});
    for name in ["kv", "session", "a/\"b", "both"] {
        collection(&db, name, Placement::default(), [("k", document.clone())]).await;
    }
    db.table::<u8, u8>("both").put(1, &2).await.unwrap();
    assert_eq!(db.table_names().await.unwrap(), ["both"]);
    for table in ["[collection:kv]", "Session", "[a/\"b]"] {
        let found = db.sql(format!("SELECT *, _id, _doc ->> 'DOC' FROM {table}")).await.unwrap();
        assert_eq!(found.columns()[0], "a\" INT, \"b");
        assert_eq!(found.rows(), [[1.into(), 7.into(), 2.into(), 3.into(), "k".into(), 3.into()]]);
        assert_eq!(found.columns()[3], "DOC:1");
    }
    let joined = db.sql("SELECT DISTINCT t.value FROM kv, [table:both] t WHERE version = 1").await;
    assert_eq!(joined.unwrap().rows(), [[2.into()]]);
    fails(&db, "SELECT * FROM both", "ambiguous").await;
    fails(&db, "SELECT \"typo\" FROM session, [table:both]", "no such column").await;
    fails(&db, "SELECT * FROM session, sqlite_schema", "not allowed").await;
    fails(&db.namespace("other/").unwrap(), "SELECT * FROM both", "no such table").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wide_and_large_documents_are_read() {
    let db = open(2).await;
    let mut document: Json = (0..1_500).map(|field| (format!("f{field}"), field)).collect();
    document["f0"] = "x".repeat(1_500_000).into();
    collection(&db, "c", Placement::Global, [("k", document)]).await;
    assert_eq!(db.sql("SELECT f999 FROM c").await.unwrap().rows(), [[999.into()]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_on_the_id_reads_no_other_row() {
    let db = open(2).await;
    let stored =
        collection(&db, "c", Placement::Global, (0..120).map(|n| (n, json!({"n": n})))).await;
    // Any query that decodes another row fails.
    for id in (0..120).filter(|id| *id != 7) {
        let key = stored.subspace().pack(&(1, id.to_string())).unwrap();
        damage(&db, key).await;
    }
    fails(&db, "SELECT n FROM c WHERE n = 7", "as a row").await;
    for condition in ["= '7'", "= 7", "IN ('7', 'x')", "= 0 + (SELECT n FROM c WHERE id = 7)"] {
        let found = db.sql(format!("SELECT * FROM c WHERE id {condition}")).await.expect(condition);
        assert_eq!(found.rows(), [["7".into(), 7.into()]]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_are_read_at_one_state() {
    let db = open(4).await;
    let tables = ["p", "q"].map(|name| db.table::<i64, i64>(name));
    let write = async |round: i64| {
        db.transact(async |tx| {
            for key in 1..5 {
                tx.table(&tables[0]).put(key, &round)?;
                tx.table(&tables[1]).put(key, &-round)?;
            }
            Ok::<_, aspen_db::Error>(())
        })
        .await
        .unwrap()
    };
    write(0).await;
    let writes = async {
        for round in 1..i64::MAX {
            write(round).await;
        }
    };
    let reads = async {
        for _ in 0..10 {
            let sum = db.sql("SELECT sum(p.value + q.value) FROM p JOIN q USING (key)").await;
            assert_eq!(sum.unwrap().rows(), [[0.into()]]);
        }
    };
    tokio::select! { () = writes => {}, () = reads => {} }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_without_a_field_list_is_sampled() {
    let db = open(1).await;
    let usual = (100..220).map(|id| (id, json!({"id": id, "Name": "a"})));
    let last = (299, json!({"id": 7, "name": "b", "doc": "pdf"}));
    let stored = collection(&db, "c", Placement::Global, usual.chain([last])).await;
    let list = stored.subspace().in_one_partition().pack(&(0, "fields")).unwrap();
    assert!(db.get(list.as_bytes()).await.unwrap().is_some());
    db.client().delete(list).await.unwrap();
    for condition in ["_id = 299", "_id = 299 LIMIT 9", "_doc ->> 'doc' = 'pdf'"] {
        let fields = "_doc ->> 'id', _doc ->> 'name', _doc ->> 'doc'";
        let query = format!("SELECT {fields} FROM c WHERE {condition}");
        let found = db.sql(query).await.expect(condition);
        assert_eq!(found.rows(), [[7.into(), "b".into(), "pdf".into()]], "{condition}");
    }
    fails(&db, "SELECT id FROM c WHERE _id = 299", "write _doc ->> 'id'").await;
    fails(&db, "SELECT doc FROM c WHERE _id = 299", "hides the field `doc`").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fields_of_every_document_are_columns() {
    let db = open(2).await;
    let usual = (100..220).map(|id| (id, json!({"id": id})));
    let last = [(298, json!({})), (299, json!({"id": 7, "rare": 1}))];
    collection(&db, "c", Placement::Global, usual.chain(last)).await;
    let rows = async |query| db.sql(query).await.unwrap().rows().to_vec();
    assert_eq!(rows("SELECT * FROM c WHERE _id = '299'").await, [[7.into(), 1.into()]]);
    assert_eq!(rows("SELECT * FROM c WHERE _id = '298'").await, [[298.into(), SqlValue::Null]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_id_column_is_text_unless_a_field_named_id_is_a_number() {
    let db = open(1).await;
    let documents = [("7", json!({"n": 1, "ID": "7"})), ("z", json!({"n": 2, "ID": "7"}))];
    collection(&db, "c", Placement::Global, documents).await;
    for id in ["7", "'7'"] {
        let found = db.sql(format!("SELECT * FROM c WHERE id = {id} ORDER BY n")).await.unwrap();
        assert_eq!(found.rows(), [[1.into(), "7".into()], [2.into(), "7".into()]]);
    }
    collection(&db, "d", Placement::Global, [(7, json!({})), (10, json!({"id": 10}))]).await;
    assert_eq!(db.sql("SELECT id FROM d WHERE id > 8").await.unwrap().rows(), [[10.into()]]);
}

#[tokio::test]
async fn an_unknown_name_in_double_quotes_is_an_error() -> aspen_db::Result<()> {
    for shards in [1, 2] {
        let db = Aspen::memory_with_shards(shards).await?;
        db.put("k", "v").await?;
        assert_eq!(db.sql(r#"SELECT "value" FROM kv"#).await?.rows(), [["v".into()]]);
        let error = db.sql(r#"SELECT "valeu" FROM kv"#).await.unwrap_err().to_string();
        assert!(error.contains("no such column: \"valeu\""), "{error}");
    }
    Ok(())
}
