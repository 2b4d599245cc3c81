//! `add`, `max`, `min`, `append` and numeric compares on values as they are stored.
//!
//! The store's atomic operations take every value for an unsigned little-endian number, wrap
//! around, and drop an append that does not fit. Its compares order bytes.
//!
//! So the command looks at the values first. It computes the signed result, or refuses, and sends
//! an operation with that effect on exactly the value that was found. The transaction is rejected
//! when a value has changed since (a read conflict), and is made anew.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::number::is_text;
use aspen_core::{
    AtomicOperation, Compare, CompareOperator, CompareTarget, Key, KeyRange, KeyValue, Operation,
    ReadConflict, ReadReply, Revision, TRANSACTION_OPERATIONS_MAX, Transaction, VALUE_BYTES_MAX,
    Value,
};
use aspen_layers::number;

use crate::text;

/// How many characters of a value a message shows.
const REFUSED_CHARS_MAX: usize = 40;

/// The values of the keys whose numbers a transaction changes, as its steps leave them.
type Values = BTreeMap<Key, Option<Value>>;

/// A transaction for the values that were found.
#[derive(Debug, PartialEq, Eq)]
pub struct Fitted {
    /// The transaction, with read conflicts for the numbers.
    pub transaction: Transaction,
    /// The reasons why a branch cannot run. It is empty in the transaction, so that nothing is
    /// written if the compares choose it.
    success_refused: Option<String>,
    failure_refused: Option<String>,
}

/// The keys whose numbers a transaction changes or compares.
pub fn number_keys(transaction: &Transaction) -> Vec<Key> {
    let operations = transaction.success.iter().chain(&transaction.failure);
    let changed = operations.filter_map(|it| Some(changed_number(it)?.0));
    let compared = transaction.compares.iter().filter(|it| bound_of(it).is_some());
    let keys: BTreeSet<&Key> = changed.chain(compared.map(|it| &it.key)).collect();
    keys.into_iter().cloned().collect()
}

/// The key and the operation of a step that changes a number of 64 bits, or appends.
fn changed_number(operation: &Operation) -> Option<(&Key, &AtomicOperation)> {
    use AtomicOperation::{Add, AppendIfFits, Max, Min};
    match operation {
        Operation::Atomic { key, operation: operation @ (Add(by) | Max(by) | Min(by)) }
            if by.len() == size_of::<u64>() =>
        {
            Some((key, operation))
        }
        Operation::Atomic { key, operation: operation @ AppendIfFits(_) } => Some((key, operation)),
        _ => None,
    }
}

/// The number that a compare orders a value against.
fn bound_of(compare: &Compare) -> Option<(f64, Option<i128>)> {
    match (&compare.target, compare.operator) {
        (CompareTarget::Value(bound), CompareOperator::Less | CompareOperator::Greater) => {
            number_in(bound).filter(|_| is_text(bound.as_bytes()))
        }
        _ => None,
    }
}

/// A value's number, and the same as an exact integer if it is one.
fn number_in(value: &Value) -> Option<(f64, Option<i128>)> {
    if let Some(integer) = aspen_core::number::number(value.as_bytes()) {
        return Some((integer as f64, Some(integer)));
    }
    let text = std::str::from_utf8(value.as_bytes()).ok()?.trim();
    // Rust would also parse `inf`, and hexadecimal ids such as `12e4`.
    let is_plain = text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'.'));
    Some((text.parse().ok().filter(|_| is_plain)?, text.parse().ok()))
}

/// Decides a compare of two numbers, and returns one that has this outcome while the key is
/// unchanged.
fn by_value(compare: &Compare, entry: Option<&KeyValue>) -> Option<Compare> {
    let (entry, bound) = (entry?, bound_of(compare)?);
    let order = match (number_in(&entry.value)?, bound) {
        ((_, Some(stored)), (_, Some(bound))) => stored.cmp(&bound),
        ((stored, _), (bound, _)) => stored.partial_cmp(&bound)?,
    };
    let holds =
        if compare.operator == CompareOperator::Less { order.is_lt() } else { order.is_gt() };
    let operator = if holds { CompareOperator::Equal } else { CompareOperator::NotEqual };
    Some(Compare { operator, ..Compare::mod_revision(entry.key.clone(), entry.mod_revision) })
}

impl Fitted {
    /// Fits a transaction to the values of its [`number_keys`].
    pub fn new(transaction: &Transaction, keys: &[Key], found: &ReadReply) -> Self {
        let values = found.values.iter().map(|entry| entry.as_ref().map(|it| it.value.clone()));
        let values: Values = keys.iter().cloned().zip(values).collect();
        let branch = |operations: &[Operation]| match fit(operations, values.clone()) {
            Ok(fitted) => (fitted, None),
            Err(problem) => (Vec::new(), Some(problem)),
        };
        let (success, success_refused) = branch(&transaction.success);
        let (failure, failure_refused) = branch(&transaction.failure);
        let entry = |key: &Key| found.values.get(keys.binary_search(key).ok()?)?.as_ref();
        let decide = |it: &Compare| by_value(it, entry(&it.key)).unwrap_or_else(|| it.clone());
        let compares: Vec<Compare> = transaction.compares.iter().map(decide).collect();
        let rest =
            transaction.read_conflicts.len() + compares.len() + success.len() + failure.len();
        let mut read_conflicts =
            conflicts(keys, found, TRANSACTION_OPERATIONS_MAX.saturating_sub(rest));
        read_conflicts.extend_from_slice(&transaction.read_conflicts);
        let transaction = Transaction { compares, read_conflicts, success, failure };
        Self { transaction, success_refused, failure_refused }
    }

    /// The reason why the branch that the compares have chosen did not run.
    pub fn refusal(&self, succeeded: bool) -> Option<&String> {
        if succeeded { self.success_refused.as_ref() } else { self.failure_refused.as_ref() }
    }
}

/// What was read: each key or, where a transaction has no room for so many, their range.
fn conflicts(keys: &[Key], found: &ReadReply, count_max: usize) -> Vec<ReadConflict> {
    if let (true, Some(first), Some(last)) = (keys.len() > count_max, keys.first(), keys.last()) {
        let range = KeyRange::half_open(first.clone().into_bytes(), last.successor());
        return vec![ReadConflict::Range { range, read_revision: found.revision }];
    }
    let conflicts = keys.iter().zip(&found.values).map(|(key, entry)| ReadConflict::Key {
        key: key.clone(),
        expected: entry.as_ref().map_or(Revision::ZERO, |entry| entry.mod_revision),
    });
    conflicts.collect()
}

/// The steps of a branch, with the same effect on numbers that are text.
fn fit(operations: &[Operation], mut values: Values) -> Result<Vec<Operation>, String> {
    let mut fitted = Vec::with_capacity(operations.len());
    for operation in operations {
        let operation = match changed_number(operation) {
            Some((key, change)) => {
                let current = values.get(key).and_then(Option::as_ref);
                let change = fit_change(key, change, current).map_err(|problem| {
                    let key = text::escape(key.as_bytes());
                    format!("nothing was written, because the value of {key} {problem}")
                })?;
                Operation::Atomic { key: key.clone(), operation: change }
            }
            None => operation.clone(),
        };
        follow(&operation, &mut values);
        fitted.push(operation);
    }
    Ok(fitted)
}

/// Applies a step to the values.
fn follow(operation: &Operation, values: &mut Values) {
    match operation {
        Operation::Put { key, value, .. } | Operation::PutTtl { key, value, .. } => {
            values.get_mut(key).into_iter().for_each(|current| *current = Some(value.clone()));
        }
        Operation::Atomic { key, operation } => {
            let current = values.get_mut(key).into_iter();
            current.for_each(|current| *current = operation.apply(current.take()));
        }
        Operation::Delete { key } => {
            values.get_mut(key).into_iter().for_each(|current| *current = None);
        }
        Operation::DeleteRange { range } => {
            values.range_mut::<[u8], _>(range.bounds()).for_each(|(_, current)| *current = None);
        }
        // No description holds versionstamps.
        Operation::PutVersionstamped { .. } | Operation::Get { .. } | Operation::Scan { .. } => {}
    }
}

/// An operation with the effect that a change has on the number of a value.
fn fit_change(
    key: &Key,
    change: &AtomicOperation,
    current: Option<&Value>,
) -> Result<AtomicOperation, String> {
    let (old, operand) = (current.map_or(&[][..], Value::as_bytes), change.operand().as_bytes());
    if matches!(change, AtomicOperation::AppendIfFits(_)) {
        let too_long = || format!("would exceed {VALUE_BYTES_MAX} bytes (VALUE_BYTES_MAX)");
        return (old.len() + operand.len() <= VALUE_BYTES_MAX)
            .then(|| change.clone())
            .ok_or_else(too_long);
    }
    let not_a_number = |_| {
        let shown = text::excerpt(old, REFUSED_CHARS_MAX);
        format!("is not a number: {shown} is not a 64-bit integer in decimal or binary form")
    };
    let stored = current.map(|_| number::integer_in(key, old).map_err(not_a_number)).transpose()?;
    let operand = operand.try_into().map_or(0, i64::from_le_bytes);
    let changed = match (change, stored) {
        (_, None) => operand,
        (AtomicOperation::Max(_), Some(stored)) => stored.max(operand),
        (AtomicOperation::Min(_), Some(stored)) => stored.min(operand),
        (_, Some(stored)) => stored
            .checked_add(operand)
            .ok_or_else(|| format!("would overflow 64 bits by adding {operand} to {stored}"))?,
    };
    replacement(old, &number::in_form_of(key, current, changed))
}

/// Makes the new value out of the old one. Unlike a put it keeps the key's lease, also that of a
/// TTL of its own.
fn replacement(old: &[u8], new: &[u8]) -> Result<AtomicOperation, String> {
    let old = old.iter().copied().chain(std::iter::repeat(0));
    let difference: Vec<u8> = new.iter().zip(old).map(|(new, old)| new ^ old).collect();
    Value::new(difference).map(AtomicOperation::BitXor).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
