//! Queries with an order and a limit, compared with plain SQLite.

use aspen_db::raw::layers::document::DocumentIndex;
use futures_util::TryStreamExt;

use super::indexes::{Dice, VALUES, index};
use super::*;

const CONDITIONS: &str = "1|1|k = 'a'|k = 'a'|k IN ('a', 1, true)|k = 1|x > 0|x <= 'a'|x IS NOT NULL|\
    x IN (0, 1, 'a', 2)|y = 1|n < 9|n > 5|id > '1'|id BETWEEN '05' AND '2'|id < 2|n % 50 = 0|\
    x = CAST(1 AS INT)|k = CAST(1 AS INT)|x = NULL|x IS NULL|k IS NULL|y IS NULL|id IS NULL|\
    k IS 'a'|x IS 1|x IS (SELECT NULL)|k IS CAST(1 AS INT)|y IS CAST(1 AS TEXT)|\
    id GLOB '1*'|_id GLOB '0[12]?'|id GLOB 107|id GLOB '*7'|id IS '014'|_id IS 107";

const ORDERS: &str = "id|x, id|x, _id|x, y, id|k, x, id|x, n|y, id|n|k, id|k, n";

/// In every third database, the ordered columns also hold objects and huge integers.
async fn fill(seed: u64, dice: &mut Dice) -> (Aspen, Connection) {
    let mut values: Vec<Json> = serde_json::from_str(VALUES).unwrap();
    values.retain(|it| seed % 3 == 2 || !it.is_object());
    // Long runs of equal values.
    values.extend([json!(1), json!(true), json!("a"), Json::Null].iter().cycle().take(60).cloned());
    let documents = Vec::from_iter((0..300).map(|n| {
        let (k, x, y) = (dice.pick(&values[24..]), dice.pick(&values), dice.pick(&values));
        (format!("{:03}", n * 7 % 300), json!({"k": k, "x": x, "y": y, "n": n}))
    }));
    let plain = Connection::open_in_memory().unwrap();
    plain.execute_batch("CREATE TABLE c (id TEXT, _id TEXT, k, x, y, n)").unwrap();
    for (id, fields) in &documents {
        let insert =
            "INSERT INTO c VALUES (?1, ?1, ?2 ->> 'k', ?2 ->> 'x', ?2 ->> 'y', ?2 ->> 'n')";
        // Aspen shows as text the integers that SQLite would round.
        let mut fields = fields.clone();
        for value in fields.as_object_mut().unwrap().values_mut() {
            if value.is_u64() && !value.is_i64() {
                *value = value.to_string().into();
            }
        }
        plain.execute(insert, [id, &fields.to_string()]).unwrap();
    }
    let db = open([1, 3][seed as usize % 2]).await;
    let placements = [Placement::default(), Placement::Global, Placement::Local { partitions: 3 }];
    let placement = placements[seed as usize / 2 % 3];
    let stored = collection(&db, "c", placement, documents).await;
    let unique = DocumentIndex { unique: placement != placements[2], ..index(&["n"]) };
    for index in [index(&["k", "x"]), index(&["x", "y"]), index(&["y"]), unique] {
        stored.create_index(index, drop).await.unwrap();
    }
    (db, plain)
}

async fn compare(seed: u64, queries: usize) {
    let mut dice = Dice(seed);
    let (db, plain) = fill(seed, &mut dice).await;
    for _ in 0..queries {
        let mut choose = |list: &'static str| dice.pick(&Vec::from_iter(list.split('|')));
        let condition = format!("{} AND {}", choose(CONDITIONS), choose(CONDITIONS));
        let order = choose(ORDERS).split(", ").map(|it| format!("{it} {}", choose("ASC|DESC")));
        let order = Vec::from_iter(order).join(", ");
        let limit = choose("1|20|20|100|1000|10 OFFSET 70");
        let extreme = format!("{}({})", choose("min|max"), choose("c.x|y|n|id"));
        for query in [
            format!("SELECT id FROM c WHERE {condition} ORDER BY {order} LIMIT {limit}"),
            // Of equal numbers, either may be the result.
            format!("SELECT {extreme} FROM c WHERE {condition};"),
            format!("SELECT ifnull({extreme}, 0) m FROM c WHERE {condition} LIMIT 1"),
            format!(
                "SELECT (SELECT {extreme} FROM c WHERE {condition} AND k = o.k) FROM c o \
                 WHERE o.n < 3 ORDER BY o.n"
            ),
            format!(
                "SELECT n, EXISTS (SELECT 1 FROM c WHERE {condition} AND x = o.k) FROM c o \
                 WHERE o.n < 3 ORDER BY o.n"
            ),
        ] {
            let found = db.sql(knowing_types(&query)).await.expect(&query).rows().concat();
            let wanted = expected(&plain, &query).concat();
            let is_same = |pair| match pair {
                (&SqlValue::Integer(one), &SqlValue::Real(other))
                | (&SqlValue::Real(other), &SqlValue::Integer(one)) => one as f64 == other,
                (&SqlValue::Real(one), &SqlValue::Real(other)) => one == other,
                (one, other) => one == other,
            };
            let agree = found.len() == wanted.len() && found.iter().zip(&wanted).all(is_same);
            assert!(agree, "seed {seed}: {query}\n{found:?}\n{wanted:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn orders_agree_with_plain_sqlite() {
    let seeds = std::env::var("ASPEN_SQL_SEEDS").map_or(3, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        compare(seed, 40).await;
    }
}

async fn tickets(db: &Aspen, count: i64) -> Collection {
    let stored =
        collection(db, "t", Placement::Local { partitions: 2 }, [("", Json::Null); 0]).await;
    let all = Vec::from_iter((0..count).map(|n| {
        let mut fields = json!({"state": n % 3, "created": n, "customer": n / 1_100});
        if n % 3 == 0 {
            fields["owner"] = json!(n % 2);
        }
        (DocumentId::new(format!("{n:05}")).unwrap(), fields)
    }));
    for batch in all.chunks(1_000) {
        db.database().run(async |tx| stored.insert_many(&tx, batch).await).await.unwrap();
    }
    for fields in [&["state", "created"][..], &["created"], &["customer"], &["owner", "created"]] {
        stored.create_index(index(fields), drop).await.unwrap();
    }
    stored
}

/// A damaged document fails every query that reads it.
#[tokio::test(flavor = "multi_thread")]
async fn a_short_answer_reads_few_documents() {
    // A join scans the table once it has used a quarter of its time.
    let time = std::time::Duration::from_secs(30);
    let db = open(2).await.with_timeouts(time, time).unwrap();
    let stored = tickets(&db, 9_000).await;
    let subspace = stored.subspace().all();
    let mut keys = db.database().snapshot().await.unwrap().stream(subspace);
    while let Some(entry) = keys.try_next().await.unwrap() {
        if String::from_utf8_lossy(entry.value.as_bytes()).contains(r#""created":4503,"#) {
            damage(&db, entry.key).await;
        }
    }
    fails(&db, "SELECT max(+created) FROM t", "as a row").await;
    for (query, first) in [
        ("SELECT created FROM t ORDER BY id DESC LIMIT 20", 8_999),
        ("SELECT created FROM t WHERE _id >= '08000' ORDER BY customer, created", 8_000),
        ("SELECT created FROM t WHERE state = 0 ORDER BY created DESC, id LIMIT 20", 8_997),
        ("SELECT created FROM t WHERE state IN (0, 1) ORDER BY created DESC LIMIT 20", 8_998),
        ("SELECT created FROM t ORDER BY state, created DESC LIMIT 20", 8_997),
        ("SELECT created FROM t ORDER BY customer DESC, id LIMIT 20", 8_800),
        ("SELECT created FROM t WHERE customer = 0 ORDER BY created DESC LIMIT 20", 1_099),
        ("SELECT max(created) FROM t WHERE state = 0", 8_997),
        ("SELECT min(t.created) AS first FROM t WHERE state = 0 AND created > 0", 3),
        ("SELECT min(created) FROM t", 0),
        ("SELECT coalesce(min(created), 7) + 1 FROM t WHERE state = 0 LIMIT 1", 1),
        ("SELECT (SELECT max(created) FROM t) - (SELECT min(u.created) FROM t u)", 8_999),
        ("SELECT created FROM t WHERE created = (SELECT min(created) FROM t WHERE state = 0)", 0),
        ("SELECT max(created) FROM t WHERE owner IS NULL", 8_999),
        ("SELECT count(*) FROM t WHERE owner IS NULL", 6_000),
        ("SELECT created FROM t WHERE created IS 5", 5),
        (
            "SELECT (SELECT max(created) FROM t WHERE state = a.state) FROM t a WHERE id = '00003'",
            8_997,
        ),
        (
            "SELECT count(*) FROM t a JOIN t b ON b.created = a.created + 1 WHERE a.created < 300",
            300,
        ),
        (
            "SELECT a.created FROM t a JOIN t b ON b.created = a.state ORDER BY a.id DESC LIMIT 5",
            8_999,
        ),
    ] {
        assert_eq!(db.sql(query).await.expect(query).rows()[0], [first.into()], "{query}");
    }
    let any = db.sql("SELECT created FROM t WHERE state = 0 LIMIT 200").await.unwrap();
    assert_eq!(any.rows().len(), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minimum_keeps_its_name_and_its_meaning() {
    let (db, plain) = fill(0, &mut Dice(0)).await;
    for query in [
        "SELECT (SELECT min(n) FROM c), 2",
        "SELECT * FROM (SELECT (SELECT min(n) FROM c))",
        r#"SELECT "(SELECT min(n) FROM c)" FROM (SELECT (SELECT min(n) FROM c))"#,
        // These aggregate the rows of the outer query.
        "SELECT (SELECT min(o.n) FROM c) FROM c o",
        "SELECT (SELECT min(c.n) FROM c AS i) FROM c",
        "SELECT (WITH c AS (SELECT 1) SELECT min(n) FROM c) FROM c",
        "SELECT min(n), id FROM c",
        "SELECT min(n) + count(1) FROM c",
        "SELECT min(n) OVER () FROM c",
        "SELECT min(n) FROM c GROUP BY n % 2 ORDER BY 1",
        "SELECT min(n) FROM c UNION ALL SELECT min(n) FROM c WHERE n > 4",
    ] {
        let found = db.sql(query).await.expect(query);
        assert_eq!(found.rows(), expected(&plain, query), "{query}");
        let statement = plain.prepare(query).unwrap();
        assert_eq!(found.columns(), Vec::from_iter(statement.column_names()), "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_without_an_order_repeats_no_row() {
    let db = open(1).await;
    tickets(&db, 4_000).await;
    for (condition, count) in [("state = 0", 1_334), ("state IN (0, 1) AND customer = 1", 733)] {
        let query = format!("SELECT id FROM t WHERE {condition}");
        let (all, limited) = (db.sql(&query).await, db.sql(query + " LIMIT 5000").await);
        assert_eq!(all.as_ref().unwrap().rows().len(), count);
        assert_eq!(sorted(limited.unwrap().rows()), sorted(all.unwrap().rows()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_literal_key_is_searched_like_a_parameter() {
    let db = open(1).await;
    for condition in ["key = 'k'", "key GLOB 'user/*'", "key > 'k'"] {
        let query = format!("EXPLAIN QUERY PLAN SELECT value FROM kv WHERE {condition}");
        let plan = format!("{:?}", db.sql(query).await.unwrap().rows());
        assert!(plan.contains("SCAN kv VIRTUAL TABLE INDEX 0:"), "{plan}");
    }
}
