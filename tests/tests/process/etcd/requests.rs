//! Seeded random requests, valid and invalid. They avoid only the documented differences.

use aspen_etcd::proto::{
    Compare, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest,
};
use aspen_tests::workload::SeededRandom;
use bytes::Bytes;

/// Few enough that etcd's sort is stable.
pub(super) const KEYS: [&[u8]; 10] =
    [b"\0", b"a", b"a\0", b"a\0b", b"a/1", b"a/2", b"a0", b"b", b"c", b"\xff"];

pub(super) struct Requests {
    pub(super) random: SeededRandom,
    /// The server's current revision.
    pub(super) revision: i64,
}

impl Requests {
    pub(super) fn pick<T: Copy>(&self, items: &[T]) -> T {
        *self.random.pick(items).unwrap()
    }

    /// Returns the value one time in `count`, and otherwise the default.
    fn rarely<T: Default>(&self, count: u64, value: T) -> T {
        if self.random.one_in(count) { value } else { T::default() }
    }

    fn key(&self) -> Bytes {
        if self.random.one_in(80) { Bytes::new() } else { self.pick(&KEYS).into() }
    }

    fn value(&self) -> Bytes {
        self.pick(&["", "x", "xy", "y", "\0"]).into()
    }

    pub(super) fn lease(&self) -> i64 {
        self.pick(&[1, 2, 3, i64::MAX])
    }

    pub(super) fn revision(&self) -> i64 {
        let recent = self.revision + 1 - self.random.below(12) as i64;
        if self.random.one_in(15) { self.pick(&[-1, 0, 1, i64::MAX]) } else { recent }
    }

    pub(super) fn range(&self) -> RangeRequest {
        RangeRequest {
            key: if self.random.one_in(3) { "\0".into() } else { self.key() },
            range_end: if self.random.one_in(3) { "\0".into() } else { self.rarely(2, self.key()) },
            limit: self.pick(&[-1, 0, 0, 1, 2, 3]),
            revision: self.rarely(5, self.revision()),
            // etcd validates these only since 3.6; an unknown target crashes 3.5.
            sort_order: self.pick(&[0, 0, 1, 2]),
            sort_target: self.rarely(2, self.random.below(5) as i32),
            serializable: self.random.one_in(3),
            keys_only: self.random.one_in(5),
            count_only: self.random.one_in(8),
            min_mod_revision: self.rarely(12, self.revision()),
            max_mod_revision: self.rarely(12, self.revision()),
            min_create_revision: self.rarely(12, self.revision()),
            max_create_revision: self.rarely(12, self.revision()),
        }
    }

    pub(super) fn put(&self) -> PutRequest {
        let ignore_value = self.random.one_in(12);
        PutRequest {
            key: self.key(),
            value: self.rarely(if ignore_value { 5 } else { 1 }, self.value()),
            lease: self.rarely(5, self.lease() * self.pick(&[1, 1, 1, 1, -1])),
            prev_kv: self.random.one_in(2),
            ignore_value,
            ignore_lease: self.random.one_in(12),
        }
    }

    pub(super) fn delete(&self) -> DeleteRangeRequest {
        let (key, range_end) = (self.key(), self.rarely(3, self.key()));
        DeleteRangeRequest { key, range_end, prev_kv: self.random.one_in(2) }
    }

    fn compare(&self) -> Compare {
        let (key, range_end) = (self.key(), self.rarely(4, self.key()));
        let (result, target) = (self.random.below(4) as i32, self.random.below(5) as i32);
        let mut compare = Compare { result, target, key, range_end, ..Compare::default() };
        match target {
            CompareTarget::VERSION => compare.version = self.pick(&[-1, 0, 1, 2, 3]),
            CompareTarget::CREATE => compare.create_revision = self.rarely(2, self.revision()),
            CompareTarget::MOD => compare.mod_revision = self.rarely(2, self.revision()),
            CompareTarget::VALUE => compare.value = self.value(),
            _ => compare.lease = self.rarely(2, self.lease()),
        }
        compare
    }

    pub(super) fn txn(&self, depth: u64, may_delete: bool) -> TxnRequest {
        let compares = self.random.below(3) + self.rarely(60, 124);
        let cycle = [self.compare(), self.compare()].into_iter().cycle();
        TxnRequest {
            compare: cycle.take(compares as usize).collect(),
            success: self.branch(depth, may_delete),
            failure: self.branch(depth, may_delete),
        }
    }

    /// Leaves out the two ways in which etcd lets a branch both put and delete a key.
    fn branch(&self, depth: u64, may_delete: bool) -> Vec<RequestOp> {
        let mut is_first = may_delete;
        let operation = |_| match (self.random.below(100), self.delete()) {
            (0, _) => RequestOp::default(),
            (..15, _) if depth > 0 => self.txn(depth - 1, std::mem::take(&mut is_first)).into(),
            (..30, delete) if may_delete && delete.range_end != "\0" => delete.into(),
            (..60, _) => self.put().into(),
            _ => {
                // Only inside a transaction, etcd may report a negative revision as compacted.
                let range = self.range();
                RangeRequest { revision: range.revision.max(0), ..range }.into()
            }
        };
        (0..self.random.below(5)).map(operation).collect()
    }

    pub(super) fn watch(&self) -> WatchCreateRequest {
        let RangeRequest { key, range_end, .. } = self.range();
        WatchCreateRequest {
            key,
            range_end,
            // A watch that starts in the future gets no progress, which ends the comparison.
            start_revision: self.revision().min(self.revision),
            filters: (0..2).filter(|_| self.random.one_in(5)).collect(),
            prev_kv: self.random.one_in(2),
            watch_id: self.rarely(3, 7),
            ..WatchCreateRequest::default()
        }
    }
}
