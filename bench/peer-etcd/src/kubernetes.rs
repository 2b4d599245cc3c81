//! The requests of Kubernetes' API server, which depend on earlier responses.

use crate::keys::Keys;
use etcd_client::{Compare, CompareOp, Error, GetOptions, KvClient, Txn, TxnOp, TxnOpResponse};

const PAGE_KEYS: u64 = 500;

/// What one client remembers.
#[derive(Default)]
pub struct ApiServer {
    /// The revision of its object, or of its list.
    revision: i64,
    /// The first key of the next page.
    next: Vec<u8>,
    listed: u64,
}

impl ApiServer {
    /// Replaces the client's own key.
    pub async fn update(&mut self, kv: &mut KvClient, keys: &Keys, own: u64) -> Result<(), Error> {
        self.revision = update(kv, keys, own % keys.count(), self.revision).await?;
        Ok(())
    }

    /// Reads the next page of all keys at one revision, and checks its count.
    pub async fn list(&mut self, kv: &mut KvClient, keys: &Keys) -> Result<(), Error> {
        let options = GetOptions::new().with_range(keys.key(keys.count()));
        let options = options.with_limit(PAGE_KEYS as i64).with_revision(self.revision);
        let page = kv.get(self.next.clone().max(keys.key(0)), Some(options)).await?;
        if page.count() as u64 != keys.count() - self.listed {
            return Err(Error::InvalidArgs(format!("wrong count {}", page.count())));
        }
        if self.revision == 0 {
            self.revision = page.header().map_or(0, |header| header.revision());
        }
        self.listed += PAGE_KEYS;
        match page.kvs().last().filter(|_| page.more()) {
            Some(last) => self.next = [last.key(), &[0]].concat(),
            None => *self = Self::default(),
        }
        Ok(())
    }
}

/// Replaces a key if it is unchanged, and otherwise reads it and retries. Returns its new revision.
pub async fn update(
    kv: &mut KvClient,
    keys: &Keys,
    index: u64,
    mut revision: i64,
) -> Result<i64, Error> {
    let key = keys.key(index);
    loop {
        let txn = Txn::new()
            .when([Compare::mod_revision(key.clone(), CompareOp::Equal, revision)])
            .and_then([TxnOp::put(key.clone(), keys.value(), None)])
            .or_else([TxnOp::get(key.clone(), None)]);
        let response = kv.txn(txn).await?;
        let Some(TxnOpResponse::Get(found)) = response.op_responses().pop() else {
            return Ok(response.header().map_or(0, |header| header.revision()));
        };
        revision = found.kvs().first().map_or(0, |kv| kv.mod_revision());
    }
}
