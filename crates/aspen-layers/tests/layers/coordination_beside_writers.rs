//! Queues and fencing tokens beside concurrent and unfinished cross-shard writes.

use std::time::Duration;

use aspen_core::{Value, runtime};
use aspen_layers::coordination::{Coordinator, FencingToken, Queue, QueueOptions};
use aspen_txn::TransactionError;

use crate::shards::{Cluster, assert_guarantee, fast_and_slow};
use crate::support::key;

fn text(text: &str) -> Value {
    Value::try_from(text).unwrap()
}

async fn send_across_shards(cluster: &Cluster, queue: &Queue, body: &str) {
    let tx = cluster.database.begin();
    tx.set(cluster.deciding_key.clone(), Value::default()).unwrap();
    queue.enqueue_in(&tx, text(body), Duration::ZERO).unwrap();
    tx.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn sends_and_acknowledgements_show_as_soon_as_they_have_committed() {
    assert_guarantee(async |cluster| {
        let coordinator = Coordinator::new(cluster.store.clone());
        let queue = coordinator.queue("jobs", QueueOptions::default()).unwrap();
        cluster.delay_finishes().await;
        send_across_shards(&cluster, &queue, "job").await;
        let Some(message) = queue.try_dequeue().await.unwrap() else { return false };

        cluster.delay_finishes().await;
        let tx = cluster.database.begin();
        tx.set(cluster.deciding_key.clone(), Value::default()).unwrap();
        message.ack_in(&tx).await.unwrap();
        tx.commit().await.unwrap();
        queue.counts().await.unwrap().in_flight == 0 && message.ack().await.is_err()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_waiting_consumer_gets_messages_in_commit_order() {
    assert_guarantee(async |cluster| {
        let coordinator = Coordinator::new(cluster.store.clone());
        let queue = coordinator.queue("jobs", QueueOptions::default()).unwrap();
        // Too short for the periodic rescan to hide a lost wake-up or a head that is too far on.
        let receive =
            async || queue.dequeue_within(Duration::from_secs(3)).await.unwrap().body().clone();
        cluster.delay_finishes().await;
        send_across_shards(&cluster, &queue, "first").await;
        let first = receive().await;

        cluster.delay_finishes().await;
        send_across_shards(&cluster, &queue, "second").await;
        let (second, sent) = tokio::join!(receive(), queue.enqueue(text("third")));
        sent.unwrap();
        [first, second, receive().await] == ["first", "second", "third"].map(text)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_status_counts_each_message_once() {
    for shards in [1, 4] {
        let [queue, observed] = fast_and_slow(shards)
            .map(|store| Coordinator::new(store).queue("jobs", QueueOptions::default()).unwrap());
        for _ in 0..10 {
            queue.enqueue(Value::default()).await.unwrap();
        }
        let (status, ()) = tokio::join!(observed.status(), async {
            while queue.try_dequeue().await.unwrap().is_some() {
                runtime::sleep(Duration::from_millis(5)).await;
            }
        });
        let status = status.unwrap();
        assert_eq!(status.ready + status.in_flight, 10, "{shards} shards: {status:?}");
    }
}

/// Writes to another shard unless the fence has a newer token. Returns whether it wrote.
async fn write_fenced(cluster: &Cluster, token: FencingToken) -> bool {
    let (fence, token) = (key(b"fence"), token.get().to_be_bytes());
    let run = cluster.database.run(async |tx| {
        if tx.get(&fence).await?.is_some_and(|newest| newest.as_bytes() > &token[..]) {
            return Ok(false);
        }
        tx.set(cluster.deciding_key.clone(), Value::default())?;
        tx.set(fence.clone(), Value::new(token.to_vec())?)?;
        Ok::<_, TransactionError>(true)
    });
    run.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_acknowledged_token_fences_off_the_previous_holder() {
    assert_guarantee(async |cluster| {
        let lock = Coordinator::new(cluster.store.clone()).lock("file").unwrap();
        let previous = lock.lock().await.unwrap().token();
        let holder = lock.lock().await.unwrap();
        cluster.delay_finishes().await;
        write_fenced(&cluster, holder.token()).await && !write_fenced(&cluster, previous).await
    })
    .await;
}
