//! The types of other crates as fields, keys, operands and SQL parameters.

use std::fmt::Debug;
use std::time::{Duration, SystemTime};

use aspen_db::document::Cursor;
use aspen_db::tuple::Element;
use aspen_db::{AsKey, SqlValue, TableKey};
use serde::de::DeserializeOwned;

use super::*;

#[derive(Serialize, Deserialize, DocumentType)]
#[serde(bound = "")]
struct Holder<V: Serialize + DeserializeOwned + Send + Sync> {
    #[document(id)]
    id: u32,
    #[document(unique)]
    value: V,
}

/// `values` ascend, and their ids descend.
async fn check<V>(values: [V; 3]) -> Result<()>
where
    V: Serialize + DeserializeOwned + Send + Sync + Clone + PartialEq + Debug,
    V: Into<Element> + Into<SqlValue> + TableKey + AsKey<V>,
{
    let db = Aspen::memory().await?;
    let (holders, table) = (db.collection::<Holder<V>>("c").await?, db.table::<V, u32>("t"));
    for (id, value) in [3, 2, 1].into_iter().zip(&values) {
        holders.insert(&Holder { id, value: value.clone() }).await?;
        table.put(value, &id).await?;
    }
    let entries = table.range(&values[1]..).all().await?;
    assert_eq!(entries, [(values[1].clone(), 2), (values[2].clone(), 1)]);
    let later = Query::new(field("value").gt(values[0].clone())).ascending("value");
    assert_eq!(ids(&holders.raw().using_index("by_value"), later.clone()).await?, "21");
    let first = holders.find_page(later.clone(), 1, None).await?;
    let cursor: Cursor = first.cursor.unwrap().to_string().parse()?;
    assert_eq!(holders.find_page(later, 1, Some(&cursor)).await?.documents[0].value, values[2]);
    assert_eq!(holders.count(field("value").eq(values[1].clone()) & field("@id").eq(2)).await?, 1);
    let query = "SELECT id FROM c WHERE value > ? ORDER BY value LIMIT 5";
    let rows = db.sql_with(query, [values[0].clone().into()]).await?;
    assert_eq!(rows.deserialize::<u32>()?, [2, 1], "{values:?}");
    assert_eq!(db.sql("SELECT value FROM c ORDER BY value").await?.deserialize::<V>()?, values);
    Ok(())
}

fn parsed<V: std::str::FromStr<Err: Debug>>(texts: [&str; 3]) -> [V; 3] {
    texts.map(|text| text.parse().unwrap())
}

const INSTANTS: [&str; 3] =
    ["2030-01-01T10:00:00Z", "2030-01-01T10:00:00.5Z", "2030-01-01T08:00:00.55-02:00"];
const LOCAL: [&str; 3] = ["1969-12-31T10:00:00", "2030-01-01T10:00:00.5", "2030-01-01T10:00:00.55"];
const DAYS: [&str; 3] = ["1969-12-31", "2030-01-01", "2030-10-01"];
const CLOCK: [&str; 3] = ["10:00:00", "10:00:00.5", "10:00:00.55"];
const MILLISECONDS: [i64; 3] = [-1_500, 9_500, 100_000];

#[tokio::test]
async fn those_of_std_jiff_and_small_crates_compare_by_value() -> Result<()> {
    let durations = [500, 9_500, 100_000].map(Duration::from_millis);
    check(durations).await?;
    check(durations.map(|since| SystemTime::UNIX_EPOCH + since)).await?;
    check::<Decimal>(parsed(["-9.50", "10.00", "100.000000000001"])).await?;
    check([1, 10, 1 << 100].map(uuid::Uuid::from_u128)).await?;
    check([0.1_f32, 7.4, 10.0]).await?;
    check::<Timestamp>(parsed(INSTANTS)).await?;
    check::<jiff::civil::DateTime>(parsed(LOCAL)).await?;
    check::<jiff::civil::Date>(parsed(DAYS)).await?;
    check::<jiff::civil::Time>(parsed(CLOCK)).await?;
    check(MILLISECONDS.map(jiff::SignedDuration::from_millis)).await
}

#[tokio::test]
async fn those_of_chrono_and_time_compare_by_value() -> Result<()> {
    check::<chrono::DateTime<chrono::FixedOffset>>(parsed(INSTANTS)).await?;
    check::<chrono::NaiveDateTime>(parsed(LOCAL)).await?;
    check::<chrono::NaiveDate>(parsed(DAYS)).await?;
    check::<chrono::NaiveTime>(parsed(CLOCK)).await?;
    check(MILLISECONDS.map(chrono::TimeDelta::milliseconds)).await?;
    let format = &time::format_description::well_known::Rfc3339;
    let times = INSTANTS.map(|text| time::OffsetDateTime::parse(text, format).unwrap());
    check(times).await?;
    check(times.map(|it| it.to_offset(time::UtcOffset::UTC).time())).await?;
    check([-1, 9, 100].map(|days| times[0].date() + time::Duration::days(days))).await?;
    check(MILLISECONDS.map(time::Duration::milliseconds)).await
}

#[derive(Debug, PartialEq, Serialize, Deserialize, DocumentType)]
struct Session {
    #[serde(flatten)]
    common: Common,
    started: SystemTime,
    took: Duration,
    is_paid: bool,
    level: Option<f64>,
    tags: Vec<String>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Common {
    price: Decimal,
}

#[tokio::test]
async fn sql_rows_deserialize() -> Result<()> {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Row {
        started: SystemTime,
        is_paid: bool,
        tags: Vec<String>,
    }

    let db = Aspen::memory().await?;
    let sessions = db.collection::<Session>("s").await?;
    let (took, price) = (Duration::from_millis(1_500), Decimal::new(950, 2));
    let (started, tags, common) =
        (SystemTime::UNIX_EPOCH + took, vec!["a".into()], Common { price });
    let mut session = Session { common, started, took, is_paid: true, level: Some(f64::NAN), tags };
    assert_refused(sessions.insert(&session).await, "NaN");
    session.level = None;
    sessions.insert(&session).await?;

    let query = "SELECT * FROM s WHERE is_paid = ? AND price < ? AND started < datetime('now')";
    let rows = db.sql_with(query, [true.into(), 10_u32.into()]).await?;
    assert_eq!(
        rows.deserialize::<Row>()?,
        [Row { started, is_paid: true, tags: session.tags.clone() }]
    );
    let rows = db.sql("SELECT max(price), took, level, _doc FROM s").await?;
    assert_eq!(
        rows.deserialize::<(Decimal, Duration, Option<f64>, Session)>()?,
        [(price, took, None, session)]
    );
    assert_refused(rows.deserialize::<u8>(), "cannot read row 1");
    Ok(())
}

#[tokio::test]
async fn a_range_of_integers_does_not_skip_floats() -> Result<()> {
    let db = Aspen::memory().await?;
    let table = db.table::<Element, u8>("t");
    let pair =
        |number: Element| Element::from(aspen_db::tuple::Tuple::new().with("a").with(number));
    for key in [std::convert::identity, pair as fn(_) -> _] {
        table.put(key(2.into()), &0).await?;
        assert_eq!(table.range(key(1.into())..key(3.into())).all().await?.len(), 1);
        table.put(key(1.5.into()), &0).await?;
        assert_refused(table.range(key(1.into())..key(3.into())).all().await, "sort apart");
    }
    Ok(())
}

#[tokio::test]
async fn sql_picks_neither_of_two_defaults() -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    struct Limit<const N: u8> {
        #[serde(default = "constant::<N>")]
        most: u8,
    }

    fn constant<const N: u8>() -> u8 {
        N
    }

    let db = Aspen::memory().await?;
    let older = db.collection::<Limit<1>>("limits").await?;
    put(older.raw(), "a", json!({})).await?;
    let most = async || db.sql("SELECT most FROM limits").await?.deserialize::<u8>();
    assert_eq!(most().await?, [1]);
    db.collection::<Limit<2>>("limits").await?;
    assert_refused(most().await, "different defaults");
    assert_eq!(db.sql("SELECT count(*) FROM limits").await?.deserialize::<u8>()?, [1]);
    put(older.raw(), "a", json!({"most": 3})).await?;
    assert_eq!(most().await?, [3]);
    Ok(())
}

#[tokio::test]
async fn sql_keeps_the_digits_of_large_integers() -> Result<()> {
    let db = Aspen::memory().await?;
    let holders = db.collection::<Holder<u64>>("c").await?;
    for (id, value) in [(1, u64::MAX - 1), (2, u64::MAX)] {
        holders.insert(&Holder { id, value }).await?;
    }
    let read = async |query: &str| db.sql(query).await?.deserialize::<u64>();
    assert_eq!(read("SELECT DISTINCT value FROM c").await?.len(), 2);
    let equal = format!("SELECT value FROM c WHERE value = '{}'", u64::MAX);
    assert_eq!(read(&equal).await?, [u64::MAX]);
    for condition in ["WHERE value > 5", "ORDER BY value", "ORDER BY value DESC LIMIT 1"] {
        assert_refused(read(&format!("SELECT id FROM c {condition}")).await, "CAST(");
    }
    for term in ["value", "_doc ->> 'value'"] {
        let query = format!("SELECT id FROM c WHERE {term} = {}", u64::MAX);
        assert_refused(read(&query).await, "would round");
    }
    holders.insert(&Holder { id: 3, value: 7 }).await?;
    assert_eq!(read(&equal).await?, [u64::MAX]);
    assert_eq!(read("SELECT id FROM c WHERE value = 7").await?, [3]);
    assert_eq!(read("SELECT count(*) FROM c GROUP BY value").await?, [1, 1, 1]);
    Ok(())
}

#[tokio::test]
async fn sql_compares_no_single_value_with_an_array_or_an_object() -> Result<()> {
    let db = Aspen::memory().await?;
    let row = json!({"tags": ["keep"], "at": SystemTime::UNIX_EPOCH, "seconds": 0, "on": [true]});
    db.table::<u8, Json>("t").put(1, &row).await?;
    let count = async |condition: &str| {
        db.sql(&format!("SELECT count(*) FROM t WHERE {condition}")).await?.deserialize::<u8>()
    };
    for condition in [
        "tags != 'keep'",
        "'keep' = tags",
        "at > '2030-01-01T00:00:00Z'",
        "\"on\" != 1",
        "value ->> 'tags' != 'keep'",
    ] {
        assert_refused(count(condition).await, "holds arrays or objects");
    }
    for term in ["seconds", "value ->> 'seconds'"] {
        assert_refused(count(&format!("{term} = '1970-01-01T00:00:00Z'")).await, "holds numbers");
    }
    for condition in
        ["'keep' IN (SELECT value FROM json_each(tags))", "tags != '[]'", "tags IS NOT NULL"]
    {
        assert_eq!(count(condition).await?, [1], "{condition}");
    }
    Ok(())
}

#[tokio::test]
async fn sql_neither_rounds_decimals_nor_sorts_their_text() -> Result<()> {
    let db = Aspen::memory().await?;
    let offers = db.collection::<Offer>("offers").await?;
    let table = db.table::<Decimal, Json>("prices");
    for price in ["9.50", "10.00", "100.25"] {
        put(offers.raw(), price, json!({"price": price, "ends": "2030-01-01T00:00:00Z"})).await?;
        table.put(price.parse::<Decimal>().unwrap(), &json!({"price": price})).await?;
    }
    let most = async |query| db.sql(query).await?.deserialize::<f64>();
    assert_eq!(most("SELECT max(price) FROM offers").await?, [100.25]);
    assert_eq!(most("SELECT max(key) FROM prices").await?, [100.25]);
    assert_eq!(most("SELECT max(CAST(price AS NUMERIC)) FROM prices").await?, [100.25]);
    assert_refused(db.sql("SELECT max(price) FROM prices").await, "decimals as text");
    assert_refused(db.sql("SELECT key FROM prices ORDER BY price").await, "decimals as text");
    assert_refused(db.sql("SELECT id FROM offers ORDER BY doc ->> 'price'").await, "`->>`");
    assert_refused(db.sql("SELECT id FROM offers WHERE ends < 'soon'").await, "holds times");

    let long: Decimal = "0.12345678901234567890".parse().unwrap();
    put(offers.raw(), "long", json!({"price": long})).await?;
    let rows = db.sql("SELECT price FROM offers WHERE id = 'long'").await?;
    assert_eq!(rows.deserialize::<Decimal>()?, [long]);
    assert_eq!(offers.count(field("price").gt(long + Decimal::new(1, 25))).await?, 3);
    assert_refused(db.sql("SELECT id FROM offers ORDER BY price").await, "decimals as text");
    Ok(())
}
