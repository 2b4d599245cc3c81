//! The table of keys, and the operations on it.

use crate::connections::connect;
use crate::drive::Operation;
use crate::keys::{Keys, Random};
use crate::node::LOG_FILE_BYTES;
use hiqlite::{Client, Error, Params};

/// Without a rowid, an operation searches one B-tree instead of two.
const CREATE: &str =
    "CREATE TABLE IF NOT EXISTS kv (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID";
const PUT: &str = "INSERT INTO kv VALUES (?, ?) ON CONFLICT DO UPDATE SET value = excluded.value";
const GET: &str = "SELECT value FROM kv WHERE key = ?";
/// The size of one transaction of the load, which must fit in one log file.
const TRANSACTION_BYTES: usize = LOG_FILE_BYTES as usize / 4;
/// An upper bound on the bytes that a put adds to its value in the log.
const PUT_OVERHEAD_BYTES: usize = 256;

/// Writes a random key.
pub struct Put(pub Client);

impl Operation for Put {
    type Error = Error;

    async fn run(&mut self, keys: &Keys, random: &mut Random) -> Result<Option<u32>, Error> {
        self.0.execute(PUT, key_and_value(keys, keys.pick(random))).await.map(|_| None)
    }
}

/// Reads a random key, after the leader has confirmed its leadership with a majority.
pub struct Get(pub Client);

impl Operation for Get {
    type Error = Error;

    async fn run(&mut self, keys: &Keys, random: &mut Random) -> Result<Option<u32>, Error> {
        let key = keys.key(keys.pick(random));
        self.0.query_consistent(GET, vec![key.into()]).await.map(|_| None)
    }
}

/// Creates the table and writes all keys.
pub async fn load(endpoints: &[String], keys: &Keys) -> Result<(), Error> {
    let client = connect(endpoints).await?;
    client.execute(CREATE, Params::new()).await?;
    let step = TRANSACTION_BYTES.div_ceil(keys.value().len() + PUT_OVERHEAD_BYTES);
    for first in (0..keys.count()).step_by(step) {
        let puts = (first..keys.count()).take(step).map(|index| (PUT, key_and_value(keys, index)));
        for written in client.txn(puts).await? {
            written?;
        }
    }
    Ok(())
}

fn key_and_value(keys: &Keys, index: u64) -> Params {
    vec![keys.key(index).into(), keys.value().into()]
}
