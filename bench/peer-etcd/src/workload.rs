//! One operation of each workload.

use crate::keys::{Keys, Random};
use crate::stm;
use etcd_client::{Compare, CompareOp, Error, GetOptions, KvClient, Txn, TxnOp};

/// Keys that one scan returns.
const SCAN_KEYS: u64 = 100;

/// What a client does again and again.
#[derive(Clone, Copy)]
pub enum Workload {
    /// Write one key.
    Put,
    /// Read one key; see every write acknowledged before.
    GetLinearizable,
    /// Read one key from the member asked, however old its answer.
    GetStale,
    /// Read 100 neighbouring keys.
    Scan100,
    /// Read one key and write it unless it changed meanwhile; repeated until it is written.
    Cas,
    /// Four reads, linearizable, for every write.
    Mixed,
    /// Read one key and write it, in a transaction.
    Txn1r1w,
    /// Read ten keys and write ten others, in a transaction.
    Txn10r10w,
    /// 50% linearizable reads, 50% puts.
    YcsbA,
    /// 95% linearizable reads, 5% puts.
    YcsbB,
    /// Linearizable reads only.
    YcsbC,
    /// 50% linearizable reads, 50% read-modify-write transactions.
    YcsbF,
    /// Write one key and wait until a watch of it tells.
    Watch,
    /// Kubernetes' update transaction.
    Update,
    /// One page of a list of all keys.
    List,
    /// An update of any key, until three watches of all keys have its event.
    Kubernetes,
}

const NAMES: [(&str, Workload); 16] = [
    ("put", Workload::Put),
    ("get-linearizable", Workload::GetLinearizable),
    ("get-stale", Workload::GetStale),
    ("scan-100", Workload::Scan100),
    ("cas", Workload::Cas),
    ("mixed", Workload::Mixed),
    ("txn-1r1w", Workload::Txn1r1w),
    ("txn-10r10w", Workload::Txn10r10w),
    ("ycsb-a", Workload::YcsbA),
    ("ycsb-b", Workload::YcsbB),
    ("ycsb-c", Workload::YcsbC),
    ("ycsb-f", Workload::YcsbF),
    ("watch", Workload::Watch),
    ("update", Workload::Update),
    ("list", Workload::List),
    ("kubernetes", Workload::Kubernetes),
];

impl std::str::FromStr for Workload {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = NAMES.iter().find(|(known, _)| *known == name);
        found.map(|(_, workload)| *workload).ok_or_else(|| format!("no workload `{name}`"))
    }
}

impl std::fmt::Display for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = NAMES.iter().find(|(_, known)| *known as u8 == *self as u8);
        f.write_str(name.map_or("", |(name, _)| name))
    }
}

impl Workload {
    /// Returns whether it is one of YCSB's workloads.
    pub fn is_ycsb(self) -> bool {
        matches!(self, Self::YcsbA | Self::YcsbB | Self::YcsbC | Self::YcsbF)
    }

    /// Does one operation. Returns the number of attempts if it was a transaction or a swap.
    pub async fn run(
        self,
        client: &mut KvClient,
        keys: &Keys,
        random: &mut Random,
    ) -> Result<Option<u32>, Error> {
        let index = keys.pick(random);
        let done = match self.choose(random) {
            Self::Cas => return cas(client, keys, index).await.map(Some),
            Self::Txn1r1w | Self::YcsbF => {
                return stm::run(client, keys, random, 1).await.map(Some);
            }
            Self::Txn10r10w => return stm::run(client, keys, random, 10).await.map(Some),
            Self::Put | Self::Mixed | Self::YcsbA | Self::YcsbB => put(client, keys, index).await,
            Self::GetLinearizable | Self::YcsbC => get(client, keys, index, None).await,
            Self::GetStale => {
                get(client, keys, index, Some(GetOptions::new().with_serializable())).await
            }
            Self::Scan100 => scan(client, keys, index).await,
            Self::Watch | Self::Update | Self::List | Self::Kubernetes => {
                Err(Error::InvalidArgs(format!("`{self}` needs a client with state")))
            }
        };
        done.map(|()| None)
    }

    /// Replaces a share of the operations of a mixed workload by reads.
    fn choose(self, random: &mut Random) -> Self {
        let reads_percent = match self {
            Self::YcsbA | Self::YcsbF => 50,
            Self::Mixed => 80,
            Self::YcsbB => 95,
            _ => return self,
        };
        if random.next() % 100 < reads_percent { Self::GetLinearizable } else { self }
    }
}

async fn put(client: &mut KvClient, keys: &Keys, index: u64) -> Result<(), Error> {
    client.put(keys.key(index), keys.value(), None).await.map(|_| ())
}

async fn get(
    client: &mut KvClient,
    keys: &Keys,
    index: u64,
    options: Option<GetOptions>,
) -> Result<(), Error> {
    client.get(keys.key(index), options).await.map(|_| ())
}

/// With an open end etcd counts the whole rest of the key space, eight times slower; the exact end
/// is its best case.
async fn scan(client: &mut KvClient, keys: &Keys, index: u64) -> Result<(), Error> {
    let first = index.min(keys.count().saturating_sub(SCAN_KEYS));
    let options = GetOptions::new().with_range(keys.key(first + SCAN_KEYS));
    client.get(keys.key(first), Some(options)).await.map(|_| ())
}

async fn cas(client: &mut KvClient, keys: &Keys, index: u64) -> Result<u32, Error> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let found = client.get(keys.key(index), None).await?;
        let revision = found.kvs().first().map_or(0, |kv| kv.mod_revision());
        let unchanged = Compare::mod_revision(keys.key(index), CompareOp::Equal, revision);
        let put = TxnOp::put(keys.key(index), keys.value(), None);
        if client.txn(Txn::new().when([unchanged]).and_then([put])).await?.succeeded() {
            return Ok(attempts);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_read_and_print_the_same() {
        for (name, workload) in NAMES {
            assert_eq!(workload.to_string(), name);
            assert_eq!(name.parse::<Workload>().map(|w| w.to_string()), Ok(name.to_string()));
        }
        assert!("nothing".parse::<Workload>().is_err());
    }
}
