//! Ranges and orders of typed keys and of integer ids, compared with plain SQLite.

use aspen_db::raw::layers::tuple::Uuid;

use super::indexes::index;
use super::*;

const OPERANDS: &str = "-3|0|7|7.0|7.5|-2.5|1e300|9223372036854775807|''|'7'|'k1'|x'01'|NULL|\
    CAST('7' AS INT)|CAST(7 AS TEXT)|'00000000-0000-0000-0000-000000000005'";
const PATTERNS: [&str; 5] = ["GLOB 'k1*'", "GLOB 'k?'", "GLOB '1*'", "GLOB '-*'", "LIKE 'K1%'"];

/// Compares queries on a column whose values are distinct.
async fn compare(db: &Aspen, table: &str, column: &str) {
    let plain = Connection::open_in_memory().unwrap();
    plain.execute(&format!("CREATE TABLE {table} ({column})"), []).unwrap();
    let all = db
        .sql(knowing_types(&format!("SELECT quote({column}) FROM {table} WHERE 1")))
        .await
        .unwrap();
    assert!(all.rows().len() >= 60);
    for row in all.rows() {
        let SqlValue::Text(literal) = &row[0] else { panic!("{row:?}") };
        plain.execute(&format!("INSERT INTO {table} VALUES ({literal})"), []).unwrap();
    }
    let comparisons = OPERANDS.split('|').flat_map(|operand| {
        ["=", "<", ">="].map(|operator| format!("{column} {operator} {operand}"))
    });
    let patterns = PATTERNS.map(|pattern| format!("{column} {pattern}"));
    let conditions = comparisons.chain(patterns).chain(["1".to_owned(), "2".to_owned()]);
    for (number, condition) in conditions.enumerate() {
        let (direction, extreme) = [("ASC", "max"), ("DESC", "min")][number % 2];
        let rows = format!("FROM {table} WHERE {condition}");
        for query in [
            format!("SELECT {column} {rows} ORDER BY {column} {direction} LIMIT 50"),
            format!("SELECT {extreme}({column}) {rows}"),
            format!("SELECT count(*) {rows}"),
        ] {
            let found = db.sql(knowing_types(&query)).await.expect(&query);
            assert_eq!(found.rows(), expected(&plain, &query), "{query}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_keys_agree_with_plain_sqlite() {
    let db = open(2).await;
    for n in 0..15_u8 {
        db.table::<i64, u8>("t").put(i64::from(n) - 5, &n).await.unwrap();
        db.table::<String, u8>("t").put(format!("k{n}"), &n).await.unwrap();
        db.table::<Vec<u8>, u8>("t").put(vec![n], &n).await.unwrap();
        let uuid = Uuid::from_bytes(u128::from(n).to_be_bytes());
        db.table::<Uuid, u8>("t").put(uuid, &n).await.unwrap();
    }
    db.table::<Vec<u8>, u8>("t").put(b"k1".to_vec(), &0).await.unwrap();
    db.table::<i64, u8>("t").put(i64::MAX, &0).await.unwrap();
    db.table::<String, u8>("t").put("07".to_owned(), &0).await.unwrap();
    compare(&db, "t", "key").await;
    // These are not stored in the order of their SQL values.
    db.table::<u64, u8>("t").put(u64::MAX, &0).await.unwrap();
    db.table::<(u8, u8), u8>("t").put((1, 2), &0).await.unwrap();
    compare(&db, "t", "key").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lookup_finds_keys_of_every_type() {
    let db = open(1).await;
    db.table::<String, u8>("t").put("a".to_owned(), &0).await.unwrap();
    db.table::<Uuid, u8>("t").put(Uuid::from_bytes([1; 16]), &0).await.unwrap();
    db.table::<(u8, u8), u8>("t").put((1, 2), &0).await.unwrap();
    db.table::<u8, u8>("u").put(5, &0).await.unwrap();
    db.table::<bool, u8>("u").put(true, &0).await.unwrap();
    db.table::<(u8, u8), u8>("v").put((0, 0), &0).await.unwrap();
    db.table::<(u8, String), u8>("v").put((1, "2".to_owned()), &0).await.unwrap();
    for table in ["t", "u", "v"] {
        let keys = db.sql(format!("SELECT key FROM {table}")).await.unwrap();
        for key in keys.rows() {
            let query = format!("SELECT key FROM {table} WHERE key = ?");
            let found = db.sql_with(query, [key[0].clone()]).await.unwrap();
            assert_eq!(found.rows().concat(), key[..]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_on_integer_ids_agrees_with_plain_sqlite() {
    let db = open(1).await;
    let documents = (-5..60).map(|n| (n * 2, json!({"id": n * 2})));
    let stored = collection(&db, "c", Placement::Local { partitions: 2 }, documents).await;
    stored.create_index(index(&["id"]), drop).await.unwrap();
    compare(&db, "c", "id").await;
    // The index has null where the column shows the id.
    let insert = async |id: &str, fields: Json| {
        let id = DocumentId::new(id).unwrap();
        db.database().run(async |tx| stored.insert(&tx, &id, &fields).await).await.unwrap();
    };
    insert("7", json!({})).await;
    compare(&db, "c", "id").await;
    insert("x", json!({"id": 7.5})).await;
    fails(&db, "SELECT id FROM c WHERE id = 7", "only some documents").await;
}
