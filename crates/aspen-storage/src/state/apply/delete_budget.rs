//! The limits on the range deletes of one transaction. Every deleted key enters the memtable.
//!
//! The limits decide the outcome of a log entry, so changing one takes a new command.

use aspen_core::{DELETE_RANGE_KEYS_MAX, InvalidRequest, Key};

const ETCD_DELETE_KEYS_MAX: usize = 1024 * 1024;

/// The bytes of these keys, if there are more than [`DELETE_RANGE_KEYS_MAX`].
const ETCD_DELETE_BYTES_MAX: usize = 512 * 1024 * 1024;

pub(super) struct DeleteBudget {
    is_large: bool,
    keys: usize,
    bytes: usize,
}

impl DeleteBudget {
    pub(super) const ORDINARY: Self = Self { is_large: false, keys: 0, bytes: 0 };
    pub(super) const LARGE: Self = Self { is_large: true, ..Self::ORDINARY };

    pub(super) fn charge(&mut self, key: &Key) -> Result<(), InvalidRequest> {
        self.keys += 1;
        self.bytes += key.as_bytes().len();
        if !self.is_large || self.keys <= DELETE_RANGE_KEYS_MAX {
            return InvalidRequest::check_limit(
                "DELETE_RANGE_KEYS_MAX",
                DELETE_RANGE_KEYS_MAX,
                self.keys,
            );
        }
        InvalidRequest::check_limit("ETCD_DELETE_KEYS_MAX", ETCD_DELETE_KEYS_MAX, self.keys)?;
        InvalidRequest::check_limit("ETCD_DELETE_BYTES_MAX", ETCD_DELETE_BYTES_MAX, self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_delete_is_bounded_by_keys_and_bytes_and_never_below_an_ordinary_one() {
        for (key_bytes, keys) in [(1, 1 << 20), (1_024, 1 << 19), (8_192, 100_000)] {
            let (mut budget, key) = (DeleteBudget::LARGE, Key::new(vec![1; key_bytes]).unwrap());
            assert_eq!((0..2 << 20).take_while(|_| budget.charge(&key).is_ok()).count(), keys);
        }
    }
}
