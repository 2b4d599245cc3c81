//! The contended keys, and the checks of their values.
//!
//! A value is a little-endian `u64`, and an absent key counts as zero. Its low half counts the
//! changes to the key, and its high half is a balance that wraps around. Every change is therefore
//! an addition, which a transaction or an atomic add can make.

use aspen_core::{Consistency, Key, KeyRange, ReadRequest, Value};

use crate::check::Violation;
use crate::workload::Context;
use crate::workload::key_space::KeySpace;
use crate::workload::tally::Tally;

/// The number of accounts. Each has its own partition, so they spread over the shards.
pub(super) const ACCOUNTS: usize = 6;

const PREFIX: &str = "contention_account-";

/// The attempted changes to each account.
#[derive(Default)]
pub(super) struct Accounts {
    pub(super) changes: [Tally; ACCOUNTS],
}

impl Accounts {
    /// Returns the number of acknowledged changes to each account.
    pub(super) fn acknowledged(&self) -> [u64; ACCOUNTS] {
        self.changes.each_ref().map(Tally::applied)
    }

    /// Checks the values of all accounts, given the changes acknowledged before they were read.
    pub(super) fn check_values(
        &self,
        acknowledged: [u64; ACCOUNTS],
        values: &[u64],
    ) -> Result<(), Violation> {
        for (account, value) in values.iter().enumerate() {
            let name = format!("changes to account {account}");
            self.changes[account].check(&name, acknowledged[account], change_count(*value))?;
        }
        let balances: Vec<i32> = values.iter().map(|value| (value >> 32) as i32).collect();
        if balances.iter().copied().fold(0, i32::wrapping_add) != 0 {
            return Err(Violation::new("transfers keep the sum", format!("{balances:?}")));
        }
        Ok(())
    }

    /// Reads the accounts back and checks them.
    pub(super) async fn check(&self, context: &Context) -> Result<(), Violation> {
        let (acknowledged, mut values) = (self.acknowledged(), Vec::new());
        for key in keys() {
            let request = ReadRequest { keys: vec![key], consistency: Consistency::Linearizable };
            let entry = context.retry_read(request).await?.values.pop().flatten();
            let value = decode(entry.as_ref().map(|entry| &entry.value));
            // Unknown outcomes can hide a lost update from the tally, but not from the version.
            if entry.as_ref().is_some_and(|entry| entry.version != change_count(value)) {
                return Err(Violation::new("no update is lost", format!("{entry:?}")));
            }
            values.push(value);
        }
        self.check_values(acknowledged, &values)
    }
}

pub(super) fn key(account: usize) -> Key {
    KeySpace::new(format!("{PREFIX}{account}")).key("value")
}

pub(super) fn keys() -> Vec<Key> {
    (0..ACCOUNTS).map(key).collect()
}

/// Returns the range of all accounts.
pub(super) fn range() -> KeyRange {
    KeyRange::prefix(PREFIX)
}

/// Returns the number to add to a value for one change that deposits `amount`.
pub(super) fn deposit(amount: i64) -> u64 {
    (amount << 32).cast_unsigned() + 1
}

fn change_count(value: u64) -> u64 {
    value & u64::from(u32::MAX)
}

pub(super) fn encode(value: u64) -> Value {
    Value::new(value.to_le_bytes().to_vec()).expect("eight bytes")
}

pub(super) fn decode(value: Option<&Value>) -> u64 {
    value.map_or(0, |value| value.as_bytes().try_into().map_or(u64::MAX, u64::from_le_bytes))
}
