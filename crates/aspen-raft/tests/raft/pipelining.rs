//! Pipelined appends at a follower: order, shared syncs, and a full disk.

use std::sync::atomic::Ordering;

use aspen_core::LogIndex;
use futures_util::future::join_all;

use crate::replica::*;
use crate::wire::*;

async fn pipelined(replica: &Replica, index: u64) -> AppendReply {
    let entries = blanks(1, index..index + 1);
    let message: Append = ((1, LEADER, true), Some(at(1, index - 1)), None, entries);
    let answer: Answer = replica.ask(LEADER, PIPELINED_APPEND, &message).await.unwrap();
    answer.0
}

async fn wait_accepted(replica: &Replica, index: u64) {
    replica.wait(|metrics| metrics.last_log == Some(LogIndex::new(index))).await;
}

#[tokio::test(start_paused = true)]
async fn appends_that_overtake_others_wait_for_them_but_not_forever() {
    let replica = Replica::with_log(1).await;
    let replies = join_all([3, 2, 1].map(|index| pipelined(&replica, index))).await;
    assert_eq!(replies, [AppendReply::Success; 3]);
    assert_eq!(pipelined(&replica, 5).await, AppendReply::Conflict);
    assert_eq!(replica.log().await, ids(1, 0..4));
}

#[tokio::test(start_paused = true)]
async fn appends_that_arrive_during_a_sync_share_the_next_and_are_answered_after_it() {
    let replica = Replica::with_log(1).await;
    let stalled = replica.log_double.disk.lock().await;
    let mut first = Box::pin(pipelined(&replica, 1));
    let mut others = Box::pin(join_all((2..6).map(|index| pipelined(&replica, index))));
    tokio::select! {
        _ = &mut first => panic!("answered before the sync"),
        () = wait_accepted(&replica, 1) => {}
    }
    tokio::select! {
        _ = &mut others => panic!("answered before the sync"),
        () = wait_accepted(&replica, 5) => {}
    }
    // The lock is fair: the first append gets the disk, and the second stalls.
    drop(stalled);
    let stalled = replica.log_double.disk.lock().await;
    assert_eq!(first.await, AppendReply::Success);
    assert_eq!(replica.log().await, ids(1, 0..2));
    drop(stalled);
    assert_eq!(others.await, [AppendReply::Success; 4]);
    assert_eq!(*replica.log_double.appended.lock().unwrap(), [1, 1, 4]);
}

#[tokio::test(start_paused = true)]
async fn queued_appends_survive_a_full_disk_in_order() {
    let replica = Replica::with_log(1).await;
    let stalled = replica.log_double.disk.lock().await;
    replica.log_double.full.store(true, Ordering::Relaxed);
    let appends = join_all((1..4).map(|index| pipelined(&replica, index)));
    let disk = async {
        wait_accepted(&replica, 3).await;
        drop(stalled);
        // The stalled append fails before this gets the lock.
        let _failed = replica.log_double.disk.lock().await;
        replica.log_double.full.store(false, Ordering::Relaxed);
    };
    assert_eq!(tokio::join!(appends, disk).0, [AppendReply::Success; 3]);
    assert_eq!(replica.log().await, ids(1, 0..4));
}

#[tokio::test(start_paused = true)]
async fn a_new_leaders_entries_replace_queued_ones() {
    let replica = Replica::with_log(1).await;
    let stalled = replica.log_double.disk.lock().await;
    let old = join_all((1..4).map(|index| pipelined(&replica, index)));
    let new = async {
        wait_accepted(&replica, 3).await;
        let release = async {
            aspen_core::runtime::sleep(std::time::Duration::from_millis(100)).await;
            drop(stalled);
        };
        tokio::join!(replica.append(2, Some(at(1, 1)), blanks(2, 2..3)), release).0
    };
    assert_eq!(tokio::join!(old, new).1, AppendReply::Success);
    assert_eq!(replica.log().await, [(1, 0), (1, 1), (2, 2)]);
}
