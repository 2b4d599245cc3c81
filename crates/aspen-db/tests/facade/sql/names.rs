//! Mixed types, clashing names, and columns that a table does not list.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn comparing_text_with_a_number_is_refused() {
    let db = open(1).await;
    collection(&db, "a", Placement::Global, [(1, json!({"zip": "01", "n": 1}))]).await;
    collection(&db, "b", Placement::Global, [(1, json!({"zip": 1}))]).await;
    for (query, is_refused) in [
        ("1 FROM a WHERE zip >= 11", true),
        ("sum(-1.5 < \"ZIP\") FROM a", true),
        ("1 FROM a AS t WHERE t.zip NOT IN (-1, 2)", true),
        ("1 FROM a GROUP BY n HAVING zip BETWEEN 1 AND 2", true),
        ("1 FROM a JOIN b USING (zip)", true),
        ("1 FROM a JOIN b ON b.zip = a.id", true),
        ("1 FROM a WHERE n = '1'", true),
        ("1 FROM a WHERE id > 1", true),
        ("1 FROM (SELECT * FROM a) s WHERE s.zip > .5", true),
        ("1 FROM a WHERE zip > (SELECT avg(zip) FROM a)", true),
        ("1 FROM a WHERE zip > n + 1", true),
        ("1 FROM a WHERE zip IN (SELECT DISTINCT n FROM a)", true),
        ("CASE zip WHEN 1 THEN 2 END FROM a", true),
        ("zip AS z FROM a WHERE z >= 11", true),
        ("1 FROM (SELECT n, t.zip AS z FROM a t) s WHERE s.Z >= 11", true),
        ("1 FROM a WHERE zip IN (SELECT value FROM json_each('[1]'))", true),
        ("zip AS n FROM a WHERE n = 1", false),
        ("zip AS value FROM a, json_each('[1]') j WHERE j.value >= 1", false),
        ("zip, 0 + zip AS z FROM a WHERE z = 1", false),
        ("CAST(z AS INT) AS z FROM (SELECT zip AS z FROM a) ORDER BY z > 0", false),
        ("1 FROM (SELECT CAST(zip AS INT) AS zip FROM a) s WHERE s.zip > 0", false),
        ("(SELECT zip FROM a) FROM b WHERE b.zip = 1", false),
        ("1 FROM a WHERE id = 1 AND zip = '01' AND n = 1", false),
        ("1 FROM a WHERE CAST(zip AS INT) > 0 AND 0 + zip = 1 AND zip = 0 || 1", false),
        ("a.zip, 'zip > 1' FROM a, b WHERE b.zip = 1", false),
    ] {
        let refusal = is_refused.then_some("but the query compares it with");
        check(&db, &format!("SELECT {query}"), refusal).await;
    }
    let query = "SELECT 1 FROM a WHERE zip IN (SELECT value FROM json_each(?))";
    assert_eq!(db.sql_with(query, [r#"["01"]"#.into()]).await.unwrap().rows().len(), 1);
    let error = db.sql_with(query, ["[1]".into()]).await.unwrap_err();
    assert!(error.to_string().contains("`zip` of `a` holds text"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_in_json_is_checked_like_a_column() {
    let db = open(1).await;
    let document = json!({"zip": "01", "at": {"zip": 1, "codes": ["7"]}});
    collection(&db, "a", Placement::Global, [(1, document)]).await;
    for (condition, is_refused) in [
        ("doc ->> 'zip' >= 11", true),
        ("((doc ->> 'zip')) >= 11", true),
        ("EXISTS (SELECT doc ->> 'zip' AS z FROM a WHERE z >= 11)", true),
        ("length(doc ->> 'zip') = 2", false),
        ("11 < a.doc ->> '$.zip'", true),
        ("json_extract(at, '$.zip') = '1'", true),
        ("doc -> 'at' ->> 'zip' = '1'", true),
        ("doc -> 'at' ->> 'zip' = 1", false),
        ("at ->> '$.codes[0]' IN (7, 8)", true),
        ("doc ->> '$.at.zip' >= 1 AND doc ->> 'zip' = '01'", false),
        ("CAST(doc ->> 'zip' AS INT) = 1 AND doc ->> 'absent' IS NULL", false),
    ] {
        let refusal = is_refused.then_some("but the query compares it with");
        check(&db, &format!("SELECT 1 FROM a WHERE {condition}"), refusal).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_word_among_numbers_is_not_aggregated() {
    let db = open(1).await;
    let rows = [(1, json!({"n": 5, "w": "a"})), (2, json!({"n": "n/a", "w": "b"}))];
    let created = collection(&db, "a", Placement::Global, rows).await;
    for is_indexed in [false, true] {
        if is_indexed {
            let index = aspen_db::document::DocumentIndex::new("n").field("n");
            created.add_index(index).await.unwrap();
        }
        for (query, is_refused) in [
            ("max(n) FROM a", true),
            ("avg(a.n) FROM a", true),
            ("sum(x) FROM (SELECT doc ->> 'n' AS x FROM a)", true),
            ("min(n), max(w), count(n) FROM a", false),
            ("sum(n) FROM a WHERE n != 'n/a'", false),
            ("max(n) FROM a WHERE typeof(n) != 'text'", false),
        ] {
            check(&db, &format!("SELECT {query}"), is_refused.then_some("no number")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_with_two_meanings_is_refused() {
    let db = open(1).await;
    let document = json!({"Name": 1, "name": 2, "_id": "k", "n": 3});
    for (name, id) in [("c", "other"), ("C", "k")] {
        collection(&db, name, Placement::Global, [(id, document.clone())]).await;
    }
    for (query, value) in [("Name FROM c", 1), ("name FROM c", 2), ("n FROM C WHERE _id = 'k'", 3)]
    {
        let found = db.sql(format!("SELECT {query}")).await.expect(query);
        assert_eq!(found.rows(), [[SqlValue::Integer(value)]], "{query}");
    }
    for (query, words) in [
        ("NAME FROM c", "SQL ignores case"),
        ("Name, name FROM c", "SQL ignores case"),
        ("count(*) FROM c WHERE _id = 'k'", "hides the field `_id`"),
        ("count(*) FROM c, C", "cannot use both `c` and `C`"),
    ] {
        fails(&db, &format!("SELECT {query}"), words).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_in_place_of_a_missing_field_is_refused() {
    let db = open(1).await;
    let documents = [("a", json!({"Id": 7, "n": 1})), ("b", json!({"n": 2}))];
    collection(&db, "c", Placement::Global, documents).await;
    collection(&db, "plain", Placement::Global, [("a", json!({"n": 1}))]).await;
    for (query, is_refused) in [
        ("count(Id) FROM c", true),
        ("n FROM c WHERE ID IS NULL", true),
        ("* FROM c", false),
        ("* FROM c WHERE _id = 'a'", false),
        ("_id, _doc ->> 'Id' AS Id FROM c", false),
        ("plain.id FROM plain JOIN c ON c.n > plain.n", false),
        ("id FROM plain", false),
    ] {
        check(&db, &format!("SELECT {query}"), is_refused.then_some("only some documents")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_table_has_every_column() {
    let db = open(1).await;
    collection(&db, "e", Placement::Global, Vec::<(u8, Json)>::new()).await;
    collection(&db, "c", Placement::Global, [(1, json!({"n": 1}))]).await;
    for query in [
        "SELECT total, \"a.b\", e.[c d] FROM e WHERE x > 1",
        "SELECT x FROM (SELECT * FROM e) UNION SELECT x FROM [table:t]",
        "SELECT x, t.y FROM e JOIN [table:t] t USING (z)",
        "SELECT n, x FROM c JOIN e ON e.owner = c.id",
    ] {
        assert!(db.sql(query).await.expect(query).rows().is_empty());
    }
    fails(&db, "SELECT c.typo FROM c, e", "no such column").await;
    fails(&db, "SELECT * FROM t", "\"table:t\"").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_after_the_sample_become_columns() {
    let db = open(1).await;
    let table = db.table::<i64, Json>("t");
    db.transact(async |tx| {
        (0..120_i64).try_for_each(|key| tx.table(&table).put(key, &json!({"n": 1})))?;
        tx.table(&table).put(120, &json!({"n": 1, "tax": 2}))
    })
    .await
    .unwrap();
    let last = db.sql("SELECT * FROM t WHERE key = 120").await.unwrap();
    assert_eq!(last.rows(), [[120.into(), 1.into(), 2.into()]]);
    assert_eq!(db.sql("SELECT sum(TAX) FROM t").await.unwrap().rows(), [[2.into()]]);
    fails(&db, "SELECT typo FROM t", "no such column").await;
    fails(&db, "SELECT * FROM t UNION SELECT 1, 2", "`tax`").await;
    for query in [
        "SELECT count(*) FROM (SELECT 5 AS tax) WHERE 2 IN (SELECT tax FROM t)",
        "SELECT count(*) FROM (SELECT 2 AS tax) NATURAL JOIN t",
        "SELECT n AS tax FROM t WHERE tax = 2",
        "SELECT count(_value ->> 'tax') AS tax FROM t",
    ] {
        assert_eq!(db.sql(query).await.expect(query).rows(), [[1.into()]], "{query}");
    }

    let first = statements::page(&db, "SELECT * FROM t", &None).await.unwrap();
    // The second request finds no paused query.
    for _ in 0..2 {
        let second = statements::page(&db, "SELECT * FROM t", &first.next).await.unwrap();
        assert_eq!(second.reply.columns, ["key", "n", "tax"]);
    }
}
