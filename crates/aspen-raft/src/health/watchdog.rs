//! The tasks that make a node give up the groups that others would lead better.
//!
//! They send nothing while the node is well and all members answer. Otherwise, a round asks each
//! node once, however many groups they share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_core::runtime::Instant;
use aspen_core::{NodeId, runtime};
use futures_util::future::{join, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::standing::{can_take_over, resign, silent_members};
use super::successor::{BROKEN_LINK, Comparison};
use super::survey::{self, Condition, Conditions, Survey};
use super::vitals::SLOW;
use crate::host::RaftHost;
use crate::peers::shared_timer::SharedTimer;
use crate::reads::leadership::is_quorum;
use crate::replica::Replica;

/// The timer that follows one which was at least this late.
const WAKE_UP_PROBE: Duration = Duration::from_millis(50);

/// The pause between pings of a member that only the followers reach.
const PING_PAUSE: Duration = Duration::from_millis(50);

/// A group that this node leads.
struct LedGroup {
    replica: Arc<Replica>,
    term: u64,
    configs: Vec<BTreeSet<u64>>,
    members: BTreeSet<NodeId>,
    silent: BTreeSet<NodeId>,
}

/// Runs until the host is dropped.
pub(crate) async fn run(host: Weak<RaftHost>, timer: SharedTimer, interval: Duration) {
    loop {
        runtime::sleep_until(timer.next_tick(interval)).await;
        let Some(groups) = host.upgrade().map(|host| host.groups()) else { return };
        let replicas: Vec<_> = groups.into_iter().map(|group| group.replica.clone()).collect();
        if runtime::planted("sick-leader-stays") {
            continue;
        }
        replicas.first().inspect(|replica| sample_slow_disk(replica));
        super::disk_space::report_if_full(&replicas);
        let stalled = replicas.iter().filter(|replica| replica.check_storage().is_err());
        stalled.for_each(|replica| replica.standing.stalled.notify_waiters());
        let led =
            replicas.into_iter().filter(|replica| replica.raft.is_leader() && !is_muted(replica));
        let (suspects, others): (Vec<_>, _) = led.partition(needs_a_look);
        round(suspects.into_iter().map(LedGroup::of).collect(), others).await;
    }
}

/// Mutes the leaders that no majority answers, until the host is dropped. This cannot be a step of
/// [`run`]: a round may wait for seconds, and the followers' election would start that much later.
pub(crate) async fn watch_majorities(host: Weak<RaftHost>, timer: SharedTimer, interval: Duration) {
    loop {
        runtime::sleep_until(timer.next_tick(interval)).await;
        let Some(groups) = host.upgrade().map(|host| host.groups()) else { return };
        let replicas: Vec<_> = groups.into_iter().map(|group| group.replica.clone()).collect();
        let unheard = || {
            let led = replicas.iter().filter(|replica| replica.raft.is_leader());
            led.filter(|replica| is_muted(replica) || !silent_members(replica).is_empty())
                .map(|replica| LedGroup::of(replica.clone()))
                .filter(|group| is_muted(&group.replica) || !group.has_majority(&group.silent))
        };
        let suspects: Vec<_> = unheard().collect();
        if !suspects.is_empty() && !runtime::planted("sick-leader-stays") {
            let lost = find_lost(&suspects).await;
            // The pings also count for groups whose members have fallen silent meanwhile.
            unheard().for_each(|group| group.check_majority(&(&group.silent & &lost)));
        }
    }
}

/// Measures how late timers fire, until the host is dropped.
pub(crate) async fn time_wake_ups(host: Weak<RaftHost>, timer: SharedTimer, interval: Duration) {
    let mut due = timer.next_tick(interval);
    loop {
        runtime::sleep_until(due).await;
        let Some(host) = host.upgrade() else { return };
        let late = host.vitals.woke(due);
        if late >= SLOW && !runtime::planted("sick-leader-stays") {
            let replicas = host.groups().into_iter().map(|group| group.replica.clone());
            let led = replicas.filter(|replica| replica.is_leader()).map(LedGroup::of);
            runtime::spawn(hand_over_if_starved(led.collect()));
        }
        // A tick may fall near the end of a pause. A timer that starts now shows most of the next.
        due = if late >= WAKE_UP_PROBE {
            runtime::now() + WAKE_UP_PROBE
        } else {
            timer.next_tick(interval)
        };
    }
}

/// A short round for a node that runs in bursts, where every wait costs another pause. It asks
/// once, and acts as soon as enough followers have answered.
async fn hand_over_if_starved(groups: Vec<LedGroup>) {
    let (lost, mut conditions) = (BTreeSet::new(), Conditions::new());
    let voters_of = |group| LedGroup::voters(group, &lost).into_iter().map(move |id| (id, group));
    let voters: BTreeMap<NodeId, &LedGroup> = groups.iter().flat_map(voters_of).collect();
    let survey = &Survey { nodes: voters.keys().copied().collect(), syncs: true };
    let mut answers = FuturesUnordered::new();
    for (node, group) in voters {
        answers.push(async move { survey::ask(&group.replica, &[node].into(), survey).await });
    }
    while let Some(answer) = answers.next().await {
        conditions.extend(answer);
        for group in &groups {
            group.hand_over(&group.comparison(&lost, &conditions).faster(), "this node is starved");
        }
    }
}

/// Keeps timing a disk that seems slow, since an idle node would never notice its recovery.
fn sample_slow_disk(replica: &Replica) {
    if replica.vitals.had_slow_sync() && !replica.vitals.is_writing_for(Duration::ZERO) {
        let log = replica.log.clone();
        runtime::spawn(async move { log.sync().await });
    }
}

fn needs_a_look(replica: &Arc<Replica>) -> bool {
    let silent = silent_members(replica);
    replica.standing.excused.lock().retain(|member| silent.contains(member));
    !silent.is_empty() || seems_sick(replica)
}

fn is_muted(replica: &Replica) -> bool {
    replica.standing.is_muted_in(replica.with_metrics(|metrics| metrics.current_term))
}

/// Errs on the early side, because a round may take a while.
fn seems_sick(replica: &Replica) -> bool {
    let vitals = &replica.vitals;
    vitals.blocking(replica.group, vitals.stall_time / 2).is_some()
        || vitals.apply_slowness(replica.group, vitals.stall_time / 2).is_some()
        || vitals.slowness().is_some()
        || vitals.is_disk_full.load(Relaxed)
}

async fn round(mut groups: Vec<LedGroup>, others: Vec<Arc<Replica>>) {
    let mut lost = find_lost(&groups).await;
    groups.retain(|group| group.has_majority(&lost) && group.replica.is_leader());
    groups.extend(others.into_iter().filter_map(|replica| also_affected(replica, &lost)));
    let is_in_trouble =
        |group: &&LedGroup| !group.members.is_disjoint(&lost) || seems_sick(&group.replica);
    let troubled: Vec<&LedGroup> = groups.iter().filter(is_in_trouble).collect();
    let survey = Survey {
        nodes: troubled.iter().flat_map(|group| &group.members).copied().collect(),
        syncs: troubled.iter().any(|group| seems_sick(&group.replica)),
    };
    let voters = troubled.iter().map(|group| (*group, group.voters(&lost)));
    // A member that has just come back, or that runs in bursts, would make every follower look
    // better connected. So the leader pings again, for as long as the followers do.
    let missing = troubled.iter().map(|group| (*group, &group.members & &lost));
    let ping = Survey::default();
    let surveying = async { (ask_each(voters, &survey, Duration::ZERO).await, runtime::now()) };
    let ((conditions, surveyed), returned) = join(surveying, ask_each(missing, &ping, SLOW)).await;
    lost.retain(|node| !returned.contains_key(node));
    let (cut_off, others): (Vec<_>, Vec<_>) =
        groups.iter().partition(|group| group.has_broken_link(&lost, &conditions));
    others.iter().for_each(|group| group.decide(&lost, &conditions));
    confirm_lost(&cut_off, &mut lost, &conditions, surveyed).await;
    cut_off.iter().for_each(|group| group.decide(&lost, &conditions));
}

/// Returns the group if it has a member that other groups have lost. It may notice that only a
/// heartbeat later, and would then wait for this round to end before its own begins.
fn also_affected(replica: Arc<Replica>, lost: &BTreeSet<NodeId>) -> Option<LedGroup> {
    if lost.is_empty() || !replica.is_leader() {
        return None;
    }
    let mut group = LedGroup::of(replica);
    // Its other members have not been pinged, so this round cannot excuse them.
    group.silent.retain(|member| lost.contains(member));
    (!group.members.is_disjoint(lost) && group.has_majority(lost)).then_some(group)
}

/// Gives the members that a follower has reached the time to answer this leader too. A node that
/// returns reconnects to its peers one by one, and pings fail at once until then.
async fn confirm_lost(
    groups: &[&LedGroup],
    lost: &mut BTreeSet<NodeId>,
    conditions: &Conditions,
    surveyed: Instant,
) {
    let Some(LedGroup { replica, .. }) = groups.first() else { return };
    let end = surveyed + 2 * replica.options.vote_timeout();
    loop {
        // A member that is connected is merely overloaded, and would be so for any leader.
        lost.retain(|node| !replica.transport.is_connected(*node));
        for group in groups {
            let heard = &group.silent - &silent_members(&group.replica);
            lost.retain(|node| !heard.contains(node));
        }
        let left = end.saturating_duration_since(runtime::now());
        if left < PING_PAUSE || !groups.iter().any(|group| group.has_broken_link(lost, conditions))
        {
            return;
        }
        runtime::sleep(PING_PAUSE).await;
        let answered = survey::ask_within(replica, lost, &Survey::default(), left).await;
        lost.retain(|node| !answered.contains_key(node));
    }
}

/// Returns the silent members that do not answer a ping either. The others may just be busy.
async fn find_lost(groups: &[LedGroup]) -> BTreeSet<NodeId> {
    let silent = groups.iter().map(|group| (group, group.silent.clone()));
    let answered = ask_each(silent, &Survey::default(), Duration::ZERO).await;
    let silent = groups.iter().flat_map(|group| &group.silent);
    silent.filter(|node| !answered.contains_key(node)).copied().collect()
}

/// Asks each node once, in the name of the first group that lists it.
async fn ask_each<'a>(
    groups: impl Iterator<Item = (&'a LedGroup, BTreeSet<NodeId>)>,
    survey: &Survey,
    extra_time: Duration,
) -> Conditions {
    let (mut asked, mut calls) = (BTreeSet::new(), Vec::new());
    for (group, mut nodes) in groups {
        nodes.retain(|node| asked.insert(*node));
        if !nodes.is_empty() {
            let timeout = survey.timeout(&group.replica) + extra_time;
            calls.push(
                async move { survey::ask_within(&group.replica, &nodes, survey, timeout).await },
            );
        }
    }
    join_all(calls).await.into_iter().flatten().collect()
}

/// Returns whether a follower would lead a group no worse than this leader.
pub(crate) async fn would_lead_as_well(replica: &Arc<Replica>, node: NodeId) -> bool {
    let last_log = replica.metrics().last_log;
    let groups = [LedGroup::of(replica.clone())];
    let lost = find_lost(&groups).await;
    let survey = Survey { nodes: groups[0].members.clone(), syncs: true };
    let conditions = survey::ask(replica, &BTreeSet::from([node]), &survey).await;
    // On a slow link, even a few entries outlast a transfer of the lead, and an election follows.
    let moved = replica.standing.replication.last();
    let matched = replica.metrics().replication.get(&node).and_then(|progress| progress.matched);
    if matched < last_log
        && moved.is_some_and(|at| runtime::elapsed(at) < replica.options.append_timeout())
    {
        return false;
    }
    match conditions.get(&node) {
        Some(Some(other)) => groups[0].comparison(&lost, &conditions).is_as_good(other),
        Some(None) => true,
        None => false,
    }
}

impl LedGroup {
    fn of(replica: Arc<Replica>) -> Self {
        let (term, configs, members) = replica.with_metrics(|metrics| {
            let membership = metrics.membership_config.membership();
            let members = membership.nodes().map(|(id, _)| NodeId::new(*id)).collect();
            (metrics.current_term, membership.get_joint_config().clone(), members)
        });
        Self { silent: silent_members(&replica), replica, term, configs, members }
    }

    /// The other voters that are not lost.
    fn voters(&self, lost: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let voters = self.configs.iter().flatten().copied().map(NodeId::new);
        voters.filter(|voter| *voter != self.replica.node && !lost.contains(voter)).collect()
    }

    fn has_majority(&self, lost: &BTreeSet<NodeId>) -> bool {
        let reached = self.members.difference(lost).map(|member| member.get()).collect();
        is_quorum(&self.configs, &reached)
    }

    /// Mutes the leader unless a majority answers it.
    fn check_majority(&self, lost: &BTreeSet<NodeId>) {
        let has_majority = self.has_majority(lost);
        self.replica.standing.muted_term.store(if has_majority { 0 } else { self.term }, SeqCst);
        if !has_majority {
            self.replica.standing.excused.lock().clear();
        }
    }

    fn comparison(&self, lost: &BTreeSet<NodeId>, conditions: &Conditions) -> Comparison {
        let Replica { vitals, group, .. } = &*self.replica;
        let stall = vitals.blocking(*group, vitals.stall_time).map(|io| runtime::elapsed(io.began));
        let own = Condition::of(&self.replica, &self.members - lost);
        let condition_of = |voter| Some((voter, conditions.get(&voter)?.clone()?));
        let followers: BTreeMap<_, _> =
            self.voters(lost).into_iter().filter_map(condition_of).collect();
        let (configs, members) = (self.configs.clone(), self.members.clone());
        let slowness = vitals.slowness().max(vitals.apply_slowness(*group, vitals.stall_time));
        Comparison { configs, members, own, sickness: stall.max(slowness), followers }
    }

    fn has_broken_link(&self, lost: &BTreeSet<NodeId>, conditions: &Conditions) -> bool {
        matches!(self.comparison(lost, conditions).successors(), Some((_, BROKEN_LINK)))
    }

    fn decide(&self, lost: &BTreeSet<NodeId>, conditions: &Conditions) {
        match self.comparison(lost, conditions).successors() {
            Some((successors, reason)) => self.hand_over(&successors, reason),
            None => self.replica.standing.excused.lock().clone_from(&self.silent),
        }
    }

    /// Picks a successor with the longest log. Ties spread the groups over the nodes.
    fn hand_over(&self, successors: &[NodeId], reason: &str) {
        let (group, metrics) = (self.replica.group, self.replica.metrics());
        let matched =
            |node: &NodeId| metrics.replication.get(node).and_then(|progress| progress.matched);
        let skipped = runtime::random_u64() as usize % successors.len().max(1);
        let shuffled = successors.iter().cycle().skip(skipped).take(successors.len());
        // The voters may have changed during the survey.
        let eligible = shuffled.copied().filter(|node| can_take_over(&self.replica, *node));
        if let Some(to) = eligible.max_by_key(matched)
            && metrics.term.get() == self.term
            && self.replica.is_leader()
        {
            tracing::warn!(%group, %to, reason, "handing over the leadership");
            resign(&self.replica, self.term, to);
        }
    }
}
