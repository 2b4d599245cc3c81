//! Generated filters on documents of older models, against the same condition in Rust.

use std::cmp::Ordering;

use aspen_db::document::{Collection, Placement};
use aspen_db::tuple::Element;

use super::*;
use crate::sql::indexes::Dice;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, DocumentType)]
struct Charge {
    #[document(id)]
    number: u32,
    at: Timestamp,
    #[serde(default)]
    price: Decimal,
    #[serde(default = "open", alias = "status")]
    state: String,
    #[serde(default = "three")]
    rank: Option<i64>,
    #[serde(default)]
    site: Site,
    #[serde(default)]
    plugs: Vec<Site>,
    #[serde(default)]
    speed: Speed,
    payment: Option<Payment>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
enum Speed {
    #[serde(alias = "Turbo")]
    Fast,
    #[default]
    #[serde(alias = "Crawl")]
    Slow,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "by")]
enum Payment {
    #[serde(alias = "Visa")]
    Card {
        #[serde(default = "three")]
        tip: Option<i64>,
    },
    Cash,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Site {
    #[serde(default = "three", alias = "area")]
    zone: Option<i64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_fast: bool,
}

fn open() -> String {
    "open".into()
}

fn three() -> Option<i64> {
    Some(3)
}

const TIMES: [&str; 5] = [
    "2030-01-01T10:00:00Z",
    "2030-01-01T11:00:00+01:00",
    "2030-01-01T10:00:00.5Z",
    "2030-01-01T10:00:00.55Z",
    "2030-01-02T00:30:00+09:00",
];
const PRICES: [&str; 6] = ["0", "9.50", "9.5", "10.00", "100", "-2"];
const STATES: [&str; 3] = ["open", "paid", "closed"];
const PATHS: [&str; 11] = [
    "at",
    "price",
    "state",
    "rank",
    "site.zone",
    "site.is_fast",
    "speed",
    "payment.by",
    "payment.tip",
    "plugs.zone",
    "plugs[*].is_fast",
];

#[derive(Clone, Debug, PartialEq, PartialOrd)]
enum Scalar {
    Time(Timestamp),
    Price(Decimal),
    Text(String),
    Integer(i64),
    Truth(bool),
}

impl Scalar {
    fn both(self) -> (Element, String) {
        match self {
            Self::Time(it) => (it.into(), format!("'{it}'")),
            Self::Price(it) => (it.into(), it.to_string()),
            Self::Text(it) => ((&it).into(), format!("'{it}'")),
            Self::Integer(it) => (it.into(), it.to_string()),
            Self::Truth(it) => (it.into(), it.to_string()),
        }
    }
}

fn values(charge: &Charge, path: &str) -> Vec<Scalar> {
    let zone = |site: &Site| site.zone.map(Scalar::Integer);
    match path {
        "at" => vec![Scalar::Time(charge.at)],
        "price" => vec![Scalar::Price(charge.price)],
        "state" => vec![Scalar::Text(charge.state.clone())],
        "rank" => Vec::from_iter(charge.rank.map(Scalar::Integer)),
        "site.zone" => Vec::from_iter(zone(&charge.site)),
        "site.is_fast" => vec![Scalar::Truth(charge.site.is_fast)],
        "speed" => vec![Scalar::Text(format!("{:?}", charge.speed))],
        "payment.by" => match charge.payment {
            Some(Payment::Card { .. }) => vec![Scalar::Text("Card".into())],
            Some(Payment::Cash) => vec![Scalar::Text("Cash".into())],
            None => Vec::new(),
        },
        "payment.tip" => match charge.payment {
            Some(Payment::Card { tip: Some(tip) }) => vec![Scalar::Integer(tip)],
            _ => Vec::new(),
        },
        "plugs.zone" => charge.plugs.iter().filter_map(zone).collect(),
        _ => charge.plugs.iter().map(|plug| Scalar::Truth(plug.is_fast)).collect(),
    }
}

/// A filter, the same in SQL if its fields are columns, and whether each charge matches.
struct Case(Predicate, Option<String>, Vec<bool>);

impl Dice {
    fn site(&mut self) -> Json {
        self.pick(&[
            json!({}),
            json!({"zone": 1}),
            json!({"area": 5, "is_fast": true}),
            json!({"zone": null}),
        ])
    }

    /// A document that some earlier version has written.
    fn old_charge(&mut self, number: u32, is_complete: bool) -> Json {
        let mut charge = json!({"number": number, "at": self.pick(&TIMES)});
        let price = self.pick(
            &[PRICES.map(Json::from), [0.0, 9.5, 10.0, 99.9, 1.0, 2.0].map(Json::from)].concat(),
        );
        let (state, rank) =
            (json!(self.pick(&STATES)), json!(self.pick(&[None, Some(1), Some(3), Some(5)])));
        let name = if is_complete { "state" } else { self.pick(&["state", "status"]) };
        let (site, plugs) = (self.site(), json!([self.site(), self.site()]));
        let speed = json!(
            self.pick(&["Fast", "Slow", "Turbo", "Crawl"][..if is_complete { 2 } else { 4 }])
        );
        let payment = self.pick(&[
            json!({"by": "Card", "tip": 1}),
            json!({"by": "Card"}),
            json!({"by": "Visa"}),
            json!({"by": "Cash"}),
        ]);
        for (name, value) in [
            ("price", price),
            (name, state),
            ("rank", rank),
            ("site", site),
            ("plugs", plugs),
            ("speed", speed),
            ("payment", payment),
        ] {
            if is_complete || self.pick(&[true, true, false]) {
                charge[name] = value;
            }
        }
        charge
    }

    fn test(&mut self, all: &[Charge]) -> Case {
        let path = self.pick(&PATHS);
        let operand = self.pick(&Vec::from_iter(all.iter().flat_map(|it| values(it, path))));
        let (element, sql) = operand.clone().both();
        let (filter, symbol, passes): (_, _, fn(Ordering) -> bool) =
            match self.pick(&[0, 0, 1, 2, 3]) {
                0 => (field(path).eq(element), "=", Ordering::is_eq),
                1 => (field(path).lt(element), "<", Ordering::is_lt),
                2 => (field(path).ge(element), ">=", Ordering::is_ge),
                _ if path.starts_with("plugs") => return self.test(all),
                _ => {
                    let matches = all.iter().map(|it| values(it, path).is_empty()).collect();
                    return Case(
                        field(path).is_null(),
                        (!path.contains('.')).then(|| format!("{path} IS NULL")),
                        matches,
                    );
                }
            };
        let holds =
            |it| values(it, path).iter().any(|it| it.partial_cmp(&operand).is_some_and(passes));
        Case(
            filter,
            (!path.contains('.')).then(|| format!("{path} {symbol} {sql}")),
            all.iter().map(holds).collect(),
        )
    }

    fn case(&mut self, all: &[Charge], depth: u8) -> Case {
        let form = if depth == 0 { "" } else { self.pick(&["", "NOT", "AND", "AND", "OR"]) };
        let Case(one, sql, matches) =
            if form.is_empty() { return self.test(all) } else { self.case(all, depth - 1) };
        if form == "NOT" {
            return Case(
                !one,
                sql.map(|it| format!("({it}) IS NOT TRUE")),
                matches.iter().map(|it| !it).collect(),
            );
        }
        let (Case(other, more, others), is_and) = (self.case(all, depth - 1), form == "AND");
        let matches =
            matches.into_iter().zip(others).map(|(a, b)| if is_and { a && b } else { a || b });
        let sql = sql.zip(more).map(|(one, other)| format!("({one}) {form} ({other})"));
        Case(if is_and { one & other } else { one | other }, sql, matches.collect())
    }
}

async fn paged(charges: &Collection<Charge>, query: &Query) -> Result<Vec<Charge>> {
    let (mut found, mut cursor) = (Vec::new(), None);
    loop {
        let page = charges.find_page(query.clone(), 11, cursor.as_ref()).await?;
        found.extend(page.documents);
        let Some(next) = page.cursor else { return Ok(found) };
        cursor = Some(next);
    }
}

/// Fills a collection and its indexes without the type, and then opens it with the type.
async fn upgraded(
    db: &Aspen,
    name: &str,
    options: CollectionOptions,
    stored: &[Json],
) -> Result<Collection<Charge>> {
    let old = db.raw_collection(name, options).await?;
    for document in stored {
        put(&old, &document["number"], document.clone()).await?;
    }
    db.collection(name).await
}

fn indexes(dice: &mut Dice) -> Vec<DocumentIndex> {
    let mut path = || dice.pick(&PATHS).replace("plugs.", "plugs[*].");
    let mut index = |number| {
        let fields = Vec::from_iter((0..=number % 2).map(|_| path()));
        DocumentIndex { fields, ..DocumentIndex::new(format!("i{number}")) }
    };
    let mut indexes = Vec::from_iter((0..5).map(&mut index));
    indexes.push(index(6).field("number").unique());
    indexes.push(index(8).only(r#"state = "open""#));
    indexes
}

async fn compare(seed: u64) -> Result<()> {
    let (mut dice, db) = (Dice(seed), Aspen::memory_with_shards([1, 3][seed as usize % 2]).await?);
    let stored =
        Vec::from_iter((0..30).map(|number| dice.old_charge(number, seed.is_multiple_of(3))));
    let all = Vec::from_iter(stored.iter().map(|it| Charge::deserialize(it).unwrap()));
    let (indexes, placement) =
        (indexes(&mut dice), dice.pick(&[Placement::default(), Placement::Global]));
    let scanned = upgraded(&db, "scanned", CollectionOptions::default(), &stored).await?;
    let options = CollectionOptions { schema: None, placement, indexes: indexes.clone() };
    let indexed = upgraded(&db, "indexed", options, &stored).await?;
    for round in (0..30).rev() {
        let Case(filter, sql, matches) = dice.case(&all, 2);
        let (path, sign) = (dice.pick(&PATHS[..9]), dice.pick(&["", "-"]));
        let query =
            Query::new(filter.clone()).order_by(&format!("{sign}{path}")).ascending("number");
        let mut wanted =
            Vec::from_iter(all.iter().zip(matches).filter(|it| it.1).map(|it| it.0.clone()));
        wanted.sort_by(|one, other| {
            let order = values(one, path).partial_cmp(&values(other, path)).unwrap();
            if sign.is_empty() { order } else { order.reverse() }
        });
        let context = format!("seed {seed}: {query} with {indexes:?}");
        assert_eq!(scanned.find(query.clone()).all().await?, wanted, "{context}");
        assert_eq!(paged(&indexed, &query).await?, wanted, "{context}");
        for named in indexes.iter().map(|index| indexed.using_index(&index.name)) {
            match paged(&named, &query).await {
                Err(error) if error.to_string().contains("cannot serve the query") => {}
                found => assert_eq!(found?, wanted, "{context}"),
            }
        }
        assert_eq!(indexed.count(filter.clone()).await?, wanted.len() as u64, "{context}");
        for (sql, table) in sql
            .iter()
            .flat_map(|sql| [(sql, "scanned"), (sql, "indexed")])
            .filter(|_| !path.contains('.'))
        {
            let direction = if sign.is_empty() { "" } else { "DESC" };
            let text = format!(
                "SELECT number FROM {table} WHERE {sql} ORDER BY {path} {direction}, number LIMIT 99"
            );
            let numbers: Vec<u32> = db.sql(&text).await?.deserialize()?;
            assert_eq!(
                numbers,
                Vec::from_iter(wanted.iter().map(|it| it.number)),
                "{text}; {context}"
            );
        }
        // A handle without the type sees what is stored, whatever the indexes hold.
        let untyped = async |charges: &Collection<Charge>| ids(charges.raw(), query.clone()).await;
        assert_eq!(untyped(&indexed).await?, untyped(&scanned).await?, "{context}");
        if round == 0 {
            indexed.bulk(filter).delete().await?;
            let left = indexed.find(Query::all().ascending("number")).all().await?;
            assert_eq!(
                left,
                Vec::from_iter(all.iter().filter(|it| !wanted.contains(it)).cloned()),
                "{context}"
            );
        }
    }
    for index in indexes {
        assert_eq!(indexed.raw().check_index(&index.name).await?.differences, 0);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_scans_sql_and_bulk_changes_agree_with_the_type() {
    for seed in 0..std::env::var("SEEDS").map_or(8, |it| it.parse().unwrap()) {
        compare(seed).await.unwrap();
    }
}
