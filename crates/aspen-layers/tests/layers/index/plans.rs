//! Plans that the query planner chooses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use aspen_core::{
    KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest,
    ShardId, TransactionOutcome, WriteCommand, WriteError, runtime,
};
use aspen_layers::index::{Change, Collection, CollectionDefinition, Placement};
use aspen_layers::query::{AccessPath, OrderSource, Predicate, Query, QueryError, field};
use futures_util::TryStreamExt;

use super::people::{People, Person, by_age, by_city, open, person, subspace};
use crate::stores::{database_over, store};

/// Two hundred records of twenty cities and ages, with statistics.
async fn planned() -> (aspen_txn::Database, Collection<People>) {
    let (_, database) = store();
    let people = open(&database, Placement::default()).await;
    let changes = || {
        (0..200_u32).map(|id| {
            let city = format!("city {}", id % 20);
            let tags = vec![format!("tag {}", id % 10)];
            let email = Some(format!("{id}@x"));
            let it = Person { tags, email, ..person("Ann", i64::from(id % 40), &city) };
            Change::Put((id,), it)
        })
    };
    database.run(async |tx| people.apply(&tx, changes().collect()).await).await.unwrap();
    for index in people.definitions() {
        people.analyze(index.name()).await.unwrap();
    }
    (database, people)
}

#[tokio::test]
async fn the_cheapest_plan_is_chosen() {
    let (database, people) = planned().await;
    let snapshot = database.snapshot().await.unwrap();
    let explain = async |query: Query| people.explain(&snapshot, query).await.unwrap();
    let one_city = || field("city").eq("city 3");
    for (query, indexes) in [
        (Query::all(), vec![]),
        (Query::new(field("email").eq("7@x")), vec!["by_email"]),
        (Query::new(one_city()), vec!["by_city"]),
        (Query::new(one_city() & field("age").eq(3)), vec!["by_city"]),
        (Query::new(field("tags").eq("tag 3") & field("age").eq(3)), vec!["by_age"]),
        (Query::new(field("age").within(3..5)), vec!["by_age"]),
        (Query::new(field("age").eq(3) | field("email").eq("1@x")), vec!["by_age", "by_email"]),
        // An alternative without an index needs a scan.
        (Query::new(field("age").eq(3) | field("id").eq(7)), vec![]),
        (Query::new(!field("age").eq(3)), vec![]),
        (Query::new(field("age").ge(1)), vec![]),
        (Query::all().ascending("age").limit(3), vec!["by_age"]),
    ] {
        let explained = explain(query.clone()).await;
        assert_eq!(explained.indexes(), indexes, "{query}\n{explained}");
        assert_eq!(explained.is_scan(), indexes.is_empty());
    }
}

/// A regression test: a record that matches only the second alternative was returned twice. The
/// index of the first alternative covers only one of its conditions, so it found the record too.
#[tokio::test]
async fn a_record_of_a_later_alternative_comes_once() {
    let (database, people) = planned().await;
    let snapshot = database.snapshot().await.unwrap();
    let first = field("age").eq(3) & field("name").eq("Bob");
    let query = Query::new(first | field("email").eq("3@x"));
    let explained = people.explain(&snapshot, query.clone()).await.unwrap();
    assert_eq!(explained.indexes(), ["by_age", "by_email"], "{explained}");
    let found = people.find(&snapshot, query.clone()).await.unwrap();
    let found: Vec<_> = found.try_collect().await.unwrap();
    assert_eq!(found.len(), 1);
    assert_eq!(people.count(&snapshot, query).await.unwrap(), 1);
}

#[tokio::test]
async fn an_order_comes_from_an_index_or_is_sorted() {
    let (database, people) = planned().await;
    let snapshot = database.snapshot().await.unwrap();
    let one_city = || Query::new(field("city").eq("city 3"));
    for (query, sorts) in [
        (one_city().ascending("age"), false),
        (one_city().descending("age"), false),
        // The city is the same for all.
        (one_city().descending("city").ascending("age"), false),
        (one_city().ascending("name"), true),
        (Query::new(field("city").is_in(["city 1", "city 2"])).ascending("city"), false),
        (Query::new(field("city").is_in(["city 1", "city 2"])).ascending("age"), false),
        (Query::new(field("city").within("city 1".."city 2")).ascending("age"), true),
    ] {
        let explained = people.explain(&snapshot, query.clone()).await.unwrap();
        let is_sort = matches!(explained.order, OrderSource::Sort { .. });
        assert_eq!(is_sort, sorts, "{query}\n{explained}");
    }
}

#[tokio::test]
async fn a_covering_index_is_read_without_records() {
    let (database, people) = planned().await;
    let snapshot = database.snapshot().await.unwrap();
    let query = || Query::new(field("city").eq("city 3") & field("age").ge(10));
    for (fields, covered) in [(vec!["name", "age"], true), (vec!["name", "tags"], false)] {
        let explained = people.explain_select(&snapshot, query(), fields).await.unwrap();
        let AccessPath::Index(path) = &explained.access else { panic!("{explained}") };
        assert_eq!(path.is_covering, covered, "{explained}");
    }
    let explained = people.explain(&snapshot, query()).await.unwrap();
    assert_eq!(
        explained.to_string().lines().next(),
        Some(
            "index by_city: city = \"city 3\" and age >= 10, 1 range, about 5 entries, then records"
        ),
    );
}

#[tokio::test]
async fn a_partial_index_is_used_when_the_filter_implies_its_condition() {
    let (database, people) = planned().await;
    let snapshot = database.snapshot().await.unwrap();
    let named = || field("name").eq("Ann");
    for (filter, uses) in [
        (named() & field("age").ge(18), true),
        (named() & field("age").gt(20), true),
        (named() & field("age").is_in([18, 30]), true),
        (named() & field("age").ge(17), false),
        (named(), false),
    ] {
        let explained = people.explain(&snapshot, filter).await.unwrap();
        let named = |path: &AccessPath| format!("{path}").contains("adults_by_name");
        let considered =
            named(&explained.access) || explained.alternatives.iter().any(|(path, _)| named(path));
        assert_eq!(considered, uses, "{explained}");
    }
}

#[tokio::test]
async fn indexes_that_are_not_readable_are_not_used_and_named() {
    let (database, people) = planned().await;
    people.disable("by_city").await.unwrap();
    let snapshot = database.snapshot().await.unwrap();
    let explained = people.explain(&snapshot, field("city").eq("city 3")).await.unwrap();
    assert!(explained.is_scan());
    assert!(explained.to_string().contains("not used: by_city: it is disabled"), "{explained}");
    people.rebuild("by_city").await.unwrap();
    let snapshot = database.snapshot().await.unwrap();
    let explained = people.explain(&snapshot, field("city").eq("city 3")).await.unwrap();
    assert_eq!(explained.indexes(), ["by_city"]);
}

#[tokio::test]
async fn a_field_that_records_do_not_have_is_an_error() {
    let (database, people) = planned().await;
    let snapshot = database.snapshot().await.unwrap();
    let found = people.find(&snapshot, field("agee").eq(3)).await.unwrap();
    let error = found.try_collect::<Vec<_>>().await.unwrap_err();
    assert!(error.to_string().contains("`agee`"), "{error}");
}

#[tokio::test]
async fn two_indexes_that_each_find_much_are_intersected() {
    let (_, database) = store();
    let by_name = aspen_layers::index::IndexDefinition::new("by_name").field("name");
    let definition = CollectionDefinition::new(People).index(by_age()).index(by_name);
    let people = Collection::open(&database, &subspace(), definition).await.unwrap();
    let changes = || {
        (0..480_u32).map(|id| {
            let it = person(&format!("name {}", id % 3), i64::from(id / 3 % 4), "Ghent");
            Change::Put((id,), it)
        })
    };
    database.run(async |tx| people.apply(&tx, changes().collect()).await).await.unwrap();
    people.analyze("by_age").await.unwrap();
    people.analyze("by_name").await.unwrap();
    let filter = || field("age").eq(2) & field("name").eq("name 1");
    let snapshot = database.snapshot().await.unwrap();
    let explained = people.explain(&snapshot, filter()).await.unwrap();
    assert!(matches!(explained.access, AccessPath::Intersection(_)), "{explained}");
    let found: Vec<_> =
        people.find(&snapshot, filter()).await.unwrap().try_collect().await.unwrap();
    assert_eq!(found.len(), 40);
}

#[tokio::test]
async fn sorting_more_than_the_limit_names_it() {
    let memory: Arc<dyn KeyValueStore> = Arc::new(MemoryStore::new());
    let database = database_over(memory);
    let definition = CollectionDefinition::new(People).index(by_city());
    let people = Collection::open(&database, &subspace(), definition).await.unwrap();
    let large = |id| Person { email: Some("x".repeat(3_500_000)), ..person("A", id, "Ghent") };
    for id in 0..20_u32 {
        let it = large(i64::from(id));
        database.run(async |tx| people.put(&tx, (id,), it.clone()).await).await.unwrap();
    }
    let snapshot = database.snapshot().await.unwrap();
    let by_age = Query::new(Predicate::Everything).ascending("age");
    let found = people.find(&snapshot, by_age.clone()).await.unwrap();
    let error = found.try_collect::<Vec<_>>().await.unwrap_err();
    assert_eq!(error, QueryError::SortTooLarge);
    assert!(error.to_string().contains("SORT_BYTES_MAX"), "{error}");
    // Only the first ones are kept.
    let first = people.find(&snapshot, by_age.limit(2)).await.unwrap();
    assert_eq!(first.try_collect::<Vec<_>>().await.unwrap().len(), 2);
}

/// Regression test of an index without a build, which never got statistics: a value that nearly all
/// records have was assumed to be as selective as any other.
#[tokio::test(start_paused = true)]
async fn statistics_are_collected_in_the_background() {
    let (_, database) = store();
    let definition = CollectionDefinition::new(People).index(by_city());
    let people = Collection::open(&database, &subspace(), definition).await.unwrap();
    let load = async |batches: std::ops::Range<u32>| {
        for first in batches.map(|batch| batch * 500) {
            let ids = first..first + 500;
            let changes = || ids.clone().map(|id| Change::Put((id,), person("Ann", 1, "Ghent")));
            database.run(async |tx| people.apply(&tx, changes().collect()).await).await.unwrap();
        }
    };
    let known = async || {
        let known = people.statistics(&database.begin(), "by_city").await.unwrap();
        known.first().map(|known| known.entries)
    };
    // Planning starts the collection of statistics. The paused clock advances when all tasks are
    // idle.
    let plan = async |expected: u64| {
        for _ in 0..100 {
            let query = field("city").eq("Ghent");
            let explained = people.explain(&database.begin(), query).await.unwrap();
            if known().await == Some(expected) && explained.is_scan() {
                return;
            }
            runtime::sleep(Duration::from_secs(2)).await;
        }
        panic!("{:?} entries are known, not {expected}", known().await);
    };
    load(0..3).await;
    assert_eq!(known().await, None);
    plan(1_500).await;
    load(3..4).await;
    // So few new records do not cause another pass.
    for _ in 0..3 {
        runtime::sleep(Duration::from_secs(100)).await;
        plan(1_500).await;
    }
    load(4..8).await;
    plan(4_000).await;
}

/// The store of a process that ends after a number of large scans.
struct Mortal {
    store: Arc<MemoryStore>,
    scans_left: AtomicUsize,
}

#[async_trait::async_trait]
impl KeyValueStore for Mortal {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let is_page = request.limit >= 1_000;
        if is_page && self.scans_left.try_update(SeqCst, SeqCst, |it| it.checked_sub(1)).is_err() {
            std::future::pending::<()>().await;
        }
        self.store.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}

#[tokio::test(start_paused = true)]
async fn statistics_are_collected_by_processes_that_each_read_one_page() {
    let (store, database) = store();
    let open = async |database| {
        let definition = CollectionDefinition::new(People).index(by_city());
        Collection::open(&database, &subspace(), definition).await.unwrap()
    };
    let people = open(database.clone()).await;
    for first in (0..12_000_u32).step_by(500) {
        let change = |id| Change::Put((id,), person("Ann", 1, &format!("city {}", id % 7)));
        let changes = || (first..first + 500).map(change).collect();
        database.run(async |tx| people.apply(&tx, changes()).await).await.unwrap();
    }
    for _ in 0..3 {
        assert_eq!(people.statistics(&database.begin(), "by_city").await.unwrap(), []);
        let mortal = Mortal { store: store.clone(), scans_left: 1.into() };
        let process = database_over(Arc::new(mortal));
        let handle = open(process.clone()).await;
        handle.explain(&process.begin(), field("city").eq("city 1")).await.unwrap();
        runtime::sleep(Duration::from_secs(2)).await;
    }
    let resumed = people.statistics(&database.begin(), "by_city").await.unwrap();
    people.analyze("by_city").await.unwrap();
    assert_eq!(resumed, people.statistics(&database.begin(), "by_city").await.unwrap());
    assert_eq!((resumed[0].entries, &resumed[0].distinct[..1]), (12_000, &[7][..]));
}
