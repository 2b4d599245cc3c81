//! Timings of a node's storage and scheduler, and the ailments that they show.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::GroupId;
use aspen_core::request::health::Ailment;
use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;

use super::disk_space::SpaceReports;

use crate::options::RaftOptions;

/// A sync or a wake-up that takes this long is slow.
pub(crate) const SLOW: Duration = Duration::from_millis(200);

/// A kind of storage operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Io {
    /// All groups share the log, so this concerns each of them.
    LogWrite,
    Apply,
    Read,
}

/// The oldest operation of its kind in a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingIo {
    io: Io,
    group: GroupId,
    pub(crate) began: Instant,
}

/// A series of slow samples.
#[derive(Clone, Copy)]
struct Streak {
    /// When the first one began.
    since: Instant,
    latest: Instant,
    took: Duration,
    first_took: Duration,
}

/// The timings of one node.
pub(crate) struct Vitals {
    /// An operation that takes this long has stalled. A node is slow once all its syncs have been
    /// slow for this long.
    pub(crate) stall_time: Duration,
    pub(crate) is_disk_full: AtomicBool,
    pub(crate) space: SpaceReports,
    timings: Mutex<Timings>,
}

#[derive(Default)]
struct Timings {
    pending: BTreeMap<(Io, GroupId), IoQueue>,
    begun: u64,
    /// The longest recent sample, and until when it counts.
    worst: Option<(Duration, Instant)>,
    slow_syncs: Option<Streak>,
    late_wake_ups: Option<Streak>,
    /// Only a gap ends such a series: a throttled state lets an entry pass at once after a wait.
    slow_applies: BTreeMap<GroupId, Streak>,
}

/// The unfinished operations of one kind in one group.
#[derive(Default)]
struct IoQueue {
    /// By a number that rises, so the oldest comes first.
    began: BTreeMap<u64, Instant>,
    /// When a slow one last completed. A long queue that moves is overload and not a stall.
    moved: Option<Instant>,
}

/// Ends an operation when it is dropped.
pub(crate) struct IoTimer {
    vitals: Arc<Vitals>,
    queue: (Io, GroupId),
    number: u64,
    is_complete: bool,
}

impl Vitals {
    pub(crate) fn new(options: &RaftOptions) -> Arc<Self> {
        let (is_disk_full, space, timings) = Default::default();
        Arc::new(Self { stall_time: options.stall_time(), is_disk_full, space, timings })
    }

    pub(crate) fn begin(self: &Arc<Self>, io: Io, group: GroupId) -> IoTimer {
        // The log has one queue for all groups.
        let group = if io == Io::LogWrite { GroupId::META } else { group };
        let mut timings = self.timings.lock();
        timings.begun += 1;
        let number = timings.begun;
        timings.pending.entry((io, group)).or_default().began.insert(number, runtime::now());
        IoTimer { vitals: self.clone(), queue: (io, group), number, is_complete: false }
    }

    /// Times an operation, including its wait for a thread.
    pub(crate) async fn time<T>(
        self: &Arc<Self>,
        io: Io,
        group: GroupId,
        operation: impl Future<Output = T>,
    ) -> T {
        let timer = self.begin(io, group);
        let result = operation.await;
        timer.complete();
        result
    }

    /// Records that a task which was due at this time runs now, and returns how late it is.
    pub(crate) fn woke(&self, due: Instant) -> Duration {
        let (mut timings, now) = (self.timings.lock(), runtime::now());
        let late = now.saturating_duration_since(due);
        timings.add(late, now, self.stall_time);
        timings.late_wake_ups = Streak::extend(timings.late_wake_ups, late, now);
        late
    }

    /// Returns the oldest operation that a group waits for, if it began at least `age` ago.
    pub(crate) fn blocking(&self, group: GroupId, age: Duration) -> Option<PendingIo> {
        self.oldest(age, |pending| pending.io == Io::LogWrite || pending.group == group)
    }

    /// Returns whether a write to the log has been running for `age`.
    pub(crate) fn is_writing_for(&self, age: Duration) -> bool {
        self.oldest(age, |pending| pending.io == Io::LogWrite).is_some()
    }

    fn oldest(&self, age: Duration, counts: impl Fn(&PendingIo) -> bool) -> Option<PendingIo> {
        let timings = self.timings.lock();
        let oldest = timings.pending.iter().filter_map(|(&(io, group), queue)| {
            let began = queue.began.values().next().copied().max(queue.moved)?;
            Some(PendingIo { io, group, began })
        });
        let oldest = oldest.filter(counts).min_by_key(|pending| pending.began);
        oldest.filter(|pending| runtime::elapsed(pending.began) >= age)
    }

    /// Returns the longest that anything has taken lately, or is still taking.
    pub(crate) fn delay(&self) -> Duration {
        let pending =
            self.oldest(Duration::ZERO, |_| true).map(|pending| runtime::elapsed(pending.began));
        let recent = self.timings.lock().worst.filter(|(_, until)| runtime::now() < *until);
        pending.max(recent.map(|(took, _)| took)).unwrap_or_default()
    }

    /// Returns whether the last sync was slow.
    pub(crate) fn had_slow_sync(&self) -> bool {
        self.timings.lock().slow_syncs.is_some()
    }

    /// Returns how slow the node is, if it has been so for a while.
    pub(crate) fn slowness(&self) -> Option<Duration> {
        self.disk_slowness().max(self.starvation())
    }

    /// Returns how much longer a peer takes to answer if it is as slow as this node. A message
    /// counts after up to two syncs, and the next one a sync later.
    pub(crate) fn answer_delay(&self) -> Duration {
        3 * self.slowness().unwrap_or_default()
    }

    /// Returns how long a group's applies take, if slow ones have followed each other for `age` and
    /// have got slower. A write may wait for all of them, although none has stalled. A backlog that
    /// is applied at an even pace does not count.
    pub(crate) fn apply_slowness(&self, group: GroupId, age: Duration) -> Option<Duration> {
        let (timings, now) = (self.timings.lock(), runtime::now());
        let running = timings.pending.get(&(Io::Apply, group));
        let began = running.and_then(|queue| queue.began.values().next().copied()).unwrap_or(now);
        let streak = timings.slow_applies.get(&group).filter(|streak| streak.reaches(began))?;
        let took = streak.took.max(now - began);
        (now >= streak.since + age && took >= streak.first_took + SLOW / 2).then_some(took)
    }

    fn disk_slowness(&self) -> Option<Duration> {
        let streak = self.timings.lock().slow_syncs?;
        // A write may wait for two syncs, so waiting for the next sample would take too long.
        let latest = if self.is_writing_for(SLOW) { runtime::now() } else { streak.latest };
        // A single sync is no series, however long it took.
        (latest >= streak.since + self.stall_time.max(streak.took + SLOW)).then_some(streak.took)
    }

    fn starvation(&self) -> Option<Duration> {
        let streak = self.timings.lock().late_wake_ups?;
        // Half the time, because each step of a handover waits for another pause.
        (streak.latest >= streak.since + self.stall_time / 2).then_some(streak.took)
    }

    /// Returns how late the last timer was, if it was slow.
    pub(crate) fn lateness(&self) -> Duration {
        let streak = self.timings.lock().late_wake_ups;
        streak.map_or(Duration::ZERO, |streak| streak.took.min(self.stall_time))
    }

    /// Returns whether the node is slow, or any of its operations has stalled.
    pub(crate) fn is_ailing(&self) -> bool {
        self.slowness().is_some() || self.oldest(self.stall_time, |_| true).is_some()
    }

    /// Describes what is wrong: at most one ailment for each cause.
    pub(crate) fn ailments(&self) -> Vec<Ailment> {
        let stalled = [Io::LogWrite, Io::Apply, Io::Read]
            .map(|io| self.oldest(self.stall_time, |pending| pending.io == io));
        let mut ailments: Vec<_> = stalled.iter().flatten().map(PendingIo::ailment).collect();
        let slow = [
            (self.disk_slowness(), Ailment::SLOW_DISK, "the disk is slow: a sync takes"),
            (self.starvation(), Ailment::STARVED, "the process is starved: timers are late by"),
        ];
        ailments.extend(slow.into_iter().filter_map(|(took, cause, text)| {
            let detail = format!("{text} {} ms", took?.as_millis());
            Some(Ailment::new(cause, false, detail))
        }));
        if self.is_disk_full.load(Relaxed) {
            ailments.push(Ailment::new(Ailment::DISK_FULL, true, "the disk is full".to_owned()));
        }
        ailments
    }
}

impl IoTimer {
    /// Ends an operation that was not cancelled.
    pub(crate) fn complete(mut self) {
        self.is_complete = true;
    }
}

impl Drop for IoTimer {
    fn drop(&mut self) {
        let (mut timings, now) = (self.vitals.timings.lock(), runtime::now());
        let Some(queue) = timings.pending.get_mut(&self.queue) else { return };
        let took = now.saturating_duration_since(queue.began.remove(&self.number).unwrap_or(now));
        if queue.began.is_empty() {
            timings.pending.remove(&self.queue);
        } else if self.is_complete && took >= SLOW {
            queue.moved = Some(now);
        }
        timings.add(took, now, self.vitals.stall_time);
        match self.queue {
            (Io::LogWrite, _) => timings.slow_syncs = Streak::extend(timings.slow_syncs, took, now),
            (Io::Apply, group) if took >= SLOW => {
                let open = timings.slow_applies.remove(&group).filter(|it| it.reaches(now - took));
                timings.slow_applies.extend(Streak::extend(open, took, now).map(|it| (group, it)));
            }
            _ => {}
        }
    }
}

impl Timings {
    fn add(&mut self, took: Duration, now: Instant, counts_for: Duration) {
        if self.worst.is_none_or(|(worst, until)| took >= worst || now >= until) {
            self.worst = Some((took, now + counts_for));
        }
    }
}

impl Streak {
    fn extend(streak: Option<Self>, took: Duration, now: Instant) -> Option<Self> {
        let since = streak.map_or(now - took, |streak| streak.since);
        let first_took = streak.map_or(took, |streak| streak.first_took);
        (took >= SLOW).then_some(Self { since, latest: now, took, first_took })
    }

    /// Returns whether an operation that began then follows the series without a gap.
    fn reaches(&self, began: Instant) -> bool {
        began < self.latest + SLOW
    }
}

impl PendingIo {
    pub(crate) fn ailment(&self) -> Ailment {
        let (group, ms) = (self.group, runtime::elapsed(self.began).as_millis());
        let (cause, what) = match self.io {
            Io::LogWrite => (Ailment::LOG_STALLED, "a write to the log".to_owned()),
            Io::Apply => (Ailment::APPLY_STALLED, format!("applying entries of {group}")),
            Io::Read => (Ailment::READ_STALLED, format!("a read of {group}")),
        };
        Ailment::new(cause, true, format!("storage has stalled: {what} has been running {ms} ms"))
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    fn causes(vitals: &Vitals) -> Vec<String> {
        vitals.ailments().into_iter().map(|ailment| ailment.cause).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_write_blocks_every_group_and_a_stalled_apply_only_its_own() {
        let vitals = Vitals::new(&RaftOptions::default());
        for (io, blocks_others) in [(Io::Apply, false), (Io::LogWrite, true)] {
            let timer = vitals.begin(io, GroupId::META);
            assert!(!vitals.is_ailing());
            runtime::sleep(vitals.stall_time).await;
            assert!(vitals.blocking(GroupId::META, vitals.stall_time).is_some());
            assert_eq!(vitals.blocking(GroupId::ETCD, vitals.stall_time).is_some(), blocks_others);
            drop(timer);
            assert!(!vitals.is_ailing() && vitals.delay() >= vitals.stall_time);
        }
        runtime::sleep(vitals.stall_time).await;
        assert_eq!(vitals.delay(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_has_not_stalled_while_others_leave_the_queue() {
        let vitals = Vitals::new(&RaftOptions::default());
        let _last = vitals.begin(Io::Read, GroupId::META);
        vitals.time(Io::Read, GroupId::META, runtime::sleep(vitals.stall_time)).await;
        assert!(causes(&vitals).is_empty());
        runtime::sleep(vitals.stall_time).await;
        // This one is served from memory.
        vitals.time(Io::Read, GroupId::META, async {}).await;
        assert_eq!(causes(&vitals), [Ailment::READ_STALLED]);
    }

    #[tokio::test(start_paused = true)]
    async fn applies_that_get_slower_add_up_until_there_is_a_gap() {
        let (vitals, group) = (Vitals::new(&RaftOptions::default()), GroupId::ETCD);
        let (age, step) = (vitals.stall_time, vitals.stall_time / 2);
        for (gap, expected) in [(Duration::ZERO, true), (SLOW, false)] {
            for took in [step, Duration::ZERO, step] {
                vitals.time(Io::Apply, group, runtime::sleep(took)).await;
            }
            runtime::sleep(gap).await;
            let running = vitals.begin(Io::Apply, group);
            runtime::sleep(step).await;
            assert_eq!(vitals.apply_slowness(group, age), None);
            runtime::sleep(2 * SLOW).await;
            assert_eq!(vitals.apply_slowness(group, age).is_some(), expected);
            assert_eq!(vitals.apply_slowness(GroupId::META, age), None);
            running.complete();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn applies_that_get_slower_by_little_are_noticed_within_the_stall_time() {
        let (vitals, group) = (Vitals::new(&RaftOptions::default()), GroupId::ETCD);
        for took_ms in [465, 660] {
            vitals.time(Io::Apply, group, runtime::sleep(Duration::from_millis(took_ms))).await;
        }
        assert!(vitals.apply_slowness(group, Duration::from_secs(1)).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_is_starved_only_while_every_timer_is_late() {
        let vitals = Vitals::new(&RaftOptions::default());
        let pause = vitals.stall_time / 4;
        for (late, is_starved) in
            [(pause, false), (pause, true), (SLOW / 2, false), (2 * pause, true)]
        {
            let due = runtime::now();
            runtime::sleep(late).await;
            vitals.woke(due);
            assert_eq!(causes(&vitals) == [Ailment::STARVED], is_starved, "{late:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_is_slow_only_while_every_sync_is() {
        let vitals = Vitals::new(&RaftOptions::default());
        let sync = async |took| {
            let _timer = vitals.begin(Io::LogWrite, GroupId::META);
            runtime::sleep(took).await;
        };
        sync(vitals.stall_time * 2).await;
        assert!(causes(&vitals).is_empty(), "one slow sync is no streak");
        let running = vitals.begin(Io::LogWrite, GroupId::META);
        runtime::sleep(SLOW).await;
        assert_eq!(causes(&vitals), [Ailment::SLOW_DISK], "a running sync counts");
        drop(running);
        assert_eq!(causes(&vitals), [Ailment::SLOW_DISK]);
        sync(SLOW / 2).await;
        assert!(causes(&vitals).is_empty());
    }
}
