//! The names, encryption and quota of one ticket's records.
//!
//! Other tickets may be able to read a record, but not the data that its response quotes. It is
//! therefore encrypted, with its authentication tag as the nonce (the SIV construction). Servers
//! of different releases read each other's records, so a library's cipher would be a second format.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    Compare, InvalidRequest, Key, KeyRange, KeyValue, KeyValueStore, Operation, OperationResult,
    Revision, ShardId, Transaction, Value, WriteCommand, codec,
};
use aspen_text::text::hex;
use blake3::{Hash, Hasher};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::problem::{Code, Result};

/// Follows a ticket's prefix, and sorts after all keys in UTF-8.
const RECORD_PREFIX: &[u8] = b"\xffidempotency/";
const RECORD_TTL_MS: u64 = 10 * 60 * 1_000;

/// For each shard and minute. Records count as leases, and this keeps them below a scope's quota.
const IDEMPOTENCY_RECORDS_MAX: u32 = 20_000;
const QUOTA_PERIOD: Duration = Duration::from_secs(60);

pub(crate) struct Records {
    name_key: [u8; 32],
    tag_key: [u8; 32],
    cipher_key: [u8; 32],
    /// The start of each shard's period, and the records since then.
    created: Mutex<BTreeMap<Option<ShardId>, (Instant, u32)>>,
}

pub(super) fn record_range(scope: &KeyRange) -> KeyRange {
    KeyRange::prefix([&scope.start, RECORD_PREFIX].concat())
}

pub(super) fn record_key(scope: &KeyRange, name: &[u8; 16]) -> Result<Key> {
    let key = Key::new([&scope.start, RECORD_PREFIX, hex(name).as_bytes()].concat());
    Ok(key.map_err(InvalidRequest::from)?)
}

/// Runs a put unless its key exists, and returns the existing entry.
pub(super) async fn create(
    store: &dyn KeyValueStore,
    key: &Key,
    put: Operation,
) -> Result<Option<KeyValue>> {
    let transaction = Transaction {
        compares: vec![Compare::mod_revision(key.clone(), Revision::ZERO)],
        success: vec![put],
        failure: vec![Operation::Get { key: key.clone() }],
        ..Transaction::default()
    };
    match store.write(WriteCommand::Transaction(transaction)).await?.results.pop() {
        Some(OperationResult::Get(existing)) => Ok(existing),
        _ => Ok(None),
    }
}

impl Records {
    pub(crate) fn new(secret: &[u8]) -> Self {
        Self {
            name_key: blake3::derive_key("aspen idempotency 1 name", secret),
            tag_key: blake3::derive_key("aspen idempotency 1 tag", secret),
            cipher_key: blake3::derive_key("aspen idempotency 1 cipher", secret),
            created: Mutex::default(),
        }
    }

    pub(super) fn name_of(&self, idempotency_key: &str) -> [u8; 16] {
        let hash = blake3::keyed_hash(&self.name_key, idempotency_key.as_bytes());
        std::array::from_fn(|index| hash.as_bytes()[index])
    }

    /// Counts a new record in each shard, unless one has reached its quota.
    pub(super) fn count(&self, shards: [Option<ShardId>; 2]) -> Result<()> {
        let (mut created, now) = (self.created.lock(), runtime::now());
        created.retain(|_, (start, _)| now < *start + QUOTA_PERIOD);
        let counts = shards.map(|shard| created.get(&shard).map_or(0, |(_, count)| *count));
        if counts.iter().any(|count| *count >= IDEMPOTENCY_RECORDS_MAX) {
            return Err(Code::Overloaded.because(format!(
                "the ticket is at its limit of {IDEMPOTENCY_RECORDS_MAX} records per shard and \
                 minute (IDEMPOTENCY_RECORDS_MAX); retry"
            )));
        }
        shards.into_iter().for_each(|shard| created.entry(shard).or_insert((now, 0)).1 += 1);
        Ok(())
    }

    pub(super) fn put(&self, key: &Key, content: &impl Serialize) -> Result<Operation> {
        let value = self.seal(key, content)?;
        Ok(Operation::PutTtl { key: key.clone(), value, ttl_ms: RECORD_TTL_MS })
    }

    fn seal(&self, key: &Key, content: &impl Serialize) -> Result<Value> {
        let plain = codec::encode(content).map_err(|error| Code::Internal.because(error))?;
        let tag = *self.tag(key, &plain).as_bytes();
        let value = Value::new([&tag[..], &self.cipher(&tag, &plain)].concat());
        Ok(value.map_err(InvalidRequest::from)?)
    }

    pub(super) fn open<T: DeserializeOwned>(&self, key: &Key, value: &Value) -> Result<T> {
        let plain = value.as_bytes().split_first_chunk::<32>().and_then(|(tag, sealed)| {
            Some(self.cipher(tag, sealed)).filter(|plain| self.tag(key, plain) == *tag)
        });
        let content = plain.and_then(|plain| codec::decode(&plain).ok());
        content.ok_or_else(|| Code::Internal.because(format!("the record {key} was overwritten")))
    }

    fn tag(&self, key: &Key, plain: &[u8]) -> Hash {
        let key = blake3::hash(key.as_bytes());
        Hasher::new_keyed(&self.tag_key).update(key.as_bytes()).update(plain).finalize()
    }

    fn cipher(&self, tag: &[u8; 32], input: &[u8]) -> Vec<u8> {
        let mut output = vec![0; input.len()];
        Hasher::new_keyed(&self.cipher_key).update(tag).finalize_xof().fill(&mut output);
        output.iter_mut().zip(input).for_each(|(output, input)| *output ^= input);
        output
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::idempotency::{Answer, Claim};

    #[test]
    fn records_keep_their_format_and_open_only_for_their_ticket_and_key() {
        let (records, key) = (Records::new(b"ticket"), Key::try_from("k").unwrap());
        let answer = Answer::with_revision(json!({}), "id", Vec::new()).with_etag();
        let sealed = records.seal(&key, &answer).unwrap();
        assert_eq!(records.open::<Answer>(&key, &sealed).unwrap(), answer);
        assert!(Records::new(b"other").open::<Answer>(&key, &sealed).is_err());
        assert!(records.open::<Answer>(&Key::try_from("other").unwrap(), &sealed).is_err());
        let claim = codec::encode(&Claim { request_hash: [7; 32], response_key: key }).unwrap();
        assert_eq!(hex(&claim), "07".repeat(32) + "016b");
        let (tag, rest) = sealed.as_bytes().split_at(32);
        assert_eq!(
            [hex(&records.name_of("a")), hex(tag), hex(rest)],
            [
                "a7a668c37cf532816d38b8453f51982d",
                "9e02dcc38825ab957243950e2c5dff3c42bb374c61d19f2ab89b70735f0c4859",
                "3dd1bb2aef11652da700570ec223cb37c8fb03"
            ]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn the_quota_applies_to_each_shard_and_minute() {
        let records = Records::new(b"ticket");
        let [full, other] = [0, 1].map(|shard| Some(ShardId::new(shard)));
        (0..IDEMPOTENCY_RECORDS_MAX / 2).for_each(|_| records.count([full, full]).unwrap());
        assert_eq!(records.count([other, full]).unwrap_err().code, Code::Overloaded);
        records.count([other, other]).unwrap();
        runtime::sleep(QUOTA_PERIOD).await;
        records.count([full, full]).unwrap();
    }
}
