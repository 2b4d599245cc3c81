//! Dangers of consensus and of resizes as scenarios of their own.
//!
//! Each repeats, against a cluster of three, the few faults that bring one danger about. Aspen must
//! survive it, and without the protection the danger must be found.

use aspen_client::ClientOptions;
use aspen_raft::RaftOptions;
use aspen_storage::{LogOptions, StateOptions};

use super::cluster::Crash;
use super::nemesis::{
    ChangeOfMind, ChangeReplication, CrashOne, Direction, DiskSlow, Event, Fault, Isolate,
    LateCoordinator, Resize, Schedule, Snapshot, Split, SyncFailure, Target, Which,
};
use super::network::Latency;
use super::run::Plan;
use super::setup::{Setup, StateKind};

/// A danger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// A restarted leader that goes on in its old term gives the positions of entries that it sent
    /// but lost to other entries.
    LeaderRestore,
    /// A state machine that applies what a majority has, but its own log not yet, is ahead of the
    /// log after a restart.
    ApplyAheadOfLog,
    /// A replica whose answer covers entries that its own log has not synced takes them back when
    /// it restarts.
    AnswerAheadOfLog,
    /// Followers that forget in a restart what they promised a leader elect another one while the
    /// first still answers by its lease.
    ForgottenLease,
    /// After a failed sync, a restarted node reads from the page cache what is not on the disk, and
    /// builds on it until the power fails.
    FailedSync,
    /// A write is applied, its answer is lost, and its keys move: the new owner does not know the
    /// session, and would apply the retry again.
    RetryAfterMove,
    /// The steps of a resize's coordinator arrive after those of its successor.
    LateCoordinator,
    /// A restart sets the registry back to when it listed groups whose files have been deleted.
    StaleRegistry,
    /// A replica closes on an outdated answer that it has left, after it has become a voter again.
    LateClose,
    /// A leader that is cut off with some clients answers their reads after it has been replaced.
    DeposedLeader,
}

impl Scenario {
    /// All of them.
    pub const ALL: [Self; 10] = [
        Self::LeaderRestore,
        Self::ApplyAheadOfLog,
        Self::AnswerAheadOfLog,
        Self::ForgottenLease,
        Self::FailedSync,
        Self::RetryAfterMove,
        Self::LateCoordinator,
        Self::StaleRegistry,
        Self::LateClose,
        Self::DeposedLeader,
    ];

    /// The planted bug that it finds: the protection is switched off. `None` if it has no switch.
    pub fn bug(self) -> Option<&'static str> {
        Some(match self {
            Self::LeaderRestore => return None,
            Self::ApplyAheadOfLog => "apply-ahead-of-log",
            Self::AnswerAheadOfLog => "answer-ahead-of-log",
            Self::ForgottenLease => "no-silence",
            Self::FailedSync => "trust-what-is-read-back",
            Self::RetryAfterMove => "retry-sent-on",
            Self::LateCoordinator => "old-coordinator-obeyed",
            Self::StaleRegistry => "stale-registry-opens-replica",
            Self::LateClose => "closed-replica-stays-closed",
            Self::DeposedLeader => "leader-reads-alone",
        })
    }

    /// The plan of a seed, with or without the bug.
    pub fn plan(self, seed: u64, planted: bool) -> Plan {
        let plant = self.bug().filter(|_| planted).map(str::to_owned);
        let setup = Setup { plant, ..self.setup(seed) };
        let rounds = (setup.run_ms / self.round_ms()).saturating_sub(1);
        let at_ms = |round| 500 + round * self.round_ms();
        let events = (0..rounds).flat_map(|round| self.round(at_ms(round))).collect();
        Plan { setup, schedule: Schedule { events } }
    }

    /// How often it repeats itself, in milliseconds.
    fn round_ms(self) -> u64 {
        match self {
            Self::LeaderRestore | Self::ApplyAheadOfLog | Self::FailedSync => 3_000,
            Self::AnswerAheadOfLog | Self::StaleRegistry | Self::LateClose => 5_000,
            Self::ForgottenLease | Self::RetryAfterMove | Self::LateCoordinator => 6_000,
            Self::DeposedLeader => 4_000,
        }
    }

    fn setup(self, seed: u64) -> Setup {
        match self {
            Self::ForgottenLease => with_long_leases(Self::calm(seed, "lease_register")),
            Self::RetryAfterMove | Self::LateCoordinator => {
                Setup { client: ClientOptions::default(), ..Self::calm(seed, "counter") }
            }
            // Long entries fill pages of the log, which later ones do not write again.
            Self::FailedSync => Setup { clients: 12, ..Self::calm(seed, "counter") },
            Self::StaleRegistry => with_rare_flushes(Self::calm(seed, "counter")),
            Self::LateClose => Setup {
                buggify_always: Some("replica-closes-late".to_owned()),
                clients: 1,
                run_ms: 40_000,
                think_ms_max: 200,
                ..Self::calm(seed, "counter")
            },
            Self::DeposedLeader => {
                Setup { clients: 6, client: impatient(), ..Self::calm(seed, "register") }
            }
            _ => Self::calm(seed, "register"),
        }
    }

    /// Three nodes and busy clients that nothing troubles but the scenario.
    pub(super) fn calm(seed: u64, workload: &str) -> Setup {
        let latency =
            Latency { least_us: 500, spread_us: 1_000, spikes_per_mille: 0, spike_ms_max: 0 };
        Setup {
            nodes: 3,
            shards: 1,
            clients: 4,
            run_ms: 20_000,
            think_ms_max: 20,
            raft: RaftOptions {
                heartbeat_ms: 100,
                election_ms_min: 300,
                election_ms_max: 900,
                vote_timeout_ms: 100,
                append_timeout_ms: 1_000,
                ..RaftOptions::default()
            },
            state: StateKind::Memory,
            latency,
            disk_us_max: 2_000,
            buggify_per_mille: (0, 0),
            small_limits: None,
            ..Setup::draw(seed, workload)
        }
    }

    fn round(self, at_ms: u64) -> Vec<Event> {
        let leader = Target::Leader(Which::Shard(0));
        let event = |after_ms, lasts_ms, fault| Event { at_ms: at_ms + after_ms, lasts_ms, fault };
        let slow = |ms_min, ms_max| Fault::DiskSlow(DiskSlow { target: leader, ms_min, ms_max });
        let crash = |target, how| Fault::CrashOne(CrashOne { target, how });
        let alone =
            Fault::Isolate(Isolate { target: leader, direction: Direction::Both, clients: false });
        // The leader alone with every other client.
        let split = Fault::Split(Split {
            nodes: 0,
            clients: 0b01_0101,
            to_minority: Some(leader),
            direction: Direction::Both,
        });
        let shards = 2 + (at_ms / self.round_ms()) as u16;
        let resize = event(0, 1_000, Fault::Resize(Resize { shards, then: ChangeOfMind::None }));
        let no_answers =
            Split { nodes: u64::MAX, clients: 0, to_minority: None, direction: Direction::Forth };
        let fail = |target| Fault::SyncFailure(SyncFailure { target, in_files: false, syncs: 0 });
        let follower = |number| Target::Other(Which::Shard(0), number);
        match self {
            Self::FailedSync => {
                [leader, follower(0), follower(1)].map(|it| event(0, 1_600, fail(it))).into()
            }
            Self::RetryAfterMove => vec![resize, event(50, 4_000, Fault::Split(no_answers))],
            Self::LateCoordinator => {
                vec![resize, event(0, 3_500, Fault::LateCoordinator(LateCoordinator))]
            }
            Self::StaleRegistry => restart_with_stale_registry(event),
            Self::DeposedLeader => vec![event(0, 2_500, split)],
            Self::LateClose => shrink_and_grow(event),
            Self::LeaderRestore => {
                vec![event(0, 700, slow(50, 200)), event(650, 1, crash(leader, Crash::PowerFailed))]
            }
            Self::ApplyAheadOfLog => vec![
                event(0, 900, slow(100, 300)),
                event(800, 50, crash(leader, Crash::PowerFailed)),
            ],
            Self::AnswerAheadOfLog => vec![
                event(0, 3_200, slow(1_500, 2_500)),
                event(200, 1_900, alone),
                event(2_600, 50, crash(follower(0), Crash::PowerFailed)),
            ],
            Self::ForgottenLease => vec![
                event(0, 2_500, split),
                event(20, 1, crash(follower(0), Crash::Killed)),
                event(20, 1, crash(follower(1), Crash::Killed)),
            ],
        }
    }
}

/// A lease that outlives an election, and clients that soon look for another leader. One whose
/// write the old leader cannot finish gives it up soon, or it would not read before the lease is
/// over.
fn with_long_leases(setup: Setup) -> Setup {
    let raft = RaftOptions { heartbeat_ms: 60, election_ms_max: 4_000, ..setup.raft };
    Setup { clients: 6, run_ms: 30_000, think_ms_max: 5, raft, client: impatient(), ..setup }
}

fn impatient() -> ClientOptions {
    ClientOptions {
        request_timeout_ms: 300,
        attempt_timeout_ms: 100,
        refresh_ms: 1_000,
        ..ClientOptions::default()
    }
}

/// Only a snapshot flushes a state, and the log syncs every write on its own.
fn with_rare_flushes(setup: Setup) -> Setup {
    let options = StateOptions { flush_interval_ms: 60_000, ..StateOptions::default() };
    let log = LogOptions { batch_max: 1, ..setup.log.clone() };
    Setup { state: StateKind::Sqlite(options), log, run_ms: 10_000, clients: 1, ..setup }
}

/// The meta group is flushed during a resize that is then cancelled. Its leader crashes with a
/// commit index beyond its own log, and so restarts from that flush.
fn restart_with_stale_registry(event: impl Fn(u64, u64, Fault) -> Event) -> Vec<Event> {
    let target = Target::Leader(Which::Meta);
    let resize = |shards, then| Fault::Resize(Resize { shards, then });
    vec![
        event(0, 400, resize(2, ChangeOfMind::Cancel)),
        event(200, 1, Fault::Snapshot(Snapshot { which: Which::Meta })),
        event(1_500, 1_500, Fault::DiskSlow(DiskSlow { target, ms_min: 50, ms_max: 50 })),
        event(1_850, 1, Fault::Snapshot(Snapshot { which: Which::Shard(0) })),
        event(1_850, 1, resize(3, ChangeOfMind::None)),
        event(2_200, 50, Fault::CrashOne(CrashOne { target, how: Crash::PowerFailed })),
    ]
}

/// Replicas leave and return. Slow disks keep them voters for a while after they are no longer
/// placed.
fn shrink_and_grow(event: impl Fn(u64, u64, Fault) -> Event) -> Vec<Event> {
    let target = Target::Leader(Which::Shard(0));
    let replicate = |factor| Fault::ChangeReplication(ChangeReplication { factor });
    vec![
        event(0, 500, replicate(1)),
        event(0, 1_500, Fault::DiskSlow(DiskSlow { target, ms_min: 20, ms_max: 80 })),
        event(3_600, 500, replicate(3)),
    ]
}
