//! Generated queries, with indexes and by a scan.

use aspen_db::SqlParameters;
use aspen_db::raw::layers::document::DocumentIndex;
use futures_util::TryStreamExt;

use super::*;

/// Values on which the orders of SQL and of an index differ.
pub(super) const VALUES: &str = r#"[null, true, false, 0, -0.0, 1, 1.0, 1.5, -3, 2, 1e300, 9007199254740992,
    9007199254740993, 9223372036854775807, 9223372036854775809, "", "1", "01", "2", "a", "A", "ab",
    "a\u0000b", "é", "[", "[1]", "z", {}, {"x": 1}]"#;

pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        choices[(self.0 >> 33) as usize % choices.len()].clone()
    }

    fn condition(&mut self) -> String {
        let operands = "1|0|1.5|'a'|'1'|'[1]'|x'61'|o.x|o.id|:a|:b|:c|:a|:b|:c|CAST(:a AS INT)|\
                        CAST(:b AS TEXT)|'a' COLLATE NOCASE";
        let tests = "= $|= $|= $|< $|<= $|> $|>= $|BETWEEN $ AND $|IN ($, $, $)|GLOB 'a*'|\
                     IN (SELECT y FROM o)|IN (SELECT $ UNION SELECT $)";
        let mut choose = |list: &'static str| self.pick(&Vec::from_iter(list.split('|')));
        let mut condition = format!("{} {}", choose("c.x|c.x|c.y|c.z|c.n"), choose(tests));
        while condition.contains('$') {
            condition = condition.replacen('$', choose(operands), 1);
        }
        condition
    }
}

pub(super) fn index(fields: &[&str]) -> DocumentIndex {
    fields.iter().fold(DocumentIndex::new(fields.concat()), |index, path| index.field(*path))
}

async fn compare(seed: u64, queries: usize) {
    let (mut dice, db) = (Dice(seed), open([1, 3][seed as usize % 2]).await);
    let values: Vec<Json> = serde_json::from_str(VALUES).unwrap();
    let documents = Vec::from_iter((0..60).map(|n| {
        let [x, y, z] = [(); 3].map(|()| dice.pick(&values));
        (n, if n % 9 == 8 { json!({"x": x}) } else { json!({"x": x, "y": y, "z": z, "n": n}) })
    }));
    let placements = [Placement::default(), Placement::Global, Placement::Local { partitions: 3 }];
    let placement = placements[seed as usize % 3];
    collection(&db, "o", placement, documents[..3].to_vec()).await;
    collection(&db, "plain", placement, documents.clone()).await;
    let stored = collection(&db, "indexed", placement, documents).await;
    let by_number = DocumentIndex { unique: seed % 3 != 2, ..index(&["n"]) };
    let incomplete = [index(&["z"]).only("n < 9"), index(&["z", "x[*]"]), index(&["z.x"])];
    let complete = [index(&["x", "z"]), index(&["$['y']", "x.x"]).covering("n"), by_number];
    for (number, mut index) in incomplete.into_iter().chain(complete).enumerate() {
        index.name = format!("i{number}");
        stored.create_index(index, drop).await.unwrap();
    }
    stored.add_index(index(&["z", "n"])).await.unwrap();
    let bound = db.sql("SELECT x FROM plain").await.unwrap().rows().concat();
    let mut matched = 0;
    for _ in 0..queries {
        let (first, link) = (dice.condition(), dice.pick(&["--", "AND", "AND", "OR"]));
        let join = dice.pick(&["CROSS", "LEFT"]);
        let on = format!("{first} {link} {}", dice.condition());
        let parameters =
            SqlParameters::named(["a", "b", "c"].map(|name| (name, dice.pick(&bound))));
        let rows = async |table: &str, on: &str| {
            let query = format!("SELECT o.id, c.id FROM o {join} JOIN {table} c ON {on}");
            db.sql_with(knowing_types(&query), parameters.clone())
                .await
                .expect(&query)
                .rows()
                .to_vec()
        };
        // The function hides the condition from the planner.
        let (found, scanned) =
            (rows("indexed", &on).await, rows("plain", &format!("abs({on}\n)")).await);
        let case = format!("seed {seed}: {join} {on} with {parameters:?}");
        assert_eq!(sorted(&found), sorted(&scanned), "{case}");
        assert!(link == "OR" || found == scanned, "the order differs; {case}");
        matched += usize::from(found.iter().any(|row| row[1] != SqlValue::Null));
    }
    assert!(matched > queries / 4, "only {matched} queries found rows");
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_agree_with_a_scan() {
    let seeds = std::env::var("ASPEN_SQL_SEEDS").map_or(3, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        compare(seed, 30).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_reads_only_matching_documents() {
    let db = open(2).await;
    let documents = (0..40).map(|n| (n, json!({"n": n, "kind": "a", "code": format!("{n:02}")})));
    let stored = collection(&db, "c", Placement::Global, documents).await;
    for fields in [&["n"][..], &["kind", "code"]] {
        stored.create_index(index(fields), drop).await.unwrap();
    }
    fails(&db, "SELECT n FROM c WHERE kind = 'a' AND code < 11", "`code` of `c` holds text").await;
    for id in ["6", "8"] {
        damage(&db, stored.subspace().pack(&(1, id)).unwrap()).await;
    }
    fails(&db, "SELECT n FROM c WHERE +n = 7", "as a row").await;
    for condition in [
        "n = :n",
        "n = CAST('7' AS INT)",
        "n IN (7.0, 99)",
        "n > 6 AND n < 8",
        "kind = 'a' AND code BETWEEN '061' AND '07'",
        "kind = 'a' AND n = 7",
        "n = 7 AND lower(kind) IN ('a') AND code != ') IN'",
    ] {
        let parameters = SqlParameters::named([("n", 7.into())]);
        let found = db.sql_with(format!("SELECT id FROM c WHERE {condition}"), parameters).await;
        assert_eq!(found.expect(condition).rows(), [["7".into()]]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_hides_no_error_about_a_column_of_mixed_types() {
    let db = open(3).await;
    let mut documents = Vec::from_iter((0..40).map(|n| {
        (n, json!({"month": n % 12, "code": format!("{n:02}"), "kind": "a", "day": n, "n": n}))
    }));
    documents.push((99, json!({"month": "03", "code": 7, "kind": "a", "day": "03", "n": 99})));
    collection(&db, "plain", Placement::Global, documents.clone()).await;
    let stored = collection(&db, "indexed", Placement::Local { partitions: 3 }, documents).await;
    for fields in [&["month"][..], &["code"], &["kind", "day"], &["n"]] {
        stored.create_index(index(fields), drop).await.unwrap();
    }
    for (condition, is_refused) in [
        ("month = 3", true),
        ("month <= 3", true),
        ("month IN (3, 4)", true),
        ("code = '07'", true),
        ("code > '05'", true),
        ("kind = 'a' AND day = 3", true),
        ("kind = 'b' AND day = 3 OR kind = 'a' AND day = 4", true),
        ("n = 500 OR n = '3'", true),
        ("kind = 'b' AND day = 3", false),
        ("n = 3", false),
        ("n < 3", false),
    ] {
        for table in ["plain", "indexed"] {
            let query = format!("SELECT _id FROM {table} WHERE {condition}");
            check(&db, &query, is_refused.then_some("but the query compares it with")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_continues_after_its_last_index_search() {
    let db = open(1).await;
    let documents = (0..300).map(|n| (n, json!({"n": n, "odd": n % 2})));
    let stored = collection(&db, "c", Placement::default(), documents).await;
    stored.create_index(index(&["n"]), drop).await.unwrap();
    let query = "SELECT count(*) FROM c a CROSS JOIN c b ON b.n = a.n + 1 WHERE b.odd = ?";
    let page = db.sql_pages(query, [1.into()]).try_next().await.unwrap();
    assert_eq!(page.unwrap().rows(), [[150.into()]]);
}
