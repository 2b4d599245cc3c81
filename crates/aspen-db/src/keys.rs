//! Reads and writes of keys and values as bytes.

use std::time::Duration;

use aspen_core::{
    Key, KeyValueStore, Operation, OperationResult, ReadRequest, TransactionOutcome, Value,
    WriteCommand,
};
use aspen_layers::{Deleted, PlainDeletion};
use bytes::Bytes;

use crate::bounds::{byte_range, prefix_range};
use crate::scan::Source;
use crate::{Aspen, KeyBounds, Result, Scan};

impl Aspen {
    /// Returns the value of a key, or `None` if it does not exist.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        let mut reply = self.if_open()?.client().read(ReadRequest::one(self.key(key)?)).await?;
        Ok(reply.values.pop().flatten().map(|entry| entry.value.into_bytes()))
    }

    /// Sets the value of a key, and removes its TTL if it has one.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        let (key, value) = (self.key_to_write(key).await?, to_value(value)?);
        self.write(WriteCommand::Set { key, value }).await.map(drop)
    }

    /// Sets a key that is deleted after `ttl`, which is at least one second. Time during which the
    /// store is stopped counts too.
    pub async fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<()> {
        let (key, value, ttl_ms) =
            (self.key_to_write(key).await?, to_value(value)?, to_millis(ttl));
        let operations = vec![Operation::PutTtl { key, value, ttl_ms }];
        self.write(WriteCommand::Batch { operations }).await.map(drop)
    }

    /// Sets a key only if it does not exist. Returns whether it was set.
    pub async fn put_if_absent(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool> {
        let (key, value) = (self.key_to_write(key).await?, to_value(value)?);
        Ok(self.write(WriteCommand::CompareAndSwap { key, expected: None, value }).await?.succeeded)
    }

    /// Sets a key only if its value is `expected`, and keeps its TTL. Returns whether it was set.
    #[doc(alias = "cas")]
    pub async fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        expected: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool> {
        let (key, expected, value) =
            (self.key_to_write(key).await?, to_value(expected)?, to_value(value)?);
        let swap = aspen_core::Transaction::swap(key, expected, value);
        Ok(self.write(WriteCommand::Transaction(swap)).await?.succeeded)
    }

    /// Deletes a key. Returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        let outcome =
            self.write(WriteCommand::Delete { key: self.key_to_write(key).await? }).await?;
        Ok(matches!(outcome.results[..], [OperationResult::Deleted { count: 1.. }]))
    }

    /// Deletes every plain key that starts with a prefix, atomically; at most 100,000 of each
    /// shard. Tables and other layers stay, unless the prefix is this handle's
    /// [namespace](Aspen::namespace), which is then cleared. A larger namespace is cleared in
    /// batches; if that is interrupted, call it again.
    ///
    /// # Errors
    /// If the prefix is empty, names a layer's keys, or covers another namespace's layers.
    pub async fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<()> {
        let deletion = self.plain_deletion(prefix.as_ref())?;
        match (deletion.is_namespace(), deletion.command(self.if_open()?.client()).await?) {
            (true, command) => self.delete_in_batches(command).await,
            (false, command) => self.write(command).await.map(drop),
        }
    }

    pub(crate) async fn delete_in_batches(&self, command: WriteCommand) -> Result<()> {
        Ok(Deleted::in_batches(self.if_open()?.client(), command).await.map(drop)?)
    }

    pub(crate) fn plain_deletion(&self, prefix: &[u8]) -> Result<PlainDeletion> {
        Ok(PlainDeletion::new(&self.layers.namespace, prefix_range(prefix))?)
    }

    /// Reads the keys in a range, such as `"a".."m"`, with their values.
    pub fn range(&self, range: impl KeyBounds<Key: AsRef<[u8]>>) -> Scan<Bytes, Bytes> {
        Scan::bytes(Source::Latest(self.clone()), self.clamp(byte_range(range)))
    }

    /// Reads the keys that start with a prefix, with their values. An empty prefix reads all.
    #[doc(alias = "scan")]
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Scan<Bytes, Bytes> {
        Scan::bytes(Source::Latest(self.clone()), self.clamp(prefix_range(prefix)))
    }

    pub(crate) async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome> {
        Ok(self.if_open()?.client().write(command).await?)
    }
}

pub(crate) fn to_key(key: impl AsRef<[u8]>) -> Result<Key> {
    Ok(Key::new(Bytes::copy_from_slice(key.as_ref()))?)
}

pub(crate) fn to_value(value: impl AsRef<[u8]>) -> Result<Value> {
    Ok(Value::new(Bytes::copy_from_slice(value.as_ref()))?)
}

/// Rounds up, so that nothing expires early.
pub(crate) fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
