//! Indexes while an acknowledged cross-shard write is not yet applied on one shard.

use aspen_core::Value;
use aspen_layers::index::{Collection, CollectionDefinition, IndexError, Placement};
use aspen_layers::query::field;

use super::people::{PLACEMENTS, People, Person, by_age, open, person, subspace};
use crate::shards::{Cluster, assert_guarantee};

async fn put(
    cluster: &Cluster,
    people: &Collection<People>,
    id: u32,
    age: i64,
) -> Result<(), IndexError> {
    let record = Person { email: Some("ann@example.com".to_owned()), ..person("Ann", age, "") };
    let run = cluster.database.run(async |tx| {
        tx.set(cluster.deciding_key.clone(), Value::default())?;
        people.put(&tx, (id,), record.clone()).await.map(drop)
    });
    Box::pin(run).await
}

async fn is_exact(cluster: &Cluster, people: &Collection<People>) -> bool {
    cluster.settle().await;
    people.check("by_age").await.unwrap().differences == 0
}

#[tokio::test(start_paused = true)]
async fn a_query_finds_an_acknowledged_record() {
    for placement in PLACEMENTS {
        assert_guarantee(async |cluster| {
            let people = open(&cluster.database, placement).await;
            cluster.delay_finishes().await;
            put(&cluster, &people, 1, 30).await.unwrap();
            let (page, count) = tokio::join!(
                people.page(field("age").eq(30), 10, None),
                cluster.database.run(async |tx| people.count(&tx, field("age").eq(30)).await),
            );
            page.is_ok_and(|page| page.records.len() == 1) && count.is_ok_and(|count| count == 1)
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_acknowledged_unique_value_is_taken() {
    for placement in [Placement::default(), Placement::Global] {
        assert_guarantee(async |cluster| {
            let people = open(&cluster.database, placement).await;
            cluster.delay_finishes().await;
            put(&cluster, &people, 1, 30).await.unwrap();
            matches!(put(&cluster, &people, 2, 40).await, Err(IndexError::NotUnique { .. }))
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_index_includes_an_acknowledged_record() {
    for placement in PLACEMENTS {
        assert_guarantee(async |cluster| {
            let plain = CollectionDefinition::new(People).placement(placement);
            let people = Collection::open(&cluster.database, &subspace(), plain).await.unwrap();
            cluster.delay_finishes().await;
            put(&cluster, &people, 1, 30).await.unwrap();
            let people = open(&cluster.database, placement).await;
            people.build_all().await.unwrap();
            is_exact(&cluster, &people).await
        })
        .await;
    }
}

/// The paused rebuild first reads past the entry that it removed last. That fixes a revision which
/// lacks an unfinished entry before it, so the index looks empty.
#[tokio::test(start_paused = true)]
async fn a_resumed_rebuild_clears_an_acknowledged_entry() {
    assert_guarantee(async |cluster| {
        let global = CollectionDefinition::new(People).placement(Placement::Global).index(by_age());
        let people = Collection::open(&cluster.database, &subspace(), global).await.unwrap();
        let mut holds = true;
        // Each age puts the entry in another partition.
        for age in 1..6 {
            put(&cluster, &people, 1, 90).await.unwrap();
            people.disable("by_age").await.unwrap();
            let mut paused = people.index_build("by_age");
            paused.step().await.unwrap();
            people.build("by_age").await.unwrap();

            cluster.delay_finishes().await;
            put(&cluster, &people, 1, age).await.unwrap();
            people.disable("by_age").await.unwrap();
            put(&cluster, &people, 1, 50).await.unwrap();
            while paused.step().await.unwrap() {}
            holds &= is_exact(&cluster, &people).await;
        }
        holds
    })
    .await;
}
