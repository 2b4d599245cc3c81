//! One round of a poll: collects each watch's next events, within an answer's limits.

use std::collections::BTreeMap;

use aspen_core::{
    KeyRange, KeyValue, Revision, WatchError, WatchEvent, WatchId, WatchPollError, WatchPosition,
    runtime,
};
use aspen_raft::Group;
use aspen_storage::{Change, Changes, ChangesRequest, StateError};

use super::index::WatchIndex;
use super::previous;
use super::reply::{REPLY_VISITS, ReplyBuilder};
use super::session::SessionState;

/// How many watches the sets of a reply name before it is sent. Overlapping ranges can give every
/// change a set of its own.
const REPLY_WATCH_IDS: usize = 100_000;

/// How many unsynced watches at one position share a read. The reply has a position for each.
const COHORT_WATCHES_MAX: usize = 256;

/// How many reads of history a round makes, so that its poll is answered before it times out.
const ROUND_READS_MAX: usize = 64;

/// Advances all watches and collects their events.
pub(super) async fn run(
    group: &Group,
    state: &mut SessionState,
    reply: &mut ReplyBuilder,
) -> Result<(), WatchPollError> {
    match collect(group, state, &state.synced, &state.front, group.state().revision(), reply)
        .await?
    {
        Ok(position) => state.front = position,
        Err(error) => end_synced(state, &error, reply),
    }
    let mut by_position = BTreeMap::<WatchPosition, Vec<WatchId>>::new();
    for (id, position) in &state.unsynced {
        by_position.entry(position.clone()).or_default().push(*id);
    }
    let mut reads = 0;
    // Newest first, so that new watches do not wait for those with a long history.
    for (position, ids) in by_position.iter().rev() {
        for cohort in ids.chunks(COHORT_WATCHES_MAX) {
            if reply.room_bytes() == 0 || reads == ROUND_READS_MAX {
                return Ok(());
            }
            reads += usize::from(position.complete() < state.front.complete());
            advance_unsynced(group, state, cohort, position, reply).await?;
        }
    }
    Ok(())
}

/// Collects the next events of some watches with one read. Returns their new position, or the
/// error that ends them.
async fn collect(
    group: &Group,
    state: &SessionState,
    index: &WatchIndex,
    after: &WatchPosition,
    until: Revision,
    reply: &mut ReplyBuilder,
) -> Result<Result<WatchPosition, WatchError>, WatchPollError> {
    let Some(hull) = index.hull() else {
        return Ok(Ok(WatchPosition::through(until).max(after.clone())));
    };
    let mut changes = match changes(group, hull, after, until, reply).await? {
        Ok(changes) => changes,
        Err(error) => return Ok(Err(error)),
    };
    let interested = match_changes(state, index, &mut changes);
    let wanted: Vec<bool> = interested.iter().map(|it| !it.with_previous.is_empty()).collect();
    let previous = previous::look_up(group, &mut changes, &wanted, reply.room_bytes()).await?;
    for ((change, watches), previous) in changes.changes.into_iter().zip(interested).zip(previous) {
        add_events(watches, change.into(), previous, reply);
    }
    Ok(Ok(changes.through))
}

/// The watches that get the event of a change.
#[derive(Default, PartialEq)]
struct InterestedWatches {
    plain: Vec<WatchId>,
    /// Those that want the previous state.
    with_previous: Vec<WatchId>,
}

/// Returns the watches of each change, and truncates the changes at [`REPLY_WATCH_IDS`].
fn match_changes(
    state: &SessionState,
    index: &WatchIndex,
    changes: &mut Changes,
) -> Vec<InterestedWatches> {
    let (mut matched, mut ids) = (Vec::new(), 0);
    for change in &changes.changes {
        let watches = interested_in(state, index, change);
        // Equal sets are sent once.
        if matched.last() != Some(&watches) {
            ids += watches.plain.len() + watches.with_previous.len();
        }
        matched.push(watches);
        if ids > REPLY_WATCH_IDS {
            break;
        }
    }
    changes.truncate(matched.len());
    matched
}

fn interested_in(state: &SessionState, index: &WatchIndex, change: &Change) -> InterestedWatches {
    let mut interested = InterestedWatches::default();
    // A planted bug, which the simulator's tests must find.
    if runtime::planted("watch-skips-revision") && change.revision.get().is_multiple_of(16) {
        return interested;
    }
    let is_delete = change.live.is_none();
    for id in index.watching(&change.key) {
        let Some(watcher) = state.watchers.get(&id) else { continue };
        match watcher.filter.admits(is_delete) {
            true if watcher.previous => interested.with_previous.push(id),
            true => interested.plain.push(id),
            false => {}
        }
    }
    interested
}

fn add_events(
    watches: InterestedWatches,
    event: WatchEvent,
    previous: Option<KeyValue>,
    reply: &mut ReplyBuilder,
) {
    if !watches.with_previous.is_empty() {
        reply.add_event(watches.with_previous, WatchEvent { previous, ..event.clone() });
    }
    if !watches.plain.is_empty() {
        reply.add_event(watches.plain, event);
    }
}

fn end_synced(state: &mut SessionState, error: &WatchError, reply: &mut ReplyBuilder) {
    let ids: Vec<WatchId> =
        state.watchers.keys().filter(|id| !state.unsynced.contains_key(*id)).copied().collect();
    for id in ids {
        state.remove(id);
        reply.end(id, error.clone());
    }
}

/// Advances unsynced watches from one position towards the synced ones; there they join them.
async fn advance_unsynced(
    group: &Group,
    state: &mut SessionState,
    cohort: &[WatchId],
    after: &WatchPosition,
    reply: &mut ReplyBuilder,
) -> Result<(), WatchPollError> {
    let (until, mut index) = (state.front.complete(), WatchIndex::default());
    if *after < WatchPosition::through(until) {
        let watchers = cohort.iter().filter_map(|id| state.watchers.get_key_value(id));
        watchers.for_each(|(id, watcher)| index.insert(*id, &watcher.range));
    }
    let reached = collect(group, state, &index, after, until, reply).await?;
    for &id in cohort {
        match (&reached, state.watchers.get(&id)) {
            (Ok(position), Some(watcher)) if *position == state.front => {
                state.unsynced.remove(&id);
                state.synced.insert(id, &watcher.range);
                reply.progress(id, position.clone(), true);
            }
            (Ok(position), _) if position != after => {
                state.unsynced.insert(id, position.clone());
                reply.progress(id, position.clone(), false);
            }
            (Ok(_), _) => {}
            (Err(error), _) => {
                state.remove(id);
                reply.end(id, error.clone());
            }
        }
    }
    Ok(())
}

/// The next changes of a range, or the error with which a watch there has to end.
async fn changes(
    group: &Group,
    range: KeyRange,
    after: &WatchPosition,
    until: Revision,
    reply: &ReplyBuilder,
) -> Result<Result<Changes, WatchError>, WatchPollError> {
    let request = ChangesRequest {
        range,
        after: after.clone(),
        until,
        visits_max: runtime::limit("REPLY_VISITS", REPLY_VISITS, 16),
        bytes_max: reply.room_bytes().max(1),
    };
    match group.state().changes(request).await {
        Ok(changes) => Ok(Ok(changes)),
        Err(StateError::Compacted { requested, horizon }) => {
            Ok(Err(WatchError::Compacted { requested: requested.next(), oldest: horizon.next() }))
        }
        Err(error) => Err(WatchPollError::Read(error.into())),
    }
}
