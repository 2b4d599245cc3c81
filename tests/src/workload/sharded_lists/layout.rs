//! The lists in use, and their keys and values.

use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::{Key, KeyRange, Value};

use super::{Failure, Steps};
use crate::check::Violation;
use crate::history::ListOp;
use crate::workload::key_space::{KeySpace, text};

/// The number of partitions whose lists are plain keys.
pub(super) const PARTITIONS: u64 = 3;

/// The partition number of the lists that are records of a collection.
pub(super) const RECORDS: u64 = PARTITIONS;

/// The number of lists in a partition: enough for two to be locked while another is written.
pub(super) const SLOTS: u64 = 4;

/// After this many appends, all clients move to new partitions, so that no list grows long.
const GENERATION_APPENDS: u64 = 200;

/// Identifies a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct List {
    pub(super) generation: u64,
    pub(super) partition: u64,
    pub(super) slot: u64,
}

impl List {
    /// Returns one of a generation's lists. They are numbered by partition, and then by slot.
    pub(super) fn numbered(generation: u64, number: u64) -> Self {
        Self { generation, partition: number / SLOTS % (RECORDS + 1), slot: number % SLOTS }
    }

    pub(super) fn is_record(self) -> bool {
        self.partition == RECORDS
    }

    /// Returns its name in the history.
    pub(super) fn name(self) -> String {
        format!("{}-{}/{}", self.generation, self.partition, self.slot)
    }
}

/// Hands out elements, and maps lists to keys.
pub(super) struct Layout {
    prefix: String,
    elements: AtomicU64,
}

impl Layout {
    pub(super) fn new(before: &str) -> Self {
        Self { prefix: format!("{before}sharded_lists-"), elements: AtomicU64::new(0) }
    }

    pub(super) fn next_element(&self) -> u64 {
        self.elements.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the generation in use.
    pub(super) fn generation(&self) -> u64 {
        self.elements.load(Ordering::Relaxed) / GENERATION_APPENDS
    }

    /// Returns all lists that were ever in use.
    pub(super) fn all(&self) -> Vec<List> {
        let count = (RECORDS + 1) * SLOTS;
        let numbers = 0..(self.generation() + 1) * count;
        numbers.map(|number| List::numbered(number / count, number)).collect()
    }

    pub(super) fn key(&self, list: List) -> Key {
        self.space(list).key(list.slot)
    }

    pub(super) fn partition_range(&self, list: List) -> KeyRange {
        self.space(list).range("")
    }

    fn space(&self, list: List) -> KeySpace {
        KeySpace::new(format!("{}{:05}-{}", self.prefix, list.generation, list.partition))
    }

    /// Returns one of the partitions in use, or all of them.
    pub(super) fn span(&self, partition: Option<u64>) -> Span {
        let generation = self.generation();
        let lists: Vec<List> = (0..PARTITIONS * SLOTS)
            .map(|number| List::numbered(generation, number))
            .filter(|list| partition.is_none_or(|wanted| list.partition == wanted))
            .collect();
        let range = match partition {
            Some(_) => self.partition_range(lists[0]),
            None => KeyRange::prefix(format!("{}{generation:05}-", self.prefix).into_bytes()),
        };
        Span { keys: lists.iter().map(|list| self.key(*list)).collect(), lists, range }
    }
}

/// A range, and its lists with their keys, in the order in which they are read.
pub(super) struct Span {
    pub(super) range: KeyRange,
    pub(super) lists: Vec<List>,
    pub(super) keys: Vec<Key>,
}

impl Span {
    /// Converts a result to reads of lists; a list without an entry was empty. A result that
    /// `is_partial` says nothing about the lists after its last entry.
    pub(super) fn saw(&self, entries: Vec<(Key, Value)>, is_partial: bool) -> Steps {
        let (mut entries, mut steps) = (entries.into_iter().peekable(), Vec::new());
        for (list, key) in self.lists.iter().zip(&self.keys) {
            if is_partial && entries.peek().is_none() {
                break;
            }
            let value = entries.next_if(|(found, _)| found == key).map(|(_, value)| value);
            steps.push(ListOp::saw(list.name(), decode(value.as_ref())?));
        }
        match entries.next() {
            Some((key, _)) => Err(Failure::unexpected(format!("{key} is out of range or order"))),
            None => Ok(steps),
        }
    }
}

/// Encodes elements so that concatenating two values concatenates their lists.
pub(super) fn encode(elements: &[u64]) -> Value {
    text(elements.iter().map(|element| element.to_string() + " ").collect::<String>())
}

pub(super) fn decode(value: Option<&Value>) -> Result<Vec<u64>, Violation> {
    let text = String::from_utf8_lossy(value.map_or(&[], Value::as_bytes));
    let elements: Result<_, _> = text.split_terminator(' ').map(str::parse).collect();
    elements.map_err(|_| Violation::new("a list holds what was appended", format!("{value:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_a_read_of_every_list_that_it_covers() {
        let span = Layout::new("").span(Some(1));
        let entry = |slot: usize| (span.keys[slot].clone(), encode(&[3, 5]));
        let first = vec![ListOp::saw("0-1/0", []), ListOp::saw("0-1/1", [3, 5])];
        let rest = vec![ListOp::saw("0-1/2", []), ListOp::saw("0-1/3", [])];
        assert_eq!(span.saw(vec![entry(1)], true).ok(), Some(first.clone()));
        assert_eq!(span.saw(vec![entry(1)], false).ok(), Some([first, rest].concat()));
        assert!(span.saw(vec![entry(1), entry(0)], false).is_err());
        assert!(span.saw(vec![entry(1), entry(1)], false).is_err());
    }
}
