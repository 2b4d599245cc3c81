//! Transactions as etcd's `concurrency.STM` runs them, at its level `Serializable`.

use crate::keys::{Keys, Random};
use etcd_client::{Compare, CompareOp, Error, KvClient, Txn, TxnOp, TxnOpResponse};
use std::collections::BTreeSet;

/// Reads `count` random keys and sets as many: the one that it has read, or several others. Retries
/// at once until it commits, and returns the number of attempts.
pub async fn run(
    client: &mut KvClient,
    keys: &Keys,
    random: &mut Random,
    count: usize,
) -> Result<u32, Error> {
    let reads = pick(keys, random, count);
    let writes = if count == 1 { reads.clone() } else { pick(keys, random, count) };
    let gets: Vec<_> = reads.iter().map(|key| TxnOp::get(key.clone(), None)).collect();
    let puts: Vec<_> = writes.into_iter().map(|key| TxnOp::put(key, keys.value(), None)).collect();
    let mut response = client.txn(Txn::new().and_then(gets.clone())).await?;
    let mut attempts = 0;
    loop {
        attempts += 1;
        let compares: Vec<_> = reads.iter().zip(response.op_responses()).map(unchanged).collect();
        // A failed attempt reads the keys for the next one, which saves a request.
        let txn = Txn::new().when(compares).and_then(puts.clone()).or_else(gets.clone());
        response = client.txn(txn).await?;
        if response.succeeded() {
            return Ok(attempts);
        }
    }
}

/// A set, because etcd rejects a transaction that puts a key twice.
fn pick(keys: &Keys, random: &mut Random, count: usize) -> BTreeSet<Vec<u8>> {
    (0..count).map(|_| keys.key(keys.pick(random))).collect()
}

fn unchanged((key, read): (&Vec<u8>, TxnOpResponse)) -> Compare {
    let revision = match read {
        TxnOpResponse::Get(found) => found.kvs().first().map_or(0, |kv| kv.mod_revision()),
        _ => 0,
    };
    Compare::mod_revision(key.clone(), CompareOp::Equal, revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::distribution::Distribution;

    #[test]
    fn a_key_that_is_picked_twice_is_used_once() {
        let picked =
            |count| pick(&Keys::new(count, 1, Distribution::Uniform), &mut Random::new(1), 10);
        assert_eq!([picked(1).len(), picked(1_000_000).len()], [1, 10]);
    }
}
