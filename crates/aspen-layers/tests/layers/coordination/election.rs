//! Elections: one leader at a time, and what observers see.

use std::time::Duration;

use aspen_core::{Value, runtime};
use aspen_layers::coordination::{CoordinationError, Leader};
use futures_util::{StreamExt, TryStreamExt};

use super::process::{Process, TTL, let_tasks_run};

fn value(text: &str) -> Value {
    Value::try_from(text).unwrap()
}

#[tokio::test(start_paused = true)]
async fn candidates_lead_one_after_the_other_and_are_observed_in_order() {
    let process = Process::default();
    let election = process.coordinator().election("db").unwrap();
    assert_eq!(election.leader().await.unwrap(), None);
    let observed = runtime::spawn(election.observe().take(7).try_collect::<Vec<Leader>>());
    let_tasks_run().await;

    let mut expected = Vec::new();
    for round in 0..2 {
        let first = election.campaign(value("a")).await.unwrap();
        let waiting = runtime::spawn({
            let election = election.clone();
            async move { election.campaign(value("b")).await.unwrap() }
        });
        let_tasks_run().await;
        expected.push((first.token(), value("a")));
        if round == 0 {
            for text in ["a1", "a2", "a3"] {
                first.proclaim(value(text)).await.unwrap();
                expected.push((first.token(), value(text)));
            }
        }
        assert!(!waiting.is_finished());
        first.resign().await.unwrap();
        let second = waiting.await.unwrap();
        assert!(second.token() > expected.last().unwrap().0);
        let leader = election.leader().await.unwrap().unwrap();
        assert_eq!((leader.token, leader.value), (second.token(), value("b")));
        expected.push((second.token(), value("b")));
        second.resign().await.unwrap();
    }
    let observed = observed.await.unwrap().unwrap();
    let observed: Vec<_> =
        observed.into_iter().map(|leader| (leader.token, leader.value)).collect();
    assert_eq!(observed, expected);
}

#[tokio::test(start_paused = true)]
async fn an_observer_survives_the_compaction_of_what_it_missed() {
    let process = Process::default();
    let election = process.coordinator().election("db").unwrap();
    let mut leaders = election.observe();
    let leader = election.campaign(value("0")).await.unwrap();
    assert_eq!(leaders.next().await.unwrap().unwrap().value, value("0"));
    for number in 1..5 {
        leader.proclaim(value(&number.to_string())).await.unwrap();
    }
    process.compact();
    assert_eq!(leaders.next().await.unwrap().unwrap().value, value("4"));
    leader.proclaim(value("5")).await.unwrap();
    assert_eq!(leaders.next().await.unwrap().unwrap().value, value("5"));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_dies_is_replaced_and_may_not_proclaim() {
    let dying = Process::default();
    let old = dying.coordinator().election("db").unwrap().campaign(value("old")).await.unwrap();
    dying.disconnect();
    let election = dying.other().coordinator().election("db").unwrap();
    let new = election.campaign_within(value("new"), 2 * TTL).await.unwrap();
    assert!(!old.is_held() && new.is_held() && new.token() > old.token());
    // Only the lease of the new leader is left.
    let lease = aspen_core::Leases::list(&dying.store).await.unwrap();
    assert_eq!(lease.len(), 1);
    let late = election.campaign_within(value("late"), Duration::from_millis(50)).await;
    assert_eq!(late.unwrap_err(), CoordinationError::DeadlinePassed);
    aspen_core::Leases::revoke(&dying.store, lease[0]).await.unwrap();
    assert_eq!(new.proclaim(value("x")).await.unwrap_err(), CoordinationError::LeaseLost);
    let_tasks_run().await;
    assert_eq!(election.leader().await.unwrap(), None);
}
