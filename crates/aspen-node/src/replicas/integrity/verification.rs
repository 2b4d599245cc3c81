//! Comparisons of the groups that this node leads, on request and on a schedule.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::RequestError;
use aspen_core::request::integrity::{Pace, Verdict, Verification, VerifyGroup};
use aspen_core::runtime::{self, watch};
use aspen_core::{Caller, GroupId, ReadError};
use aspen_raft::Group;
use parking_lot::Mutex;

use super::IntegrityState;
use crate::base::core::Core;
use crate::base::millis;
use crate::base::registry::GroupEra;

/// How long a request waits for the result before it responds that there is none yet.
const RESULT_WAIT: Duration = Duration::from_millis(500);

/// How often to look for a group that is due, at most.
const SCHEDULE_TICK: Duration = Duration::from_secs(60);

/// The first look is early, for processes that live for seconds.
const FIRST_TICK: Duration = Duration::from_secs(1);

/// How often to look for a replica that is disputed or was copied.
const DOUBT_TICK: Duration = Duration::from_secs(10);

/// The pause after a comparison that did not confirm a copy, because each reads the whole group.
const COPY_RETRY_AFTER: Duration = Duration::from_secs(600);

/// The pause after a comparison that did not settle a dispute. The shard serves nothing meanwhile.
const DISPUTE_RETRY_AFTER: Duration = Duration::from_secs(60);

type PendingResult = watch::Receiver<Option<Result<Verification, RequestError>>>;

/// The latest comparison of each group. It outlives its request, which is repeated for the result.
#[derive(Default)]
pub(super) struct Runs(Mutex<BTreeMap<GroupId, (VerifyGroup, PendingResult)>>);

pub(crate) async fn verify_group(
    core: &Core,
    integrity: &IntegrityState,
    _: Caller,
    request: VerifyGroup,
) -> Result<Option<Verification>, RequestError> {
    poll(core, integrity, request).await
}

async fn poll(
    core: &Core,
    integrity: &IntegrityState,
    request: VerifyGroup,
) -> Result<Option<Verification>, RequestError> {
    let Some(mut result) = find_or_start(core, integrity, request)? else {
        runtime::sleep(RESULT_WAIT).await;
        return in_progress(core, request.group);
    };
    // A timeout leaves the result at `None`.
    let _ = runtime::timeout(RESULT_WAIT, async { result.wait_for(Option::is_some).await.is_ok() })
        .await;
    let Some(ended) = result.borrow().clone() else { return in_progress(core, request.group) };
    // A request that is sent again after an error starts a new comparison.
    let forget = |_: &_| integrity.runs.0.lock().retain(|_, (known, _)| *known != request);
    ended.map(Some).inspect_err(forget)
}

/// Tells the caller to ask again, unless the group has no quorum. Every comparison fails then, and
/// a caller whose retries started one after another would never time out.
fn in_progress(core: &Core, id: GroupId) -> Result<Option<Verification>, RequestError> {
    match core.host.group(id).is_none_or(|group| group.hears_majority()) {
        true => Ok(None),
        false => Err(ReadError::Unavailable(format!("{id} has no quorum")).into()),
    }
}

/// Returns `None` if the request has to wait for another comparison. A result stays available
/// after the comparison has quarantined this node's own replica.
fn find_or_start(
    core: &Core,
    integrity: &IntegrityState,
    request: VerifyGroup,
) -> Result<Option<PendingResult>, ReadError> {
    let (id, mut runs) = (request.group, integrity.runs.0.lock());
    if let Some((known, result)) = runs.get(&id) {
        if *known == request {
            return Ok(Some(result.clone()));
        }
        let replaces = (known.pace, request.pace) == (Pace::Background, Pace::Full);
        if result.borrow().is_none() && !replaces {
            return Ok(None);
        }
    }
    let elsewhere =
        || core.locate_group(id).map_or(ReadError::NoSuchGroup(id), ReadError::NotLeader);
    let result = start(integrity, core.host.group(id).ok_or_else(elsewhere)?, request.pace);
    runs.retain(|id, _| core.registry().era_of(*id) != GroupEra::Forgotten);
    runs.insert(id, (request, result.clone()));
    Ok(Some(result))
}

fn start(integrity: &IntegrityState, group: Arc<Group>, pace: Pace) -> PendingResult {
    let (sender, result) = watch::channel(None);
    let counts = integrity.verifications.clone();
    runtime::spawn(async move {
        let result = group.verify(pace).await;
        if let Ok(verification) = &result {
            *counts.lock().entry(verification.verdict()).or_default() += 1;
            log(group.id(), verification);
        }
        sender.send_replace(Some(result.map_err(RequestError::from)));
    });
    result
}

fn log(group: GroupId, verification: &Verification) {
    for check in verification.replicas.iter().filter(|check| check.verdict != Verdict::Agrees) {
        let (node, verdict, detail) = (check.node, check.verdict.name(), &check.detail);
        if check.verdict == Verdict::NotCompared {
            tracing::warn!(%group, %node, verdict, detail, "a replica was not compared");
        } else {
            tracing::warn!(%group, %node, verdict, detail, "a replica failed its verification");
        }
    }
    if verification.verdict() == Verdict::Agrees {
        tracing::info!(%group, "all replicas agree");
    }
}

/// Compares the groups that this node leads when they are due, one at a time, until it is dropped.
pub(crate) async fn verify_on_schedule(core: Arc<Core>, integrity: Arc<IntegrityState>) {
    let Some(every) = integrity.verify_every else { return };
    for tick in std::iter::once(FIRST_TICK).chain(std::iter::repeat(SCHEDULE_TICK)) {
        runtime::sleep(tick.min(every / 2)).await;
        for group in core.host.groups() {
            let (id, registry) = (group.id(), core.registry());
            let is_due = group.has_unfinished_verification()
                || period(id, group.verified_ms(), every)
                    != period(id, runtime::unix_time_ms(), every);
            let is_in_use =
                group.state().integrity().has_digest() && registry.era_of(id) == GroupEra::Present;
            let leads = group.leader() == Some(core.node);
            if is_due && is_in_use && leads {
                let request =
                    VerifyGroup { group: id, id: runtime::random_u64(), pace: Pace::Background };
                while let Ok(None) = poll(&core, &integrity, request).await {}
            }
        }
    }
}

/// Asks for a comparison of each replica here that is disputed or was copied from another, until
/// it is dropped.
pub(crate) async fn verify_doubtful(
    core: Arc<Core>,
    integrity: Arc<IntegrityState>,
    client: Client,
) {
    let mut asked = BTreeMap::new();
    while integrity.verify_every.is_some() {
        runtime::sleep(DOUBT_TICK).await;
        asked.retain(|_, (_, until)| *until > runtime::now());
        for replica in core.host.groups() {
            let (group, registry) = (replica.id(), core.registry());
            let doubt = (replica.is_disputed(), replica.state().integrity().unconfirmed_copy());
            let (pace, retry_after) = match doubt {
                (true, _) => (Pace::Full, DISPUTE_RETRY_AFTER),
                (false, Some(_)) => (Pace::Background, COPY_RETRY_AFTER),
                (false, None) => continue,
            };
            if asked.get(&group).is_some_and(|(known, _)| *known == doubt)
                || registry.era_of(group) != GroupEra::Present
            {
                continue;
            }
            if request_comparison(&client, group, pace).await.is_some() {
                asked.insert(group, (doubt, runtime::now() + retry_after));
            }
        }
    }
}

/// Has a group's leader compare the replicas; `None` if it could not.
pub(crate) async fn request_comparison(
    client: &Client,
    group: GroupId,
    pace: Pace,
) -> Option<Verification> {
    let request = VerifyGroup { group, id: runtime::random_u64(), pace };
    loop {
        if let Some(verification) = client.request(&request).await.ok()? {
            return Some(verification);
        }
    }
}

/// Numbers the periods of a group by the wall clock, so that restarts and elections do not postpone
/// a comparison. Each group's periods start at another time.
fn period(group: GroupId, time_ms: u64, every: Duration) -> u64 {
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    let every_ms = millis(every).max(1);
    let offset_ms = u64::from(group.get()).wrapping_mul(GOLDEN_RATIO) % every_ms;
    time_ms.saturating_add(offset_ms) / every_ms
}
