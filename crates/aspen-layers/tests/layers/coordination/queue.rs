//! Queues: order, redelivery and dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    ErrorKind, Key, KeyRange, KeyValueStore, Revision, SCAN_RESULTS_DEFAULT, ScanRequest, Value,
    Versionstamp, WriteCommand, runtime,
};
use aspen_layers::coordination::{CoordinationError, Queue, QueueOptions, QueueStatus};
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::process::{Process, let_tasks_run, random_below};

const VISIBILITY: Duration = Duration::from_secs(2);

fn queue(process: &Process, attempts_max: u32) -> Queue {
    let options = QueueOptions { visibility: VISIBILITY, attempts_max };
    process.coordinator().queue("jobs", options).unwrap()
}

fn body(number: u64) -> Value {
    Value::try_from(number.to_string().as_str()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn messages_come_in_order_and_once_without_failures() {
    let process = Process::default();
    let queue = queue(&process, 3);
    assert!(queue.try_dequeue().await.unwrap().is_none());
    let mut ids = Vec::new();
    for number in 0..5 {
        ids.push(queue.enqueue(body(number)).await.unwrap());
    }
    assert!(ids.is_sorted());
    let status = QueueStatus { ready: 5, in_flight: 0, dead: 0 };
    assert_eq!(queue.status().await.unwrap(), status);
    for (number, id) in ids.into_iter().enumerate() {
        let message = queue.dequeue().await.unwrap();
        assert_eq!(
            (message.id(), message.body(), message.attempt()),
            (id, &body(number as u64), 1)
        );
        message.ack().await.unwrap();
    }
    runtime::sleep(3 * VISIBILITY).await;
    assert!(queue.try_dequeue().await.unwrap().is_none());
    assert_eq!(process.keys().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_nobody_acknowledges_comes_again_and_ends_as_a_dead_letter() {
    let process = Process::default();
    let queue = queue(&process, 3);
    let id = queue.enqueue(body(7)).await.unwrap();
    for attempt in 1..=3 {
        let message = queue.dequeue().await.unwrap();
        let taken = runtime::now();
        assert_eq!((message.id(), message.attempt()), (id, attempt));
        assert!(queue.try_dequeue().await.unwrap().is_none(), "it is invisible");
        match attempt {
            1 => {
                runtime::sleep(VISIBILITY).await;
                let_tasks_run().await;
                assert_eq!(message.extend(VISIBILITY).await, Err(CoordinationError::LeaseLost));
            }
            2 => message.give_back().await.unwrap(),
            _ => drop(message),
        }
        assert!(attempt != 2 || runtime::now() < taken + VISIBILITY);
    }
    let late = queue.dequeue_within(3 * VISIBILITY).await.unwrap_err();
    assert_eq!(late, CoordinationError::DeadlinePassed);
    let status = QueueStatus { ready: 0, in_flight: 0, dead: 1 };
    assert_eq!(queue.status().await.unwrap(), status);
    let dead = queue.dead_letters(10).await.unwrap();
    assert_eq!((dead[0].id, &dead[0].body, dead[0].attempts), (id, &body(7), 3));

    assert!(queue.revive(id).await.unwrap());
    assert!(!queue.revive(id).await.unwrap());
    let message = queue.dequeue().await.unwrap();
    assert_eq!((message.id(), message.body(), message.attempt()), (id, &body(7), 1));
    message.ack().await.unwrap();
    assert!(!queue.discard(id).await.unwrap());
    // The revival mark expires.
    runtime::sleep(Duration::from_secs(30)).await;
    let_tasks_run().await;
    assert_eq!(process.keys().await, 0);
}

/// More dead letters than one page of the store holds are read in several pages.
#[tokio::test(start_paused = true)]
async fn all_dead_letters_are_listed() {
    const LETTERS: u64 = SCAN_RESULTS_DEFAULT as u64 + 1;
    let process = Process::default();
    let queue = queue(&process, 1);
    queue.enqueue(body(7)).await.unwrap();
    queue.dequeue().await.unwrap().give_back().await.unwrap();
    assert!(queue.try_dequeue().await.unwrap().is_none());
    // The same letter under further ids, which are at the end of its keys.
    let keys = process.store.scan(ScanRequest::new(KeyRange::all())).await.unwrap().entries;
    let copies = (100..99 + LETTERS).flat_map(|id| {
        let stamp = Versionstamp::of(Revision::new(id));
        keys.iter().map(move |entry| {
            let start = entry.key.as_bytes().len() - stamp.as_bytes().len();
            let key = [&entry.key.as_bytes()[..start], stamp.as_bytes()].concat();
            (Key::new(key).unwrap(), entry.value.clone())
        })
    });
    process.store.write(WriteCommand::SetMulti { pairs: copies.collect() }).await.unwrap();
    let dead = queue.dead_letters(u32::MAX).await.unwrap();
    assert_eq!(dead.len() as u64, LETTERS);
    assert!(dead.iter().all(|letter| letter.body == body(7)));
    assert!(dead.is_sorted_by_key(|letter| letter.id));
    assert_eq!(queue.dead_letters(1_001).await.unwrap().len(), 1_001);
    assert_eq!(queue.dead_letters(3).await.unwrap(), dead[..3]);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_can_extend_its_time() {
    let process = Process::default();
    let queue = queue(&process, 1);
    queue.enqueue(body(1)).await.unwrap();
    let message = queue.dequeue().await.unwrap();
    for _ in 0..5 {
        runtime::sleep(VISIBILITY * 3 / 4).await;
        message.extend(VISIBILITY).await.unwrap();
        assert!(queue.try_dequeue().await.unwrap().is_none());
    }
    let error = message.extend(Duration::from_millis(1)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    runtime::sleep(2 * VISIBILITY).await;
    assert_eq!(message.extend(VISIBILITY).await.unwrap_err(), CoordinationError::LeaseLost);
    assert!(queue.try_dequeue().await.unwrap().is_none());
    let dead = queue.dead_letters(1).await.unwrap();
    assert!(queue.discard(dead[0].id).await.unwrap());
    assert_eq!(process.keys().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_consumer_is_woken() {
    let process = Process::default();
    let queue = queue(&process, 2);
    let waiting = runtime::spawn({
        let queue = queue.clone();
        async move { queue.dequeue().await.unwrap() }
    });
    let_tasks_run().await;
    queue.enqueue(body(1)).await.unwrap();
    let first = waiting.await.unwrap();
    // The next one waits for the timeout of the first.
    let again = queue.dequeue().await.unwrap();
    assert_eq!((again.id(), again.attempt()), (first.id(), 2));
    again.ack().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn at_random_every_message_is_done_and_no_two_consumers_have_it_at_once() {
    const MESSAGES: u64 = 25;
    let process = Process::default();
    let done = Arc::new(Mutex::new(BTreeMap::new()));
    let at_work = Arc::new(Mutex::new(BTreeSet::new()));
    let enqueuing = (0..MESSAGES).map(|number| {
        let queue = queue(&process.other(), 1_000);
        async move {
            runtime::sleep(Duration::from_millis(random_below(300))).await;
            queue.enqueue(body(number)).await.unwrap();
        }
    });
    let consumers = (0..5).map(|_| {
        let (queue, done, at_work) =
            (queue(&process.other(), 1_000), done.clone(), at_work.clone());
        async move {
            while done.lock().len() < MESSAGES as usize {
                let Ok(message) = queue.dequeue_within(VISIBILITY).await else { continue };
                assert!(at_work.lock().insert(message.id()), "two have {}", message.id());
                runtime::sleep(Duration::from_millis(random_below(50))).await;
                at_work.lock().remove(&message.id());
                match random_below(4) {
                    0 => drop(message),
                    1 => message.give_back().await.unwrap(),
                    _ => {
                        *done.lock().entry(message.body().clone()).or_insert(0) += 1;
                        message.ack().await.unwrap();
                    }
                }
            }
        }
    });
    tokio::join!(join_all(enqueuing), join_all(consumers));
    let done = done.lock().clone();
    assert_eq!(done, (0..MESSAGES).map(|number| (body(number), 1)).collect());
    assert_eq!(process.keys().await, 0);
}
