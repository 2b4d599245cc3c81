//! Matching of query conditions to the columns of an index.

use aspen_core::KeyRange;
use bytes::Bytes;

use super::ranges::{beginning_with, disjoint, passing, with_element};
use super::view::Doubt;
use super::{Predicate, Test};
use crate::index::{Codec, Column, IndexDefinition, IndexError};
use crate::tuple::Element;

/// The maximum number of ranges that a query reads from one index. Conditions that would need more
/// are tested record by record.
pub(crate) const QUERY_RANGES_MAX: usize = 1_000;

/// The most conditions, and alternatives of each, that are matched to an index one by one.
const ALTERNATIVES_MAX: usize = 16;

/// The part of an index that contains every record that can match a query.
#[derive(Clone, Debug)]
pub(crate) struct IndexMatch {
    /// Ranges of keys after the index's prefix, in order and disjoint.
    pub(crate) ranges: Vec<KeyRange>,
    /// The number of leading columns that have a single value over all ranges.
    pub(crate) single: usize,
    /// The number of leading columns that have a single value within each range.
    pub(crate) fixed: usize,
    /// The conditions that the ranges are based on.
    pub(crate) conditions: Vec<Predicate>,
}

/// The reason why an index cannot be used for a query.
pub(crate) type UnusableReason = &'static str;

impl IndexMatch {
    /// Matches an index to conditions that must all hold. `key` has the fields of a record's key.
    ///
    /// # Errors
    /// The outer error when a value cannot be packed; the inner one when the index cannot be used.
    pub(crate) fn of<C: Codec>(
        index: &IndexDefinition<C>,
        key: &[Column],
        conjuncts: &[Predicate],
        doubts: &[Doubt],
    ) -> Result<Result<Self, UnusableReason>, IndexError> {
        if !is_implied(&index.only, conjuncts) {
            return Ok(Err("it holds only some records, and the query may want others"));
        }
        // A record without a value has no entry, so a condition must exclude such records.
        let wants = |column: &Column| !column.each || !tests_of(conjuncts, column).is_empty();
        let all_wanted = match index.is_paired() {
            true => index.columns.iter().any(wants),
            false => index.columns.iter().all(wants),
        };
        if !all_wanted {
            return Ok(Err("records without a value are not in it"));
        }
        let conjuncts = Vec::from_iter(conjuncts);
        let found = Self::narrowed(index, key, &conjuncts)?;
        // Doubtful entries are looked for only right after the fixed columns.
        let is_doubted = doubts.iter().skip(found.fixed + 1).any(Doubt::exists);
        let split = if index.is_multi_valued() || is_doubted { &[][..] } else { &conjuncts };
        found.narrowed_by_alternatives(index, key, &conjuncts, split).map(Ok)
    }

    /// Keeps only the ranges of the alternatives of one condition in `split`, if they are shorter.
    /// `a > x | a = x & b > y` then starts in the middle of the records with `a = x`.
    fn narrowed_by_alternatives<C: Codec>(
        mut self,
        index: &IndexDefinition<C>,
        key: &[Column],
        conjuncts: &[&Predicate],
        split: &[&Predicate],
    ) -> Result<Self, IndexError> {
        let split = split.iter().filter_map(|condition| match condition {
            Predicate::Or(any) if any.len() <= ALTERNATIVES_MAX => Some((condition, any)),
            _ => None,
        });
        for (condition, any) in split.take(ALTERNATIVES_MAX) {
            let (mut ranges, mut fixed) = (Vec::new(), self.fixed);
            for alternative in any {
                let own = Vec::from_iter(alternative.conjuncts());
                let all = [conjuncts, &own].concat();
                let part = Self::narrowed(index, key, &all)?;
                let part = part.narrowed_by_alternatives(index, key, &all, &own)?;
                fixed = fixed.min(part.fixed);
                ranges.extend(part.ranges);
            }
            let ranges = disjoint(ranges);
            if fixed == self.fixed && ranges != self.ranges && ranges.len() <= QUERY_RANGES_MAX {
                self.ranges = ranges;
                self.conditions.push((*condition).clone());
                break;
            }
        }
        Ok(self)
    }

    fn narrowed<C: Codec>(
        index: &IndexDefinition<C>,
        key: &[Column],
        conjuncts: &[&Predicate],
    ) -> Result<Self, IndexError> {
        let mut begins: Vec<Bytes> = vec![Bytes::new()];
        let (mut single, mut fixed, mut conditions) = (0, 0, Vec::new());
        // The key of a unique entry does not end with the record's key.
        for column in index.columns.iter().chain(key.iter().filter(|_| !index.unique)) {
            let tests = usable(column, tests_of(conjuncts.iter().copied(), column));
            let condition =
                |test: &Test| Predicate::Field { path: column.path.clone(), test: test.clone() };
            let Some(values) = listed(&tests) else {
                if tests.is_empty() {
                    break;
                }
                conditions.extend(tests.iter().map(|test| condition(test)));
                let ranges = begins.iter().map(|begin| passing(begin, tests.iter().copied()));
                let mut ranges = ranges.collect::<Result<Vec<_>, _>>()?;
                ranges.retain(|range| !range.is_empty());
                return Ok(Self { ranges, single, fixed, conditions });
            };
            if begins.len().saturating_mul(values.len()) > QUERY_RANGES_MAX {
                break;
            }
            conditions.extend(tests.iter().map(|test| condition(test)));
            single += usize::from(values.len() == 1 && single == fixed);
            fixed += 1;
            begins = extended(&begins, &values)?;
            // Conditions on the next columns may be met by other tuples.
            if column.each && index.is_paired() {
                break;
            }
        }
        let ranges = begins.iter().map(|begin| beginning_with(begin)).collect();
        Ok(Self { ranges, single, fixed, conditions })
    }

    /// Whether entries are in the order of their records' keys, since all columns have one value.
    pub(crate) fn is_by_key(&self, columns: usize) -> bool {
        self.single >= columns && !self.ranges.is_empty()
    }
}

/// Turns `a = 1 | a = 2` into `a in (1, 2)`.
pub(super) fn as_list(predicate: &Predicate) -> Option<Predicate> {
    let Predicate::Or(any) = predicate else { return None };
    let Predicate::Field { path: first, .. } = any.first()? else { return None };
    let mut all = Vec::new();
    for alternative in any {
        match alternative {
            Predicate::Field { path, test: Test::In(values) } if path == first => {
                all.extend(values.iter().cloned());
            }
            _ => return None,
        }
    }
    all.sort();
    all.dedup();
    (all.len() > 1).then(|| Predicate::Field { path: first.clone(), test: Test::In(all) })
}

/// Whether every record matches that has these values, among others, in these columns.
pub(super) fn follows_from(predicate: &Predicate, columns: &[Column], values: &[Element]) -> bool {
    let follows = |part| follows_from(part, columns, values);
    match predicate {
        Predicate::Everything => true,
        Predicate::Field { path, test } => {
            columns.iter().zip(values).any(|(it, value)| it.path == *path && test.passes(value))
        }
        Predicate::And(parts) => parts.iter().all(follows),
        Predicate::Or(parts) => parts.iter().any(follows),
        Predicate::Not(_) => false,
    }
}

fn extended(begins: &[Bytes], values: &[Element]) -> Result<Vec<Bytes>, IndexError> {
    let each = begins.iter().flat_map(|begin| values.iter().map(move |value| (begin, value)));
    each.map(|(begin, value)| with_element(begin, value)).collect()
}

/// The tests of a column in the conditions. If a record can be missing from the index, only those
/// that a missing value does not pass.
fn tests_of<'a>(
    conjuncts: impl IntoIterator<Item = &'a Predicate>,
    column: &Column,
) -> Vec<&'a Test> {
    let tests = conjuncts.into_iter().filter_map(|conjunct| match conjunct {
        Predicate::Field { path, test } if *path == column.path => Some(test),
        _ => None,
    });
    tests.filter(|test| !column.each || !test.passes(&Element::Null)).collect()
}

/// The tests that can narrow the ranges of a column. In a field with several values, a different
/// value may pass each test, so only one test can be used.
fn usable<'a>(column: &Column, tests: Vec<&'a Test>) -> Vec<&'a Test> {
    if !column.each {
        return tests;
    }
    let listed = tests.iter().find(|test| matches!(test, Test::In(_)));
    listed.or(tests.first()).copied().into_iter().collect()
}

/// The values that pass all tests, if one of them lists values.
fn listed(tests: &[&Test]) -> Option<Vec<Element>> {
    let values = tests.iter().find_map(|test| match test {
        Test::In(values) => Some(values),
        _ => None,
    })?;
    let passing = values.iter().filter(|value| tests.iter().all(|test| test.passes(value)));
    Some(passing.cloned().collect())
}

/// Whether the conditions imply a predicate; `false` when this cannot be determined.
fn is_implied(predicate: &Predicate, conjuncts: &[Predicate]) -> bool {
    let parts = predicate.conjuncts();
    parts.iter().all(|part| conjuncts.iter().any(|conjunct| implies(conjunct, part)))
}

fn implies(known: &Predicate, wanted: &Predicate) -> bool {
    match (known, wanted) {
        (known, wanted) if known == wanted => true,
        (Predicate::Field { path, test }, Predicate::Field { path: wanted_path, test: wanted }) => {
            path == wanted_path && test_implies(test, wanted)
        }
        _ => false,
    }
}

fn test_implies(known: &Test, wanted: &Test) -> bool {
    match (known, wanted) {
        (Test::In(values), wanted) => values.iter().all(|value| wanted.passes(value)),
        (Test::StartsWith(known), Test::StartsWith(wanted)) => known.starts_with(wanted),
        (Test::Within(known), Test::Within(wanted)) => wanted.includes(known),
        _ => false,
    }
}
