//! Schedules from seeds.

use super::clock::{LEASE_SKEW_PPM_MAX, SKEW_PPM_MAX};
use super::{
    AddNode, Balance, BitRot, ChangeOfMind, ChangeReplication, ClockChange, CrashAll, CrashOne,
    Direction, DiskFull, DiskSlow, DrainNode, Event, Fault, Isolate, KindTrouble, LoseDisk,
    MoveReplica, PageDamage, Pause, PowerCut, RemoveNode, Resize, Rolling, Schedule, SetVoters,
    Snapshot, Split, StateRot, Swizzle, SyncFailure, Target, Transfer, Weather, Which,
};
use crate::sim::cluster::Crash;
use crate::sim::network::Kind;
use crate::sim::setup::Setup;
use crate::workload::SeededRandom;

/// How one kind of fault is drawn.
type Draw = fn(&SeededRandom, &Setup) -> Fault;

pub(super) const KINDS: [Draw; 21] = [
    crash_one,
    crash_all,
    rolling,
    power_cut,
    sync_failure,
    pause,
    disk_full,
    disk_slow,
    lose_disk,
    bit_rot,
    clock_change,
    isolate,
    split,
    swizzle,
    weather,
    kind_trouble,
    add_node,
    remove_node,
    set_voters,
    transfer,
    snapshot,
];

/// The kinds that need nodes without a replica of some shard.
pub(super) const PLACING: [Draw; 3] = [move_replica, drain_node, balance];

impl Schedule {
    /// The schedule of a seed. Each run knows only some kinds of faults, so that rare mixes come
    /// up and no kind drowns the others.
    pub fn draw(setup: &Setup) -> Self {
        let random = SeededRandom::new(setup.seed ^ 0xfa17);
        let mut kinds: Vec<Draw> = KINDS.into_iter().filter(|_| random.one_in(3)).collect();
        if setup.nodes > u64::from(setup.replication) {
            let placing = SeededRandom::new(setup.seed ^ 0x91ac);
            kinds.extend(PLACING.into_iter().filter(|_| placing.one_in(2)));
        }
        if kinds.is_empty() {
            kinds.push(crash_one);
        }
        let gap_ms = [500, 1_500, 4_000][random.below(3) as usize];
        let lasts_ms = [300, 2_000, 6_000][random.below(3) as usize];
        let mut events = Vec::new();
        let mut at_ms = random.below(gap_ms);
        while at_ms < setup.run_ms {
            let draw = kinds[random.below(kinds.len() as u64) as usize];
            let lasts_ms = 1 + random.below(2 * lasts_ms);
            events.push(Event { at_ms, lasts_ms, fault: draw(&random, setup) });
            at_ms += 1 + random.below(2 * gap_ms);
        }
        events.extend(resizes(setup));
        events.extend(replication_changes(setup));
        events.extend(member_changes(setup));
        events.extend(state_damage(setup));
        events.retain(|event| setup.trial.is_none() || event.fault.keeps_voters());
        events.sort_by_key(|event| event.at_ms);
        Self { events }
    }
}

/// In one run in three the number of shards changes, several times. Draws of their own leave the
/// other faults as they are.
fn resizes(setup: &Setup) -> Vec<Event> {
    let random = SeededRandom::new(setup.seed ^ 0x5e51);
    if !setup.may_resize() || !(random.one_in(3) || setup.is_lifecycle()) {
        return Vec::new();
    }
    let (mut events, mut at_ms) = (Vec::new(), random.below(setup.run_ms / 2));
    while at_ms < setup.run_ms {
        let then = match random.below(5) {
            0 => ChangeOfMind::Pause,
            1 => ChangeOfMind::Cancel,
            _ => ChangeOfMind::None,
        };
        let fault = Fault::Resize(Resize { shards: 1 + random.below(6) as u16, then });
        events.push(Event { at_ms, lasts_ms: 1 + random.below(6_000), fault });
        at_ms += 1 + random.below(10_000);
    }
    events
}

/// In one run in four the replication factor changes, several times.
fn replication_changes(setup: &Setup) -> Vec<Event> {
    let random = SeededRandom::new(setup.seed ^ 0x4e91);
    if !random.one_in(if setup.is_lifecycle() { 2 } else { 4 }) {
        return Vec::new();
    }
    let factors: Vec<u8> =
        [1, 3, 5].into_iter().filter(|it| u64::from(*it) <= setup.nodes).collect();
    let (mut events, mut at_ms) = (Vec::new(), random.below(setup.run_ms / 2));
    while at_ms < setup.run_ms {
        let factor = factors[random.below(factors.len() as u64) as usize];
        let fault = Fault::ChangeReplication(ChangeReplication { factor });
        events.push(Event { at_ms, lasts_ms: 1 + random.below(3_000), fault });
        at_ms += 1 + random.below(10_000);
    }
    events
}

/// In the workload `lifecycle`, nodes come and go throughout the run.
fn member_changes(setup: &Setup) -> Vec<Event> {
    const CHANGES: [Draw; 4] = [add_node, remove_node, drain_node, lose_disk];
    let random = SeededRandom::new(setup.seed ^ 0x11fe);
    let (mut events, mut at_ms) = (Vec::new(), random.below(5_000));
    while setup.is_lifecycle() && at_ms < setup.run_ms {
        let fault = CHANGES[random.below(CHANGES.len() as u64) as usize](&random, setup);
        events.push(Event { at_ms, lasts_ms: 1 + random.below(6_000), fault });
        at_ms += 1 + random.below(8_000);
    }
    events
}

/// In every other run with files, pages of states are damaged, several times. That needs a sound
/// replica at all times, which a lower replication factor or a recovery from one node would remove.
fn state_damage(setup: &Setup) -> Vec<Event> {
    let random = SeededRandom::new(setup.seed ^ 0xbad5);
    let keeps_replicas = !setup.is_lifecycle() && replication_changes(setup).is_empty();
    if !setup.has_files() || !keeps_replicas || !random.one_in(2) {
        return Vec::new();
    }
    let (mut events, mut at_ms) = (Vec::new(), random.below(3_000));
    while at_ms < setup.run_ms {
        let damages = [PageDamage::FlippedBit, PageDamage::Zeroed, PageDamage::Misplaced];
        let fault = Fault::StateRot(StateRot {
            which: which(&random),
            target: target(&random),
            damage: damages[random.below(3) as usize],
            pages: 1 << random.below(6),
            crash: random.one_in(2).then(|| how(&random)),
        });
        events.push(Event { at_ms, lasts_ms: 1 + random.below(5_000), fault });
        at_ms += 1 + random.below(8_000);
    }
    events
}

fn which(random: &SeededRandom) -> Which {
    match random.below(64) {
        0..16 => Which::Meta,
        number => Which::Shard(number as u16),
    }
}

fn target(random: &SeededRandom) -> Target {
    match random.below(5) {
        0 | 1 => Target::Leader(which(random)),
        2 => Target::Other(which(random), random.below(8)),
        _ => Target::Nth(random.below(8)),
    }
}

fn how(random: &SeededRandom) -> Crash {
    if random.one_in(2) { Crash::Killed } else { Crash::PowerFailed }
}

fn direction(random: &SeededRandom) -> Direction {
    [Direction::Both, Direction::Both, Direction::Forth, Direction::Back][random.below(4) as usize]
}

fn crash_one(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::CrashOne(CrashOne { target: target(random), how: how(random) })
}

fn crash_all(random: &SeededRandom, _: &Setup) -> Fault {
    let gap_ms = [0, 100, 1_000][random.below(3) as usize];
    Fault::CrashAll(CrashAll { how: how(random), gap_ms })
}

fn rolling(random: &SeededRandom, _: &Setup) -> Fault {
    let (down_ms, up_ms) = (random.below(1_000), random.below(1_000));
    Fault::Rolling(Rolling { how: how(random), down_ms, up_ms })
}

fn power_cut(random: &SeededRandom, _: &Setup) -> Fault {
    let (in_files, operations) = (random.one_in(2), random.below(200));
    Fault::PowerCut(PowerCut { target: target(random), in_files, operations })
}

fn sync_failure(random: &SeededRandom, _: &Setup) -> Fault {
    let (in_files, syncs) = (random.one_in(2), random.below(30));
    Fault::SyncFailure(SyncFailure { target: target(random), in_files, syncs })
}

fn pause(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::Pause(Pause { target: target(random) })
}

fn disk_full(random: &SeededRandom, _: &Setup) -> Fault {
    let free_bytes = [0, 4_096, 1 << 20][random.below(3) as usize];
    Fault::DiskFull(DiskFull { target: target(random), free_bytes })
}

fn disk_slow(random: &SeededRandom, _: &Setup) -> Fault {
    let ms_min = [1, 20, 500][random.below(3) as usize];
    let ms_max = ms_min * (1 + random.below(4));
    Fault::DiskSlow(DiskSlow { target: target(random), ms_min, ms_max })
}

fn lose_disk(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::LoseDisk(LoseDisk { target: target(random) })
}

fn bit_rot(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::BitRot(BitRot { target: target(random), bits: 1 << random.below(8) })
}

fn clock_change(random: &SeededRandom, setup: &Setup) -> Fault {
    let wall_ms_max = [0, 5_000, 3_600_000][random.below(3) as usize];
    let ppm_max = if setup.trusts_leases() { LEASE_SKEW_PPM_MAX } else { SKEW_PPM_MAX };
    let around_zero = |max: u64| random.below(2 * max + 1) as i64 - max as i64;
    Fault::ClockChange(ClockChange {
        target: target(random),
        wall_ms: around_zero(wall_ms_max),
        rate_ppm: around_zero(ppm_max) as i32,
    })
}

fn isolate(random: &SeededRandom, _: &Setup) -> Fault {
    let (direction, clients) = (direction(random), random.one_in(4));
    Fault::Isolate(Isolate { target: target(random), direction, clients })
}

fn split(random: &SeededRandom, _: &Setup) -> Fault {
    let leader = Target::Leader(which(random));
    Fault::Split(Split {
        nodes: random.next_u64(),
        clients: random.next_u64(),
        to_minority: random.one_in(2).then_some(leader),
        direction: direction(random),
    })
}

fn swizzle(random: &SeededRandom, _: &Setup) -> Fault {
    let (nodes, turn, gap_ms) = (random.next_u64(), random.below(8), random.below(500));
    Fault::Swizzle(Swizzle { nodes, turn, gap_ms })
}

fn weather(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::Weather(Weather {
        target: random.one_in(2).then(|| target(random)),
        lost_percent: [0, 5, 30][random.below(3) as usize],
        repeated_percent: [0, 5, 30][random.below(3) as usize],
        slower_ms_max: [0, 50, 500][random.below(3) as usize],
    })
}

/// The kinds of messages between replicas.
const PEER_KINDS: u64 = 8;

fn kind_trouble(random: &SeededRandom, _: &Setup) -> Fault {
    let kind = match random.below(PEER_KINDS + 2) {
        0 => Kind::Client,
        1 => Kind::Join,
        other => Kind::Peer((other - 1) as u8),
    };
    Fault::KindTrouble(KindTrouble {
        kind,
        answers: random.one_in(2),
        lost_percent: [0, 20, 100][random.below(3) as usize],
        slower_ms_max: [0, 100, 2_000][random.below(3) as usize],
    })
}

fn add_node(_: &SeededRandom, _: &Setup) -> Fault {
    Fault::AddNode(AddNode {})
}

fn remove_node(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::RemoveNode(RemoveNode { target: target(random) })
}

fn set_voters(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::SetVoters(SetVoters { nodes: random.next_u64() })
}

fn transfer(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::Transfer(Transfer { which: which(random), to: target(random) })
}

fn snapshot(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::Snapshot(Snapshot { which: which(random) })
}

fn move_replica(random: &SeededRandom, _: &Setup) -> Fault {
    let (shard, from, to) = (random.below(64) as u16, random.below(8), random.below(8));
    Fault::MoveReplica(MoveReplica { shard, from, to })
}

fn drain_node(random: &SeededRandom, _: &Setup) -> Fault {
    Fault::DrainNode(DrainNode { target: target(random) })
}

fn balance(_: &SeededRandom, _: &Setup) -> Fault {
    Fault::Balance(Balance {})
}
