//! Tests that kill a process at every step: everything it reported as durable must survive.

use super::child::{ChildPlan, Exit, Progress, Termination, Workspace, parse_progress};
use super::history::History;
use super::verify::verify;
use crate::state::StateMachine;
use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::tests::support::open;

fn killed(point: FaultPoint, nth: u64) -> Termination {
    Termination::Killed { point: format!("{point:?}"), nth, after_us: 0 }
}

fn killed_during(point: FaultPoint, nth: u64, after_us: u64) -> Termination {
    Termination::Killed { point: format!("{point:?}"), nth, after_us }
}

async fn check(workspace: &Workspace, plan: &ChildPlan) {
    let history = History::new(plan.seed, plan.entries);
    let verified = verify(&workspace.state(), &history, workspace.progress()).await;
    verified.unwrap_or_else(|wrong| panic!("{plan:?}: {wrong}"));
}

/// Runs a process that is killed according to its plan, and verifies what is left.
async fn kill(plan: &ChildPlan) {
    let workspace = Workspace::new();
    assert_eq!(workspace.run(plan), Exit::Killed, "{plan:?}");
    check(&workspace, plan).await;
}

async fn kill_at(points: &[FaultPoint], times: &[u64], plan: impl Fn(Termination) -> ChildPlan) {
    for point in points {
        for nth in times {
            kill(&plan(killed(*point, *nth))).await;
        }
    }
}

fn write(end: Termination) -> ChildPlan {
    ChildPlan::write(1, end)
}

fn snapshots(end: Termination) -> ChildPlan {
    ChildPlan { calls_per_snapshot: 9, ..ChildPlan::write(2, end) }
}

/// A workspace with a snapshot, and the plan to install it half way through the history.
async fn source(seed: u64) -> (Workspace, ChildPlan) {
    let workspace = Workspace::new();
    let plan = ChildPlan::write(seed, Termination::Normal);
    let history = History::new(seed, plan.entries);
    let covers = history.end() - 30;
    let machine = open(&workspace.state());
    machine.apply(history.between(0, covers).to_vec()).await.unwrap();
    let file = machine.snapshots().build_snapshot().await.unwrap();
    machine.close().await.unwrap();
    (workspace, ChildPlan { install: Some((file.path, covers)), ..plan })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_that_is_not_killed_comes_to_its_end() {
    let workspace = Workspace::new();
    let plan = snapshots(Termination::Normal);
    assert_eq!(workspace.run(&plan), Exit::Finished);
    let end = plan.entries as u64;
    assert_eq!(workspace.progress(), Progress { durable: end, submitted: end });
    check(&workspace, &plan).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_flushes() {
    use FaultPoint::{FlushCommitted, FlushShown, FlushWritten};
    kill_at(&[FlushWritten, FlushCommitted, FlushShown], &[1, 2, 6], write).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_compacts() {
    use FaultPoint::{CompactCommitted, CompactWritten};
    let long = |end| ChildPlan { entries: 240, ..write(end) };
    kill_at(&[CompactWritten, CompactCommitted], &[1, 2, 4], long).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_merges() {
    use FaultPoint::{MergeCommitted, MergeWritten};
    kill_at(&[MergeWritten, MergeCommitted], &[1, 2, 3], write).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_during_a_checkpoint() {
    use FaultPoint::{CheckpointBegun, CheckpointDone};
    kill_at(&[CheckpointBegun, CheckpointDone], &[1], write).await;
    for after_us in [30, 90, 200, 450, 900, 2_000] {
        kill(&write(killed_during(CheckpointBegun, 1, after_us))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_builds_a_snapshot() {
    use FaultPoint::{SnapshotNamed, SnapshotRow, SnapshotShown, SnapshotSynced, SnapshotWritten};
    kill_at(&[SnapshotRow], &[1, 40, 200], snapshots).await;
    kill_at(&[SnapshotWritten, SnapshotSynced], &[1, 3], snapshots).await;
    kill_at(&[SnapshotNamed, SnapshotShown], &[1, 3], snapshots).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_loads_a_snapshot() {
    use FaultPoint::{InstallLoaded, InstallRow, InstallSynced};
    let (_kept, plan) = source(3).await;
    let plan = |end| ChildPlan { end, ..plan.clone() };
    kill_at(&[InstallRow], &[1, 50], plan).await;
    kill_at(&[InstallLoaded, InstallSynced], &[1], plan).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_goes_over_to_a_snapshot() {
    use FaultPoint::{InstallKept, InstallNamed, InstallSwitched, ReplacedRemoved};
    let (_kept, plan) = source(4).await;
    let plan = |end| ChildPlan { end, ..plan.clone() };
    kill_at(&[InstallNamed, InstallSwitched, InstallKept], &[1], plan).await;
    // The first three are reached when the first database is created.
    kill_at(&[ReplacedRemoved], &[4, 5, 6], plan).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_rewrites_an_older_format() {
    use FaultPoint::{FlushCommitted, InstallNamed, InstallRow, InstallSynced, ReplacedRemoved};
    let plan = |end| ChildPlan { calls_before_rewrite: 12, ..write(end) };
    kill_at(&[InstallRow, InstallSynced, InstallNamed], &[1], plan).await;
    kill_at(&[ReplacedRemoved], &[4, 5, 6], plan).await;
    kill_at(&[FlushCommitted], &[5], plan).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_creates_its_database() {
    use FaultPoint::{CreateNamed, CreateSynced, ReplacedRemoved};
    kill_at(&[ReplacedRemoved], &[1, 3], write).await;
    kill_at(&[CreateSynced, CreateNamed], &[1], write).await;
}

/// The second process is killed while it removes what the first one left.
#[tokio::test(flavor = "multi_thread")]
async fn killed_while_it_tidies_up_after_a_kill() {
    use FaultPoint::{InstallNamed, InstallSynced, LeftoverRemoved};
    let (_kept, plan) = source(5).await;
    for point in [InstallSynced, InstallNamed] {
        let workspace = Workspace::new();
        for end in [killed(point, 1), killed(LeftoverRemoved, 1)] {
            let plan = ChildPlan { end, ..plan.clone() };
            assert_eq!(workspace.run(&plan), Exit::Killed, "{plan:?}");
        }
        check(&workspace, &plan).await;
    }
}

/// The kernel ends the process in the middle of a write, at any byte of any file.
#[tokio::test(flavor = "multi_thread")]
async fn killed_in_the_middle_of_a_write() {
    let mut killed = 0;
    for bytes in (0..12).map(|step| 20_001 + 17_113 * step) {
        let workspace = Workspace::new();
        let plan = snapshots(Termination::FileBytes(bytes));
        killed += u32::from(workspace.run(&plan) == Exit::Killed);
        check(&workspace, &plan).await;
    }
    assert!(killed > 6, "only {killed} were killed: no file grows that long");
}

/// Kills at any microsecond, one after the other in one directory.
async fn kill_again_and_again(seed: u64, plan: &ChildPlan, kills: u64, span_us: u64) -> u64 {
    let workspace = Workspace::new();
    let mut killed = 0;
    for number in 0..kills {
        let after_us = (seed * 7_919 + number * 104_729) % span_us;
        let plan = ChildPlan { end: Termination::KilledAfter { after_us }, ..plan.clone() };
        killed += u64::from(workspace.run(&plan) == Exit::Killed);
    }
    check(&workspace, plan).await;
    killed
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_again_and_again() {
    let (_kept, install) = source(6).await;
    let mut killed = 0;
    for seed in 0..3 {
        killed += kill_again_and_again(seed, &snapshots(Termination::Normal), 4, 120_000).await;
        killed += kill_again_and_again(seed, &install, 4, 120_000).await;
    }
    assert!(killed > 6, "only {killed} of 24 were killed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a soak test"]
async fn soak_killed_at_any_microsecond() {
    let (_kept, install) = source(7).await;
    let mut killed = 0;
    for seed in 0..24 {
        let span_us = [40_000, 120_000, 300_000][seed as usize % 3];
        killed += kill_again_and_again(seed, &snapshots(Termination::Normal), 3, span_us).await;
        killed += kill_again_and_again(seed, &install, 3, span_us).await;
    }
    assert!(killed > 40, "only {killed} of 144 were killed");
}

/// The verification must notice a state that has lost something, or it proves nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_broken_promise_is_noticed() {
    let workspace = Workspace::new();
    let plan = write(killed(FaultPoint::FlushWritten, 4));
    assert_eq!(workspace.run(&plan), Exit::Killed);
    let history = History::new(plan.seed, plan.entries);
    let Progress { durable, submitted } = workspace.progress();
    assert!(durable > 0);
    let more = Progress { durable: durable + 1, submitted };
    let wrong = verify(&workspace.state(), &history, more).await.unwrap_err();
    assert!(wrong.contains("it stands at"), "{wrong}");
    let other = History::new(plan.seed + 1, plan.entries);
    assert!(verify(&workspace.state(), &other, Progress { durable, submitted }).await.is_err());
}

#[test]
fn a_line_cut_short_says_nothing() {
    let reported = parse_progress("submitted 3\nsubmitted 6\ndurable 6\nsubmitted 9");
    assert_eq!(reported, Progress { durable: 6, submitted: 6 });
}
