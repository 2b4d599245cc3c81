//! Queues in transactions, with delays and with many idle consumers.
//!
//! A replay makes the wall clock follow the paused clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::{KeyRange, KeyValueStore, ScanRequest, Value, Versionstamp, runtime};
use aspen_layers::coordination::CoordinationError::{self, LeaseLost};
use aspen_layers::coordination::{Message, Queue, QueueOptions};
use aspen_txn::{Database, Transaction};
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::process::{Process, let_tasks_run};

const SECOND: Duration = Duration::from_secs(1);

fn queue(process: &Process) -> Queue {
    let options = QueueOptions { visibility: 2 * SECOND, attempts_max: 4 };
    process.coordinator().queue("jobs", options).unwrap()
}

fn begin(process: &Process) -> Transaction {
    Database::new(Arc::new(process.clone())).begin()
}

fn text(text: &str) -> Value {
    Value::try_from(text).unwrap()
}

async fn take(queue: &Queue) -> Message {
    queue.try_dequeue().await.unwrap().unwrap()
}

async fn counts(queue: &Queue) -> [u64; 4] {
    let counts = queue.counts().await.unwrap();
    [counts.ready, counts.delayed, counts.in_flight, counts.dead]
}

/// Asserts that a waiting consumer gets a message just after `delay`.
async fn take_after(queue: &Queue, delay: Duration) -> Message {
    let mut waiting = Box::pin(queue.dequeue());
    assert!(runtime::timeout(delay, &mut waiting).await.is_err(), "it is early");
    runtime::timeout(SECOND / 2, waiting).await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_messages_of_a_transaction_keep_their_place_in_the_queue() {
    runtime::replay(1, async {
        let process = Process::default();
        let queue = queue(&process);

        let tx = begin(&process);
        for body in ["a", "b", "c"] {
            queue.enqueue_in(&tx, text(body), Duration::ZERO).unwrap();
        }
        assert!(queue.try_dequeue().await.unwrap().is_none());
        tx.commit().await.unwrap();
        queue.enqueue(text("d")).await.unwrap();
        assert_eq!(counts(&queue).await, [4, 0, 0, 0]);
        for body in ["a", "b", "c", "d"].map(text) {
            assert_eq!(queue.peek_ready(1).await.unwrap()[0].body, body);
            let message = take(&queue).await;
            assert_eq!((message.body(), message.attempt()), (&body, 1));
            message.ack().await.unwrap();
        }
        assert_eq!(process.keys().await, 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn only_the_latest_delivery_is_acknowledged_even_if_it_is_late() {
    runtime::replay(1, async {
        let process = Process::default();
        let queue = queue(&process);

        queue.enqueue(text("a")).await.unwrap();
        let (first, overtaken) = (take(&queue).await, begin(&process));
        runtime::sleep(3 * SECOND).await;
        assert_eq!(counts(&queue).await, [1, 0, 0, 0]);
        assert_eq!(queue.peek_ready(1).await.unwrap()[0].attempts, 1);
        first.ack_in(&overtaken).await.unwrap();
        let second = take(&queue).await;
        assert!(overtaken.commit().await.is_err());
        assert_eq!(first.ack_in(&begin(&process)).await, Err(LeaseLost));

        let given_back = queue.delivery(second.id(), second.receipt().clone());
        second.give_back().await.unwrap();
        for stale in [first, given_back] {
            assert_eq!(stale.ack_in(&begin(&process)).await, Err(LeaseLost));
            assert_eq!(stale.ack().await, Err(LeaseLost));
        }

        queue.enqueue_after(text("b"), SECOND / 10).await.unwrap();
        let (third, other) = (take(&queue).await, queue.dequeue().await.unwrap());
        runtime::sleep(3 * SECOND).await;
        other.ack().await.unwrap();
        let tx = begin(&process);
        third.ack_in(&tx).await.unwrap();
        tx.commit().await.unwrap();
        assert_eq!(third.ack().await, Err(LeaseLost));
        assert_eq!(process.keys().await, 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn delayed_messages_arrive_when_they_are_due() {
    runtime::replay(1, async {
        let process = Process::default();
        let queue = queue(&process);

        for seconds in [25, 3] {
            queue.enqueue_after(text(&seconds.to_string()), seconds * SECOND).await.unwrap();
        }
        assert_eq!(counts(&queue).await, [0, 2, 0, 0]);
        for (body, left) in [("3", 3 * SECOND), ("25", 22 * SECOND - SECOND / 10)] {
            assert_eq!(queue.peek_delayed(1).await.unwrap()[0].body, text(body));
            let message = take_after(&queue, left).await;
            assert_eq!(message.body(), &text(body));
            message.ack().await.unwrap();
        }
        assert_eq!(process.keys().await, 0);
        let error = queue.enqueue_after(text("never"), Duration::MAX).await.unwrap_err();
        assert!(error.to_string().contains("QUEUE_DELAY_MS_MAX"), "{error}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_backoff_doubles_and_the_last_attempt_has_none() {
    runtime::replay(1, async {
        let process = Process::default();
        let queue = queue(&process);

        let queue = queue.with_backoff(SECOND, 3 * SECOND).unwrap();
        let id = queue.enqueue(text("a")).await.unwrap();
        let mut message = take(&queue).await;
        for (attempt, seconds) in [(2, 1), (3, 2), (4, 3)] {
            message.give_back().await.unwrap();
            assert_eq!(counts(&queue).await, [0, 1, 0, 0]);
            message = take_after(&queue, seconds * SECOND).await;
            assert_eq!(
                (message.id(), message.body(), message.attempt()),
                (id, &text("a"), attempt)
            );
        }
        message.give_back().await.unwrap();
        assert!(queue.try_dequeue().await.unwrap().is_none());
        assert_eq!(counts(&queue).await, [0, 0, 0, 1]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_schedule_has_the_documented_keys() {
    runtime::replay(1, async {
        let process = Process::default();
        let queue = queue(&process);

        let id = queue.enqueue(text("retry")).await.unwrap();
        take(&queue).await.give_back_after(SECOND).await.unwrap();
        let tx = begin(&process);
        queue.enqueue_in(&tx, text("delayed"), SECOND).unwrap();
        let sent = Versionstamp::of(tx.commit().await.unwrap().unwrap());
        let (retry, now_ms) = (Versionstamp::of(id.revision()), runtime::unix_time_ms());
        let due = (now_ms + 1_001).to_be_bytes();
        let entries = process.store.scan(ScanRequest::new(KeyRange::all())).await.unwrap().entries;
        let random = entries[1].key.as_bytes().last_chunk::<2>().unwrap();
        let expected: [&[&[u8]]; 4] = [
            &[&[0], &due, retry.as_bytes(), &[0xff; 4], b"=", &[1, 0, 0, 0]],
            &[&[0], &due, sent.as_bytes(), &[0; 2], random, b"=", &now_ms.to_le_bytes()],
            &[&[4], retry.as_bytes(), b"=retry"],
            &[&[6], &due, sent.as_bytes(), &[0; 2], random, b"=delayed"],
        ];
        let found = entries.iter().map(|entry| {
            let suffix = entry.key.as_bytes().strip_prefix(b"coordination/queue/jobs\0").unwrap();
            [suffix, b"=", entry.value.as_bytes()].concat()
        });
        assert_eq!(found.collect::<Vec<_>>(), expected.map(|parts| parts.concat()));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_burst_reaches_all_idle_consumers_beside_one_that_is_not_polled() {
    runtime::replay(1, async {
        let process = Process::default();
        let queue = queue(&process);

        let mut stalled = Box::pin(queue.dequeue());
        assert!(runtime::timeout(SECOND, &mut stalled).await.is_err());
        let mut idle = join_all((0..10).map(|_| queue.dequeue_waiting(15 * SECOND))).boxed();
        assert!(runtime::timeout(SECOND, &mut idle).await.is_err());
        for _ in 0..10 {
            queue.enqueue(text("a")).await.unwrap();
        }
        assert!(idle.await.into_iter().all(|message| message.unwrap().attempt() == 1));
    })
    .await;
}

async fn work(queue: Queue) -> Result<(), CoordinationError> {
    loop {
        queue.dequeue().await?.ack().await?;
    }
}

async fn requests_for_messages(processes: usize, workers: usize, delay: Duration) -> u64 {
    let process = Process::default();
    for queue in (0..processes).map(|_| queue(&process)) {
        (0..workers).for_each(|_| drop(runtime::spawn(work(queue.clone()))));
    }
    let_tasks_run().await;
    let before = process.requests.load(Ordering::SeqCst);
    for _ in 0..30 {
        queue(&process).enqueue_after(text("a"), delay).await.unwrap();
        let_tasks_run().await;
        assert_eq!(process.keys().await, 0);
    }
    process.requests.load(Ordering::SeqCst) - before
}

#[tokio::test(start_paused = true)]
async fn idle_consumers_add_few_requests() {
    for delay in [Duration::ZERO, SECOND / 10] {
        let one = runtime::replay(1, requests_for_messages(1, 1, delay)).await;
        let many = runtime::replay(1, requests_for_messages(4, 25, delay)).await;
        assert!(many <= 2 * one, "{many} requests instead of {one}");
    }
}
