//! Validation of requests, in etcd's order, and their translation into replicated steps.

use std::collections::BTreeSet;

use aspen_core::etcd::{Condition, Keys, Operand, Step};
use aspen_core::{CompareOperator, Key, TRANSACTION_OPERATIONS_MAX};
use bytes::Bytes;

use crate::error::{Error, Result, require};
use crate::proto::{
    self, Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest,
    RequestOp, SortOrder, SortTarget, TxnRequest,
};

/// The member of a [`RequestOp`] that is set.
pub(super) enum Operation<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

impl RequestOp {
    pub(super) fn operation(&self) -> Result<Operation<'_>> {
        let Self { request_range, request_put, request_delete_range, request_txn } = self;
        match (request_range, request_put, request_delete_range, request_txn) {
            (Some(range), None, None, None) => Ok(Operation::Range(range)),
            (None, Some(put), None, None) => Ok(Operation::Put(put)),
            (None, None, Some(delete), None) => Ok(Operation::Delete(delete)),
            (None, None, None, Some(txn)) => Ok(Operation::Txn(txn)),
            (None, None, None, None) => Err(Error::KEY_NOT_FOUND),
            _ => Err(Error::invalid("an operation of a transaction has more than one request")),
        }
    }
}

pub(super) fn check_range(request: &RangeRequest) -> Result<()> {
    require(!request.key.is_empty(), Error::EMPTY_KEY)?;
    require((0..=SortOrder::DESCEND).contains(&request.sort_order), Error::INVALID_SORT)?;
    require((0..=SortTarget::VALUE).contains(&request.sort_target), Error::INVALID_SORT)
}

pub(super) fn put(request: &PutRequest) -> Result<Step> {
    require(!request.key.is_empty(), Error::EMPTY_KEY)?;
    require(!request.ignore_value || request.value.is_empty(), Error::VALUE_PROVIDED)?;
    require(!request.ignore_lease || request.lease == 0, Error::LEASE_PROVIDED)?;
    Ok(Step::Put {
        key: Key::new(request.key.clone()).map_err(Error::invalid)?,
        value: (!request.ignore_value).then(|| request.value.clone()),
        lease: (!request.ignore_lease).then(|| proto::lease(request.lease)),
    })
}

pub(super) fn delete(request: &DeleteRangeRequest) -> Result<Step> {
    require(!request.key.is_empty(), Error::EMPTY_KEY)?;
    Ok(Step::Delete(Keys::new(&request.key, &request.range_end)))
}

pub(super) fn condition(compare: &Compare) -> Result<Condition> {
    require(!compare.key.is_empty(), Error::EMPTY_KEY)?;
    let operator = match compare.result {
        CompareResult::EQUAL => CompareOperator::Equal,
        CompareResult::GREATER => CompareOperator::Greater,
        CompareResult::LESS => CompareOperator::Less,
        CompareResult::NOT_EQUAL => CompareOperator::NotEqual,
        other => return Err(Error::invalid(format!("unknown compare result {other}"))),
    };
    let operand = match compare.target {
        CompareTarget::VERSION => Operand::Version(compare.version),
        CompareTarget::CREATE => Operand::Create(compare.create_revision),
        CompareTarget::MOD => Operand::Mod(compare.mod_revision),
        CompareTarget::VALUE => Operand::Value(compare.value.clone()),
        CompareTarget::LEASE => Operand::Lease(compare.lease),
        other => return Err(Error::invalid(format!("unknown compare target {other}"))),
    };
    Ok(Condition { keys: Keys::new(&compare.key, &compare.range_end), operator, operand })
}

pub(super) fn txn(request: &TxnRequest, operations_max: usize) -> Result<Vec<Step>> {
    let steps = flatten(request, operations_max)?;
    require(steps.len() <= TRANSACTION_OPERATIONS_MAX, Error::TOO_MANY_OPERATIONS)?;
    Writes::of(&request.success)?;
    Writes::of(&request.failure)?;
    Ok(steps)
}

fn flatten(request: &TxnRequest, operations_max: usize) -> Result<Vec<Step>> {
    let TxnRequest { compare, success, failure } = request;
    let longest = compare.len().max(success.len()).max(failure.len());
    let nested_max = operations_max.checked_sub(longest).ok_or(Error::TOO_MANY_OPERATIONS)?;
    let conditions = compare.iter().map(condition).collect::<Result<_>>()?;
    let (mut success, failure) = (branch(success, nested_max)?, branch(failure, nested_max)?);
    if !failure.is_empty() {
        success.push(Step::Skip(failure.len() as u32));
    }
    let choice = Step::If { conditions, skip: success.len() as u32 };
    Ok([choice].into_iter().chain(success).chain(failure).collect())
}

fn branch(operations: &[RequestOp], nested_max: usize) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    for operation in operations {
        match operation.operation()? {
            Operation::Range(range) => {
                check_range(range)?;
                steps.extend(proto::revision(range.revision).map(Step::CheckRevision));
            }
            Operation::Put(request) => steps.push(put(request)?),
            Operation::Delete(request) => steps.push(delete(request)?),
            Operation::Txn(nested) => steps.extend(flatten(nested, nested_max)?),
        }
    }
    Ok(steps)
}

/// What a branch may write. A key that it puts must not be put or deleted elsewhere in it.
///
/// Like etcd, this overlooks deletes to the end of the keyspace, and a delete in a nested
/// transaction that follows the nested put. Programs that rely on that keep working.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletes: Vec<&'a DeleteRangeRequest>,
}

impl<'a> Writes<'a> {
    fn of(operations: &'a [RequestOp]) -> Result<Self> {
        let mut writes = Self::default();
        writes.deletes.extend(operations.iter().flat_map(|it| it.request_delete_range.as_deref()));
        for nested in operations.iter().flat_map(|it| &it.request_txn) {
            let (success, failure) = (Self::of(&nested.success)?, Self::of(&nested.failure)?);
            success.puts.union(&failure.puts).try_for_each(|key| writes.put(key))?;
            writes.deletes.extend(success.deletes.into_iter().chain(failure.deletes));
        }
        operations.iter().flat_map(|it| &it.request_put).try_for_each(|it| writes.put(&it.key))?;
        Ok(writes)
    }

    fn put(&mut self, key: &'a Bytes) -> Result<()> {
        let is_deleted = self.deletes.iter().any(|delete| match delete.range_end.is_empty() {
            true => delete.key == key,
            false => (&delete.key..&delete.range_end).contains(&key),
        });
        require(!is_deleted && self.puts.insert(key), Error::DUPLICATE_KEY)
    }
}
