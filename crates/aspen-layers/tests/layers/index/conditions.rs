//! Random records and queries, with a naive evaluation to compare with.

use std::collections::BTreeMap;
use std::ops::Bound;

use aspen_layers::index::{Change, Collection};
use aspen_layers::query::{Field, Predicate, Query, field};
use aspen_layers::tuple::Element;
use aspen_txn::Database;
use proptest::prelude::*;

use super::people::{Id, People, Person};

/// A condition that can be converted to a predicate, or evaluated on a record directly.
#[derive(Clone, Debug)]
pub(crate) enum Condition {
    Age(Vec<i64>),
    AgeWithin(Bound<i64>, Bound<i64>),
    City(Option<String>),
    CityWithin(Bound<String>, Bound<String>),
    CityStarts(String),
    NameStarts(String),
    Name(String),
    Email(String),
    Tag(Vec<String>),
    TagFrom(String),
    Initial(String),
    /// Matches nothing, since an integer never equals a string.
    CityIsNumber(i64),
    And(Vec<Condition>),
    Or(Vec<Condition>),
    Not(Box<Condition>),
}

const AGE: Field<i64> = Field::new("age");

fn within<T: PartialOrd>(value: &T, lower: &Bound<T>, upper: &Bound<T>) -> bool {
    (match lower {
        Bound::Included(lower) => value >= lower,
        Bound::Excluded(lower) => value > lower,
        Bound::Unbounded => true,
    }) && (match upper {
        Bound::Included(upper) => value <= upper,
        Bound::Excluded(upper) => value < upper,
        Bound::Unbounded => true,
    })
}

impl Condition {
    pub(crate) fn predicate(&self) -> Predicate {
        let all = |conditions: &[Self]| conditions.iter().map(Self::predicate).collect::<Vec<_>>();
        match self {
            Self::Age(ages) => AGE.is_in(ages.iter().copied()),
            Self::AgeWithin(lower, upper) => AGE.between(*lower, *upper),
            Self::City(None) => field("city").is_null(),
            Self::City(Some(city)) => field("city").eq(city.as_str()),
            Self::CityWithin(lower, upper) => {
                let bound = |bound: &Bound<String>| bound.clone().map(Element::from);
                field("city").between(bound(lower), bound(upper))
            }
            Self::CityStarts(start) => field("city").starts_with(start.clone()),
            Self::NameStarts(start) => field("name").starts_with(start.clone()),
            Self::Name(name) => field("name").eq(name.as_str()),
            Self::Email(email) => field("email").eq(email.as_str()),
            Self::Tag(tags) => field("tags").is_in(tags.iter().map(|tag| tag.as_str())),
            Self::TagFrom(tag) => field("tags").ge(tag.as_str()),
            Self::Initial(letter) => field("initial").eq(letter.as_str()),
            Self::CityIsNumber(number) => field("city").le(*number),
            Self::And(conditions) => {
                all(conditions).into_iter().fold(Predicate::Everything, |a, b| a & b)
            }
            Self::Or(conditions) => Predicate::Or(all(conditions)),
            Self::Not(condition) => !condition.predicate(),
        }
    }

    pub(crate) fn matches(&self, it: &Person) -> bool {
        match self {
            Self::Age(ages) => ages.contains(&it.age),
            Self::AgeWithin(lower, upper) => within(&it.age, lower, upper),
            Self::City(city) => it.city == *city,
            Self::CityWithin(Bound::Unbounded, Bound::Unbounded) => true,
            Self::CityWithin(lower, upper) => {
                it.city.as_ref().is_some_and(|city| within(city, lower, upper))
            }
            Self::CityStarts(start) => it.city.as_ref().is_some_and(|city| city.starts_with(start)),
            Self::NameStarts(start) => it.name.starts_with(start),
            Self::Name(name) => it.name == *name,
            Self::Email(email) => it.email.as_ref() == Some(email),
            Self::Tag(tags) => it.tags.iter().any(|tag| tags.contains(tag)),
            Self::TagFrom(least) => it.tags.iter().any(|tag| tag >= least),
            Self::Initial(letter) => {
                let mut words = it.name.split_whitespace();
                words.any(|word| word.to_lowercase().starts_with(letter.as_str()))
            }
            Self::CityIsNumber(_) => false,
            Self::And(conditions) => conditions.iter().all(|condition| condition.matches(it)),
            Self::Or(conditions) => conditions.iter().any(|condition| condition.matches(it)),
            Self::Not(condition) => !condition.matches(it),
        }
    }
}

fn bound<T: std::fmt::Debug + Clone + 'static>(
    of: impl Strategy<Value = T> + Clone + 'static,
) -> BoxedStrategy<Bound<T>> {
    let included = of.clone().prop_map(Bound::Included);
    prop_oneof![included, of.prop_map(Bound::Excluded), Just(Bound::Unbounded)].boxed()
}

/// Ages of both signs and of more than one byte.
fn age() -> impl Strategy<Value = i64> + Clone {
    prop_oneof![-3..20_i64, Just(-300), Just(-256), Just(-255), Just(300), Just(70_000)]
}

/// Strings that are prefixes of each other, with and without a zero byte.
fn city() -> impl Strategy<Value = String> + Clone {
    prop_oneof![Just("a"), Just("a\0"), Just("a\0b"), Just("ab"), Just("b"), Just("")]
        .prop_map(str::to_owned)
}

fn name() -> impl Strategy<Value = String> + Clone {
    "[ab][ab]?( [ABc]x)?"
}

fn tag() -> impl Strategy<Value = String> + Clone {
    "[xyz]"
}

pub(crate) fn person() -> impl Strategy<Value = Person> {
    let cities = proptest::option::of(city());
    let tags = proptest::collection::vec(tag(), 0..4);
    (name(), age(), cities, tags, proptest::option::of(0..100_000_u32)).prop_map(
        |(name, age, city, tags, email)| {
            let email = email.map(|number| format!("{number}@x"));
            Person { name, age, city, tags, email }
        },
    )
}

/// The records that follow a city and an age.
fn keyset() -> impl Strategy<Value = Condition> {
    (city(), bound(age()), bound(age())).prop_map(|(city, lower, upper)| {
        let later = Condition::CityWithin(Bound::Excluded(city.clone()), Bound::Unbounded);
        let tied = vec![Condition::City(Some(city)), Condition::AgeWithin(lower, upper)];
        Condition::Or(vec![later, Condition::And(tied)])
    })
}

pub(crate) fn condition() -> impl Strategy<Value = Condition> {
    let leaf = prop_oneof![
        proptest::collection::vec(age(), 0..4).prop_map(Condition::Age),
        (bound(age()), bound(age())).prop_map(|(a, b)| Condition::AgeWithin(a, b)),
        proptest::option::of(city()).prop_map(Condition::City),
        (bound(city()), bound(city())).prop_map(|(a, b)| Condition::CityWithin(a, b)),
        city().prop_map(Condition::CityStarts),
        "[ab]{0,2}".prop_map(Condition::NameStarts),
        name().prop_map(Condition::Name),
        (0..100_000_u32).prop_map(|number| Condition::Email(format!("{number}@x"))),
        proptest::collection::vec(tag(), 1..3).prop_map(Condition::Tag),
        tag().prop_map(Condition::TagFrom),
        "[abc]".prop_map(Condition::Initial),
        Just(Condition::AgeWithin(Bound::Included(18), Bound::Unbounded)),
        (0..5_i64).prop_map(Condition::CityIsNumber),
        keyset(),
    ];
    leaf.prop_recursive(3, 10, 3, move |inner| {
        prop_oneof![
            3 => proptest::collection::vec(inner.clone(), 1..4).prop_map(Condition::And),
            2 => proptest::collection::vec(inner.clone(), 1..4).prop_map(Condition::Or),
            1 => inner.prop_map(|condition| Condition::Not(Box::new(condition))),
        ]
    })
}

/// Fields to order by, with their directions.
pub(crate) type Orders = Vec<(&'static str, bool)>;

pub(crate) fn orders() -> impl Strategy<Value = Orders> {
    let path = prop_oneof![Just("age"), Just("city"), Just("name")];
    proptest::collection::vec((path, any::<bool>()), 0..3)
}

pub(crate) fn query(condition: &Condition, orders: &Orders, limit: Option<u64>) -> Query {
    let query = Query { limit, ..Query::new(condition.predicate()) };
    orders.iter().fold(query, |query, (path, is_descending)| match is_descending {
        false => query.ascending(*path),
        true => query.descending(*path),
    })
}

/// Compares records by the order of a query.
pub(crate) fn compare(orders: &Orders, one: &Person, other: &Person) -> std::cmp::Ordering {
    let mut of_fields = orders.iter().map(|(path, is_descending)| {
        let order = match *path {
            "age" => one.age.cmp(&other.age),
            "city" => one.city.cmp(&other.city),
            _ => one.name.cmp(&other.name),
        };
        if *is_descending { order.reverse() } else { order }
    });
    of_fields.find(|order| order.is_ne()).unwrap_or(std::cmp::Ordering::Equal)
}

pub(crate) async fn fill(
    database: &Database,
    people: &Collection<People>,
    records: &[Person],
) -> BTreeMap<Id, Person> {
    let mut unique = BTreeMap::new();
    let all = (0..)
        .zip(records.iter().cloned())
        .filter(|(_, it)| it.email.is_none() || unique.insert(it.email.clone(), ()).is_none());
    let all: BTreeMap<Id, Person> = all.map(|(id, it)| ((id,), it)).collect();
    let changes = || all.iter().map(|(id, it)| Change::Put(*id, it.clone())).collect::<Vec<_>>();
    database.run(async |tx| people.apply(&tx, changes()).await).await.unwrap();
    all
}

/// The matching records, found by testing every record.
pub(crate) fn expected(all: &BTreeMap<Id, Person>, condition: &Condition) -> Vec<(Id, Person)> {
    let met = all.iter().filter(|(_, it)| condition.matches(it));
    met.map(|(id, it)| (*id, it.clone())).collect()
}

/// Checks that a result is one that the query allows.
pub(crate) fn check(
    answer: &[(Id, Person)],
    expected: &[(Id, Person)],
    orders: &Orders,
    limit: Option<u64>,
) {
    assert!(answer.windows(2).all(|pair| compare(orders, &pair[0].1, &pair[1].1).is_le()));
    let by_id = |records: &[(Id, Person)]| {
        let records: BTreeMap<Id, Person> = records.iter().cloned().collect();
        records
    };
    let (found, wanted) = (by_id(answer), by_id(expected));
    assert_eq!(found.len(), answer.len(), "something is repeated");
    let Some(limit) = limit else {
        assert_eq!(found, wanted);
        return;
    };
    assert_eq!(found.len(), wanted.len().min(limit as usize));
    assert!(found.iter().all(|(id, it)| wanted.get(id) == Some(it)));
    // No record beyond the limit sorts before one that was returned.
    let left = wanted.iter().filter(|(id, _)| !found.contains_key(*id));
    for (_, left) in left {
        assert!(answer.iter().all(|(_, it)| compare(orders, it, left).is_le()));
    }
}
