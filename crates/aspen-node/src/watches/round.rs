//! One round of a poll: collects each watch's next events, within an answer's limits.

use aspen_core::{
    KeyRange, KeyValue, Revision, WatchError, WatchEvent, WatchId, WatchPollError, WatchPosition,
    runtime,
};
use aspen_raft::Group;
use aspen_storage::{Change, Changes, ChangesRequest, StateError};

use super::previous;
use super::reply::{REPLY_VISITS, ReplyBuilder};
use super::session::SessionState;

/// How many watches the sets of a reply name before it is sent. Overlapping ranges can give every
/// change a set of its own.
const REPLY_WATCH_IDS: usize = 100_000;

/// Advances all watches and collects their events.
pub(super) async fn run(
    group: &Group,
    state: &mut SessionState,
    reply: &mut ReplyBuilder,
) -> Result<(), WatchPollError> {
    advance_synced(group, state, reply).await?;
    let ids: Vec<WatchId> = state.unsynced.keys().copied().collect();
    for id in ids {
        if reply.room_bytes() == 0 {
            break;
        }
        advance_unsynced(group, state, id, reply).await?;
    }
    Ok(())
}

/// Advances the synced watches; one read of the changes serves all of them.
async fn advance_synced(
    group: &Group,
    state: &mut SessionState,
    reply: &mut ReplyBuilder,
) -> Result<(), WatchPollError> {
    let newest = group.state().revision();
    if state.synced.is_empty() {
        state.front = WatchPosition::through(newest).max(state.front.clone());
        return Ok(());
    }
    let hull = state.synced.hull();
    match changes(group, hull, &state.front, newest, reply).await? {
        Ok(mut changes) => {
            let interested = match_changes(state, &mut changes);
            let wanted: Vec<bool> =
                interested.iter().map(|it| !it.with_previous.is_empty()).collect();
            let previous =
                previous::look_up(group, &mut changes, &wanted, reply.room_bytes()).await?;
            let changed = changes.changes.into_iter().zip(interested).zip(previous);
            for ((change, watches), previous) in changed {
                add_events(watches, change.into(), previous, reply);
            }
            state.front = changes.through;
        }
        Err(error) => end_synced(state, &error, reply),
    }
    Ok(())
}

/// The watches that get the event of a change.
#[derive(Default, PartialEq)]
struct InterestedWatches {
    plain: Vec<WatchId>,
    /// Those that want the previous state.
    with_previous: Vec<WatchId>,
}

/// Returns the watches of each change, and truncates the changes at [`REPLY_WATCH_IDS`].
fn match_changes(state: &SessionState, changes: &mut Changes) -> Vec<InterestedWatches> {
    let (mut matched, mut ids) = (Vec::new(), 0);
    for change in &changes.changes {
        let watches = interested_in(state, change);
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

fn interested_in(state: &SessionState, change: &Change) -> InterestedWatches {
    let mut interested = InterestedWatches::default();
    // A planted bug, which the simulator's tests must find.
    if runtime::planted("watch-skips-revision") && change.revision.get().is_multiple_of(16) {
        return interested;
    }
    let is_delete = change.live.is_none();
    for id in state.synced.watching(&change.key) {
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

/// Advances one unsynced watch towards the synced ones; there it joins them.
async fn advance_unsynced(
    group: &Group,
    state: &mut SessionState,
    id: WatchId,
    reply: &mut ReplyBuilder,
) -> Result<(), WatchPollError> {
    let (Some(position), Some(watcher)) = (state.unsynced.get(&id), state.watchers.get(&id)) else {
        return Ok(());
    };
    let (mut position, watcher) = (position.clone(), watcher.clone());
    let before = position.clone();
    let until = state.front.complete();
    if position < WatchPosition::through(until) {
        match changes(group, watcher.range.clone(), &position, until, reply).await? {
            Ok(mut changes) => {
                let admits = |change: &Change| watcher.filter.admits(change.live.is_none());
                let wanted: Vec<bool> =
                    changes.changes.iter().map(|it| watcher.previous && admits(it)).collect();
                let previous =
                    previous::look_up(group, &mut changes, &wanted, reply.room_bytes()).await?;
                position = changes.through;
                for (change, previous) in changes.changes.into_iter().zip(previous) {
                    if admits(&change) {
                        reply.add_event(vec![id], WatchEvent { previous, ..change.into() });
                    }
                }
            }
            Err(error) => {
                state.remove(id);
                reply.end(id, error);
                return Ok(());
            }
        }
    }
    let joins = position == state.front;
    if joins {
        state.unsynced.remove(&id);
        state.synced.insert(id, &watcher.range);
    } else {
        state.unsynced.insert(id, position.clone());
    }
    if joins || position != before {
        reply.progress(id, position, joins);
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
        visits_max: REPLY_VISITS,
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
