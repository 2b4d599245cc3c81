//! Atomic operations, which compute a key's new value from its old one on the replicas.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::{VALUE_BYTES_MAX, Value};

/// The maximum total size of the existing values that a transaction's [`crate::Operation::Atomic`]
/// steps may read, in bytes. A step can read and write much more than its own size. Every replica
/// applies a transaction without interruption, so this limit bounds both its memory use and how
/// long other writes wait.
pub const ATOMIC_BYTES_MAX: usize = 16 * 1024 * 1024;

const _: () = assert!(VALUE_BYTES_MAX < ATOMIC_BYTES_MAX);

/// An atomic operation on a key's value, modelled on FoundationDB's mutation types.
///
/// The operand determines the width of a number or bit string: the existing value is truncated or
/// zero-padded to the operand's length. Numbers are little-endian and unsigned;
/// [`AtomicOperation::Add`] also works for two's complement. Unless stated otherwise, a missing key
/// is treated as zero bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AtomicOperation {
    /// Adds the operand, wrapping on overflow.
    Add(Value),
    /// Bitwise AND. A missing key is set to the operand.
    BitAnd(Value),
    /// Bitwise OR.
    BitOr(Value),
    /// Bitwise XOR.
    BitXor(Value),
    /// Keeps the larger number.
    Max(Value),
    /// Keeps the smaller number. A missing key is set to the operand.
    Min(Value),
    /// Keeps the lexicographically larger value, without truncating or padding it. A missing key is
    /// set to the operand.
    ByteMax(Value),
    /// Keeps the lexicographically smaller value, without truncating or padding it. A missing key
    /// is set to the operand.
    ByteMin(Value),
    /// Appends the operand. The value is left unchanged if the result would exceed
    /// [`VALUE_BYTES_MAX`].
    AppendIfFits(Value),
    /// Removes the key if its value is exactly the operand; otherwise changes nothing.
    CompareAndClear(Value),
}

/// The effect of an [`AtomicOperation`] on a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AtomicEffect {
    /// The key is set to this value and keeps its lease.
    Put(Value),
    /// It is removed.
    Delete,
    /// It stays as it is.
    Unchanged,
}

impl AtomicOperation {
    /// The operand.
    pub fn operand(&self) -> &Value {
        match self {
            Self::Add(operand)
            | Self::BitAnd(operand)
            | Self::BitOr(operand)
            | Self::BitXor(operand)
            | Self::Max(operand)
            | Self::Min(operand)
            | Self::ByteMax(operand)
            | Self::ByteMin(operand)
            | Self::AppendIfFits(operand)
            | Self::CompareAndClear(operand) => operand,
        }
    }

    /// The effect on a key with this value (`None`: it does not exist). Replicas call this when
    /// they apply the operation, and clients when they read their own uncommitted writes.
    pub fn effect(&self, current: Option<&Value>) -> AtomicEffect {
        let zero = Value::default();
        let found = current.unwrap_or(&zero);
        let present_or = |operand: &Value| current.unwrap_or(operand).clone();
        let next = match self {
            Self::Add(operand) => sum(found, operand),
            Self::BitAnd(operand) => zip(&present_or(operand), operand, |a, b| a & b),
            Self::BitOr(operand) => zip(found, operand, |a, b| a | b),
            Self::BitXor(operand) => zip(found, operand, |a, b| a ^ b),
            Self::Max(operand) => number(found, operand, Ordering::Greater),
            Self::Min(operand) => number(&present_or(operand), operand, Ordering::Less),
            Self::ByteMax(operand) => present_or(operand).max(operand.clone()),
            Self::ByteMin(operand) => present_or(operand).min(operand.clone()),
            Self::AppendIfFits(operand) => appended(found, operand),
            Self::CompareAndClear(operand) => {
                return match current == Some(operand) {
                    true => AtomicEffect::Delete,
                    false => AtomicEffect::Unchanged,
                };
            }
        };
        AtomicEffect::Put(next)
    }

    /// Returns the resulting value, or `None` if the key does not exist afterwards.
    pub fn apply(&self, current: Option<Value>) -> Option<Value> {
        match self.effect(current.as_ref()) {
            AtomicEffect::Put(value) => Some(value),
            AtomicEffect::Delete => None,
            AtomicEffect::Unchanged => current,
        }
    }
}

/// The existing bytes, cut or extended to the operand's width.
fn widened(found: &Value, width: usize) -> impl DoubleEndedIterator<Item = u8> + '_ {
    (0..width).map(|at| found.as_bytes().get(at).copied().unwrap_or(0))
}

fn value_of(bytes: Vec<u8>) -> Value {
    Value::new(bytes).expect("as long as an operand, or checked before")
}

fn zip(found: &Value, operand: &Value, combine: impl Fn(u8, u8) -> u8) -> Value {
    let pairs = widened(found, operand.len()).zip(operand.as_bytes());
    value_of(pairs.map(|(a, b)| combine(a, *b)).collect())
}

fn sum(found: &Value, operand: &Value) -> Value {
    let mut carry = 0;
    let pairs = widened(found, operand.len()).zip(operand.as_bytes());
    let digits = pairs.map(|(a, b)| {
        let digit = u16::from(a) + u16::from(*b) + carry;
        carry = digit >> 8;
        digit.to_le_bytes()[0]
    });
    value_of(digits.collect())
}

/// The existing number if it compares to the operand as `wanted`, otherwise the operand.
fn number(found: &Value, operand: &Value, wanted: Ordering) -> Value {
    let most_significant_first = operand.as_bytes().iter().rev().copied();
    match widened(found, operand.len()).rev().cmp(most_significant_first) {
        order if order == wanted => value_of(widened(found, operand.len()).collect()),
        _ => operand.clone(),
    }
}

fn appended(found: &Value, operand: &Value) -> Value {
    if found.len() + operand.len() > VALUE_BYTES_MAX {
        return found.clone();
    }
    value_of([found.as_bytes(), operand.as_bytes()].concat())
}

#[cfg(test)]
mod tests;
