//! Previous states of changed keys, for the watches that want them.

use aspen_core::{KeyValue, Revision, WatchPollError};
use aspen_raft::Group;
use aspen_storage::{Change, Changes, StateError};

/// How many states are read at once. More need fewer reads; each state may be as large as a value
/// can be, and those that do not fit into the answer are read again.
const LOOKUPS: usize = 8;

/// Reads the state before each change for which `wanted` holds `true`. Truncates the changes where
/// they and these states have filled `room_bytes`; one change always fits.
pub(super) async fn look_up(
    group: &Group,
    changes: &mut Changes,
    wanted: &[bool],
    room_bytes: usize,
) -> Result<Vec<Option<KeyValue>>, WatchPollError> {
    let mut previous = Vec::with_capacity(changes.changes.len());
    let mut bytes = 0;
    'changes: for (chunk, wanted) in changes.changes.chunks(LOOKUPS).zip(wanted.chunks(LOOKUPS)) {
        for (change, state) in chunk.iter().zip(states_before(group, chunk, wanted).await?) {
            if bytes >= room_bytes.max(1) {
                break 'changes;
            }
            bytes += change.len_bytes() + state.as_ref().map_or(0, KeyValue::len_bytes);
            previous.push(state);
        }
    }
    changes.truncate(previous.len());
    Ok(previous)
}

/// For each change the state before it, where it is wanted.
async fn states_before(
    group: &Group,
    changes: &[Change],
    wanted: &[bool],
) -> Result<Vec<Option<KeyValue>>, WatchPollError> {
    let before = |change: &Change| Revision::new(change.revision.get().saturating_sub(1));
    let asked = changes.iter().zip(wanted).filter(|(_, wanted)| **wanted);
    let requests: Vec<_> = asked.map(|(it, _)| (vec![it.key.clone()], Some(before(it)))).collect();
    let mut answers = match requests.is_empty() {
        true => Vec::new(),
        false => group.state().read(requests).await,
    }
    .into_iter();
    let state = |wanted: &bool| match wanted.then(|| answers.next()).flatten() {
        Some(Ok(mut found)) => Ok(found.values.pop().flatten()),
        // The history was compacted meanwhile; the change itself is still delivered.
        None | Some(Err(StateError::Compacted { .. })) => Ok(None),
        Some(Err(error)) => Err(WatchPollError::Read(error.into())),
    };
    wanted.iter().map(state).collect()
}
