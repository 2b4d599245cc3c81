//! The time on the wall clocks of a majority of a group's voters.
//!
//! One wrong clock can move a bound only outwards. A deadline that is counted from an upper bound
//! and compared with a lower bound is therefore never early.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::runtime::{self, BootInstant};
use aspen_core::{Lane, NodeId, PeerRejection, PeerRequest, TransportError};
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::peers::message::{self, MessageKind};
use crate::reads::leadership::is_quorum;
use crate::replica::Replica;

/// If a majority's clocks differ by more than this, the other voters get as long to settle it.
const TOLERANCE: Duration = Duration::from_millis(100);

/// Bounds on the Unix time at an instant, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupTime {
    pub(super) at: BootInstant,
    /// A majority's clocks show at least this.
    pub(super) earliest_ms: u64,
    /// A majority's clocks show at most this.
    pub(super) latest_ms: u64,
    /// False if voters before 0.2.0 complete the majority. Both bounds are then this node's clock.
    pub(super) is_agreed: bool,
}

/// What a voter's clock showed at some instant between `sent` and `received`.
#[derive(Clone, Copy, Debug)]
struct Reading {
    unix_ms: u64,
    sent: BootInstant,
    received: BootInstant,
}

/// The voters that have answered. `None` stands for one that does not tell the time.
type Readings = BTreeMap<u64, Option<Reading>>;

impl GroupTime {
    /// Asks the voters. Returns `None` if no majority answers.
    pub(super) async fn ask(replica: &Replica) -> Option<Self> {
        let configs =
            replica.with_metrics(|it| it.membership_config.membership().get_joint_config().clone());
        let voters: BTreeSet<u64> = configs.iter().flatten().copied().collect();
        let mut answers: FuturesUnordered<_> = voters.iter().map(|id| read(replica, *id)).collect();
        let mut readings = Readings::new();
        while !is_quorum(&configs, &readings.keys().copied().collect()) {
            readings.extend(answers.next().await?);
        }
        let is_precise =
            |it: Self| Duration::from_millis(it.latest_ms.abs_diff(it.earliest_ms)) <= TOLERANCE;
        if !Self::agreed(&configs, &readings, BootInstant::now()).is_some_and(is_precise) {
            let rest = async {
                while let Some(answer) = answers.next().await {
                    readings.extend(answer);
                }
            };
            let _ = runtime::timeout(TOLERANCE, rest).await;
        }
        let (own_ms, at) = (runtime::unix_time_ms(), BootInstant::now());
        let own = Self { at, earliest_ms: own_ms, latest_ms: own_ms, is_agreed: false };
        Some(Self::agreed(&configs, &readings, at).unwrap_or(own))
    }

    fn agreed(configs: &[BTreeSet<u64>], readings: &Readings, at: BootInstant) -> Option<Self> {
        let told = readings.iter().filter_map(|(voter, reading)| reading.map(|_| *voter)).collect();
        is_quorum(configs, &told).then_some(())?;
        let sorted = |read_at: fn(&Reading) -> BootInstant| {
            let since = |it: &Reading| at.saturating_duration_since(read_at(it)).as_millis() as u64;
            let shown = readings.values().flatten().map(|it| it.unix_ms.saturating_add(since(it)));
            let mut shown: Vec<u64> = shown.collect();
            shown.sort_unstable();
            shown
        };
        let voters = configs.iter().flatten().collect::<BTreeSet<_>>().len();
        let last_of_majority = (voters / 2).min(told.len().checked_sub(1)?);
        let earliest_ms = sorted(|it| it.received).into_iter().nth_back(last_of_majority)?;
        let latest_ms = sorted(|it| it.sent).into_iter().nth(last_of_majority)?;
        Some(Self { at, earliest_ms, latest_ms, is_agreed: true })
    }
}

/// Returns `None` if the voter does not answer.
async fn read(replica: &Replica, voter: u64) -> Option<(u64, Option<Reading>)> {
    let sent = BootInstant::now();
    let unix_ms = if voter == replica.node.get() {
        runtime::unix_time_ms()
    } else {
        let (kind, payload) = (MessageKind::Time as u8, message::encode(&()).ok()?);
        let request = PeerRequest { group: replica.group, kind, payload };
        let (node, timeout) = (NodeId::new(voter), replica.options.read_timeout());
        match replica.transport.call(node, Lane::Consensus, request, timeout).await {
            Err(TransportError::Rejected { rejection: PeerRejection::Malformed(_), .. }) => {
                return Some((voter, None));
            }
            answer => message::decode(&answer.ok()?).ok()?,
        }
    };
    Some((voter, Some(Reading { unix_ms, sent, received: BootInstant::now() })))
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_only_widens_the_bounds() {
        let (configs, at) = ([BTreeSet::from([1, 2, 3])], BootInstant::now());
        let bounds = |clocks: &[Option<u64>]| {
            let reading = |unix_ms| Reading { unix_ms, sent: at, received: at };
            let readings = (1..).zip(clocks.iter().map(|clock| clock.map(reading))).collect();
            GroupTime::agreed(&configs, &readings, at).map(|it| (it.earliest_ms, it.latest_ms))
        };
        assert_eq!(bounds(&[Some(900), Some(50), Some(50)]), Some((50, 50)));
        assert_eq!(bounds(&[Some(1), Some(50), Some(50)]), Some((50, 50)));
        assert_eq!(bounds(&[Some(900), Some(50)]), Some((50, 900)));
        assert_eq!(bounds(&[Some(1), None, Some(50)]), Some((1, 50)));
        assert_eq!(bounds(&[Some(900), None, None]), None);
    }
}
