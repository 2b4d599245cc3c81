//! Builds, rebuilds, drops, checks and repairs of indexes, with writes between their steps.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{Key, KeyValueStore, MemoryStore, Value, WriteError, WriteFailure};
use aspen_layers::index::{
    Change, Collection, CollectionDefinition, Finding, IndexError, IndexState, Placement,
};
use aspen_txn::Database;
use proptest::prelude::*;

use super::hooked_store::HookedStore;
use super::people::{
    Id, PLACEMENTS, People, Person, adults_by_name, by_age, by_email, by_tag, open, person,
    subspace,
};
use super::scenarios::check_indexes;
use crate::stores::{database_over, databases, store, stored};

async fn plain(database: &Database, placement: Placement) -> Collection<People> {
    let definition = CollectionDefinition::new(People).placement(placement);
    Collection::open(database, &subspace(), definition).await.unwrap()
}

fn numbered(id: u32) -> Person {
    let tags = (0..id % 4).map(|tag| format!("tag {tag}")).collect();
    let email = (!id.is_multiple_of(3)).then(|| format!("{id}@x"));
    Person { tags, email, ..person("Ann Other", i64::from(id) - 500, "Ghent") }
}

async fn fill(database: &Database, people: &Collection<People>, ids: std::ops::Range<u32>) {
    for first in ids.clone().step_by(200) {
        let some = first..ids.end.min(first + 200);
        let changes = || some.clone().map(|id| Change::Put((id,), numbered(id))).collect();
        database.run(async |tx| people.apply(&tx, changes()).await).await.unwrap();
    }
}

async fn state(people: &Collection<People>, name: &str) -> Option<IndexState> {
    let states = people.states(&people.database().begin()).await.unwrap();
    states.into_iter().find(|(found, _)| found == name).map(|(_, state)| state)
}

#[tokio::test]
async fn indexes_of_a_full_collection_are_built() {
    for (placement, database) in
        PLACEMENTS.into_iter().flat_map(|it| databases().map(|of| (it, of)))
    {
        fill(&database, &plain(&database, placement).await, 0..150).await;
        let people = open(&database, placement).await;
        assert_eq!(state(&people, "by_age").await, Some(IndexState::Building));
        let progress = people.build("by_age").await.unwrap();
        assert_eq!((progress.records, progress.entries), (150, 150));
        people.build_all().await.unwrap();
        for index in people.definitions() {
            assert_eq!(state(&people, index.name()).await, Some(IndexState::Readable));
        }
        check_indexes(&people).await;
        let report = people.check("by_tag").await.unwrap();
        assert_eq!((report.records, report.entries), (150, 223));
    }
}

#[tokio::test]
async fn a_build_stops_at_duplicate_values_and_continues_once_they_are_unique() {
    let (_, database) = store();
    let before = plain(&database, Placement::default()).await;
    fill(&database, &before, 0..100).await;
    let taken = numbered(52);
    database.run(async |tx| before.put(&tx, (99,), taken.clone()).await).await.unwrap();
    let people = open(&database, Placement::default()).await;
    let error = people.build("by_email").await.unwrap_err();
    let IndexError::NotUnique { key, other, .. } = &error else { panic!("{error}") };
    assert_eq!((&key[..], &other[..]), ("(99)", "(52)"));
    assert_eq!(state(&people, "by_email").await, Some(IndexState::Building));
    // Record 99 never got the entry, so a change of it must not remove the entry of record 52.
    database.run(async |tx| people.put(&tx, (99,), numbered(99)).await).await.unwrap();
    people.build_all().await.unwrap();
    check_indexes(&people).await;
}

#[tokio::test]
async fn a_changed_definition_replaces_the_index() {
    let (memory, database) = store();
    let only = async |definition| {
        let definition = CollectionDefinition::new(People).index(definition);
        Collection::open(&database, &subspace(), definition).await.unwrap()
    };
    let people = only(by_age()).await;
    fill(&database, &people, 0..100).await;
    let count = stored(&memory).await.len();
    let people = only(by_age().covering("name")).await;
    assert_eq!(state(&people, "by_age").await, Some(IndexState::Building));
    people.build_all().await.unwrap();
    assert_eq!(state(&people, "by_age").await, Some(IndexState::Readable));
    check_indexes(&people).await;
    // There are as many entries as before, and two new keys: the statistics and the build's
    // progress.
    assert_eq!(stored(&memory).await.len(), count + 2);
    people.drop_index("by_age").await.unwrap();
    assert_eq!(state(&people, "by_age").await, None);
    assert!(matches!(people.check("by_age").await, Err(IndexError::NoSuchIndex { .. })));
    assert_eq!(stored(&memory).await.len(), count - 100);
}

#[tokio::test]
async fn damaged_entries_are_found_and_repaired() {
    for placement in PLACEMENTS {
        let (memory, database) = store();
        let people = open(&database, placement).await;
        fill(&database, &people, 0..60).await;
        check_indexes(&people).await;
        let entries: Vec<(Key, Value)> = damage(&memory).await;
        assert!(!entries.is_empty());
        let mut different = 0;
        for index in people.definitions() {
            let checked = people.check(index.name()).await.unwrap();
            let repaired = people.repair(index.name()).await.unwrap();
            assert_eq!(checked.differences > 0, repaired.repaired > 0, "{checked:?}");
            assert!(!checked.findings.iter().any(|it| matches!(it, Finding::NotUnique { .. })));
            different += checked.differences;
        }
        assert_eq!(different, 2 * entries.len() as u64);
        check_indexes(&people).await;
    }
}

/// An index is disabled while it is repaired. Entries that the repair wrote afterwards would stay:
/// writes do not remove them, and a build assumes that the index is empty.
#[tokio::test]
async fn a_repair_ends_when_the_index_is_disabled() {
    let store = Arc::new(HookedStore::default());
    let (database, meanwhile) = (database_over(store.clone()), database_over(store.store.clone()));
    let people = open(&database, Placement::default()).await;
    fill(&database, &people, 0..60).await;
    let others = open(&meanwhile, Placement::default()).await;
    damage(&store.store).await;
    store.before_write(0, async move {
        others.disable("by_age").await.unwrap();
        Ok(())
    });
    let error = people.repair("by_age").await.unwrap_err();
    assert!(matches!(error, IndexError::State { .. }), "{error}");
}

/// An interrupted drop leaves some partitions without the index, or with the index being dropped,
/// and others unchanged.
#[tokio::test]
async fn a_drop_that_was_interrupted_is_repeated() {
    for writes in 1..9 {
        let store = Arc::new(HookedStore::default());
        let database = database_over(store.clone());
        let people = open(&database, PLACEMENTS[1]).await;
        fill(&database, &people, 0..60).await;
        store.before_write(writes, async {
            Err(WriteError::not_applied(WriteFailure::Denied("interrupted".to_owned())))
        });
        people.drop_index("by_age").await.unwrap_err();
        people.drop_index("by_age").await.unwrap();
        assert_eq!(state(&people, "by_age").await, None);
        let error = people.drop_index("by_age").await.unwrap_err();
        assert!(matches!(error, IndexError::NoSuchIndex { .. }), "{error}");
    }
}

/// Moves every seventh entry to a wrong key; returns the original entries.
async fn damage(memory: &MemoryStore) -> Vec<(Key, Value)> {
    let mut moved = Vec::new();
    for (key, value) in stored(memory).await.into_iter().step_by(7) {
        // The area of entries is the number 3, after the prefix and the partition.
        let after = key.as_bytes()[b"people/".len()..].to_vec();
        let is_entry = after.windows(2).take(3).any(|it| it == [0x15, 3]);
        if !is_entry {
            continue;
        }
        memory.delete(key.clone()).await.unwrap();
        let elsewhere = [key.as_bytes(), b"\x16zz"].concat();
        memory.set(Key::new(elsewhere).unwrap(), value.clone()).await.unwrap();
        moved.push((key, value));
    }
    moved
}

/// Events during a build.
#[derive(Clone, Debug)]
enum Event {
    Put(u32, i64, String),
    Delete(u32),
    /// A step of the build of an index.
    Step(usize),
    /// The builders are dropped, and the collection is opened again, as by another process.
    Restart,
    Disable(usize),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let id = 0..20_u32;
    let event = prop_oneof![
        4 => (id.clone(), -3..40_i64, "[ab] [ab]")
            .prop_map(|(id, age, name)| Event::Put(id, age, name)),
        1 => id.prop_map(Event::Delete),
        4 => (0..6_usize).prop_map(Event::Step),
        1 => Just(Event::Restart),
        1 => (0..6_usize).prop_map(Event::Disable),
    ];
    proptest::collection::vec(event, 1..60)
}

fn of_event(age: i64, name: &str) -> Person {
    let tags = name.split(' ').map(str::to_owned).collect();
    Person { tags, email: Some(format!("{age}@x")), ..person(name, age, "") }
}

/// Applies events to a collection that was filled before it had indexes.
async fn apply_events(database: &Database, placement: Placement, events: Vec<Event>) {
    let before = plain(database, placement).await;
    let mut model: BTreeMap<Id, Person> = BTreeMap::new();
    for id in 100..112 {
        let it = of_event(i64::from(id), "a b");
        database.run(async |tx| before.put(&tx, (id,), it.clone()).await).await.unwrap();
        model.insert((id,), it);
    }
    let mut people = open(database, placement).await;
    let names: Vec<String> =
        people.definitions().iter().map(|index| index.name().to_owned()).collect();
    let mut builds: BTreeMap<String, _> = BTreeMap::new();
    for event in events {
        match event {
            Event::Put(id, age, name) => {
                let it = of_event(age, &name);
                let put = database.run(async |tx| people.put(&tx, (id,), it.clone()).await).await;
                let taken =
                    model.iter().any(|(key, other)| *key != (id,) && other.email == it.email);
                match put {
                    Ok(before) => {
                        assert_eq!(before, model.insert((id,), it));
                    }
                    Err(IndexError::NotUnique { .. }) => assert!(taken),
                    Err(error) => panic!("{error}"),
                }
            }
            Event::Delete(id) => {
                let before = database.run(async |tx| people.delete(&tx, (id,)).await).await;
                assert_eq!(before.unwrap(), model.remove(&(id,)));
            }
            Event::Step(index) => {
                let name = &names[index % names.len()];
                let build = builds
                    .entry(name.clone())
                    .or_insert_with(|| people.index_build(&name[..]).records_max(5));
                match build.step().await {
                    Ok(_) | Err(IndexError::NotUnique { .. }) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            Event::Restart => {
                builds.clear();
                people = open(database, placement).await;
            }
            Event::Disable(index) => {
                let name = &names[index % names.len()];
                builds.remove(name);
                people.disable(name).await.unwrap();
            }
        }
    }
    finish(&people, &mut model).await;
}

/// Completes all builds, and checks the indexes and the records.
async fn finish(people: &Collection<People>, model: &mut BTreeMap<Id, Person>) {
    let mut seen = BTreeMap::new();
    let twice: Vec<Id> = model
        .iter()
        .filter_map(|(key, it)| seen.insert(it.email.clone(), *key).map(|_| *key))
        .collect();
    for key in twice {
        people.database().run(async |tx| people.delete(&tx, key).await).await.unwrap();
        model.remove(&key);
    }
    for index in people.definitions() {
        people.build(index.name()).await.unwrap();
    }
    check_indexes(people).await;
    let keys: Vec<Id> = model.keys().copied().collect();
    let tx = people.database().begin();
    let found = people.get_many(&tx, &keys).await.unwrap();
    assert_eq!(
        found.into_iter().flatten().collect::<Vec<_>>(),
        model.values().cloned().collect::<Vec<_>>()
    );
    let report = people.check("by_age").await.unwrap();
    assert_eq!(report.entries, model.len() as u64);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20, ..ProptestConfig::default() })]

    #[test]
    fn builds_may_stop_anywhere_and_writes_go_on(events in events(), placement in 0..3_usize) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for database in databases() {
            runtime.block_on(apply_events(&database, PLACEMENTS[placement], events.clone()));
        }
    }
}

#[tokio::test]
async fn writers_and_builders_race() {
    let store: Arc<dyn KeyValueStore> = Arc::new(crate::stores::Yielding::default());
    let database = crate::stores::database_over(store);
    let before = plain(&database, Placement::default()).await;
    fill(&database, &before, 0..80).await;
    let definition = [by_age(), by_tag(), by_email(), adults_by_name()]
        .into_iter()
        .fold(CollectionDefinition::new(People), CollectionDefinition::index);
    let people = Collection::open(&database, &subspace(), definition).await.unwrap();
    let writers = (0..4_u32).map(|writer| {
        let people = people.clone();
        async move {
            for round in 0..12 {
                let id = (writer + 4 * round * 37) % 90;
                let it =
                    Person { age: i64::from(round), ..numbered(10_000 * (writer + 1) + round) };
                let put = async |tx| people.put(&tx, (id,), it.clone()).await;
                people.database().run(put).await.unwrap();
            }
        }
    });
    let builders = (0..2).map(|_| {
        let people = people.clone();
        async move {
            for index in people.definitions() {
                let mut build = people.index_build(index.name()).records_max(8);
                while build.step().await.unwrap() {}
            }
        }
    });
    tokio::join!(futures_util::future::join_all(writers), futures_util::future::join_all(builders));
    people.build_all().await.unwrap();
    check_indexes(&people).await;
}

#[tokio::test]
async fn statistics_are_exact_when_they_are_collected() {
    let (_, database) = store();
    let people = open(&database, Placement::default()).await;
    fill(&database, &people, 0..320).await;
    people.analyze("by_city").await.unwrap();
    let known = people.statistics(&database.begin(), "by_city").await.unwrap();
    assert_eq!((known.len(), known[0].entries, &known[0].distinct[..]), (1, 320, &[1, 320][..]));
    // The count of records is an estimate: one write in 64 updates it.
    assert!((192..=448).contains(&known[0].records), "{}", known[0].records);
}

/// A regression test: a build read on to the end of the collection, wherever inserts had moved it.
#[tokio::test]
async fn a_build_ends_while_records_are_appended() {
    for database in databases() {
        fill(&database, &plain(&database, Placement::Global).await, 0..50).await;
        let people = open(&database, Placement::Global).await;
        let (mut build, mut next) = (people.index_build("by_age").records_max(10), 50);
        while build.step().await.unwrap() {
            fill(&database, &people, next..next + 20).await;
            next += 20;
            assert!(next < 400, "the build follows the inserts");
        }
        assert_eq!(people.check("by_age").await.unwrap().entries, u64::from(next));
    }
}

#[tokio::test]
async fn a_build_covers_records_that_were_appended_while_the_index_was_disabled() {
    let (_, database) = store();
    fill(&database, &plain(&database, Placement::default()).await, 0..50).await;
    let people = open(&database, Placement::default()).await;
    let mut build = people.index_build("by_age").records_max(10);
    assert!(build.step().await.unwrap());
    people.disable("by_age").await.unwrap();
    fill(&database, &people, 50..80).await;
    while build.step().await.unwrap() {}
    assert_eq!(people.check("by_age").await.unwrap().entries, 80);
}
