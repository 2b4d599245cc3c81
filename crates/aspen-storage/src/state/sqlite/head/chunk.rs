//! Ranges of both layers of the head, merged by key for scans.

use aspen_core::{Key, KeyRange, Revision, ScanOrder};

use super::layers::{Chain, Head, Layer};
use crate::state::Version;

/// How many keys of the head one step of a scan copies at most.
const HEAD_CHUNK_KEYS_MAX: usize = 1024;

/// A chunk of the head, copied for one step of a scan.
pub(crate) struct Chunk {
    /// Keys with a version at the scan's revision, in the scan's order, deletions included.
    pub(crate) entries: Vec<(Key, Version)>,
    /// The range after the chunk; `None` when the head has no more.
    pub(crate) rest: Option<KeyRange>,
    /// The part of the range that the chunk covers.
    pub(crate) covers: KeyRange,
    /// The revision that the view of the body must cover for the two to make one state.
    pub(crate) body_revision: Revision,
}

impl Head {
    /// The keys of a range in the layers, ascending, each with its version at a revision if the
    /// layers hold that.
    pub(super) fn recent<'a>(
        &'a self,
        range: &KeyRange,
        at: Revision,
    ) -> impl Iterator<Item = (&'a Key, Option<&'a Version>)> + use<'a> {
        let frozen = self.frozen.as_ref().map(|frozen| frozen.layer.range(range));
        let merged = merge(self.active.range(range), frozen.unwrap_or_default(), |a, b| a < b);
        merged.map(move |(key, active, frozen)| (key, version_at([active, frozen], at)))
    }

    /// The first chunk of a range at a revision, of at most `keys_max` keys.
    pub(crate) fn chunk(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        at: Revision,
        keys_max: usize,
    ) -> Chunk {
        let keys_max = keys_max.clamp(1, HEAD_CHUNK_KEYS_MAX);
        let nothing = Layer::default();
        let frozen = self.frozen.as_ref().map_or(&nothing, |frozen| &frozen.layer);
        let (active, frozen) = (self.active.range(range), frozen.range(range));
        let mut entries = Vec::new();
        let last = match order {
            ScanOrder::Forward => {
                take(merge(active, frozen, |a, b| a < b), at, keys_max, &mut entries)
            }
            ScanOrder::Reverse => {
                let merged = merge(active.rev(), frozen.rev(), |a, b| a > b);
                take(merged, at, keys_max, &mut entries)
            }
        };
        let (covers, rest) = split(range, order, last);
        Chunk { entries, rest, covers, body_revision: self.body_revision }
    }
}

/// Collects keys until there are enough; returns the last one if it stopped early.
fn take<'a>(
    merged: impl Iterator<Item = (&'a Key, Option<&'a Chain>, Option<&'a Chain>)>,
    at: Revision,
    keys_max: usize,
    entries: &mut Vec<(Key, Version)>,
) -> Option<Key> {
    let mut seen = 0;
    for (key, active, frozen) in merged {
        let version = version_at([active, frozen], at);
        entries.extend(version.map(|version| (key.clone(), version.clone())));
        seen += 1;
        if seen == keys_max {
            return Some(key.clone());
        }
    }
    None
}

/// A key's version at a revision, from its chains in the active and the frozen layer.
fn version_at(chains: [Option<&Chain>; 2], at: Revision) -> Option<&Version> {
    chains.into_iter().flatten().find_map(|chain| chain.at(at))
}

/// Splits a range behind `last` in the scan's order.
fn split(range: &KeyRange, order: ScanOrder, last: Option<Key>) -> (KeyRange, Option<KeyRange>) {
    let Some(last) = last else { return (range.clone(), None) };
    let (mut covers, mut rest) = (range.clone(), range.clone());
    match order {
        ScanOrder::Forward => {
            rest.start = last.successor();
            covers.end = Some(last.successor());
        }
        ScanOrder::Reverse => {
            covers.start = last.clone().into_bytes();
            rest.end = Some(last.into_bytes());
        }
    }
    (covers, Some(rest))
}

/// Merges two layers key by key; `before` is the order of both.
fn merge<'a>(
    active: impl Iterator<Item = (&'a Key, &'a Chain)>,
    frozen: impl Iterator<Item = (&'a Key, &'a Chain)>,
    before: impl Fn(&Key, &Key) -> bool,
) -> impl Iterator<Item = (&'a Key, Option<&'a Chain>, Option<&'a Chain>)> {
    let (mut active, mut frozen) = (active.peekable(), frozen.peekable());
    std::iter::from_fn(move || {
        let (takes_active, takes_frozen) = match (active.peek(), frozen.peek()) {
            (Some((a, _)), Some((b, _))) => (!before(b, a), !before(a, b)),
            (a, b) => (a.is_some(), b.is_some()),
        };
        let a = if takes_active { active.next() } else { None };
        let b = if takes_frozen { frozen.next() } else { None };
        let key = a.or(b)?.0;
        Some((key, a.map(|(_, chain)| chain), b.map(|(_, chain)| chain)))
    })
}
