//! The header of the log's file: its format, and the node and cluster that own it.

use aspen_core::{ClusterId, NodeId};
use redb::{Database, ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};

use super::{LogError, row};

/// Entries: sequence → value of [`row::encode_entry`].
pub(super) const ENTRIES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("entries");
/// Vote, committed position and purge marker of each group.
pub(super) const METADATA: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("metadata");
const HEADER: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("header");

/// Bytes of an encoded [`FileOwner`].
pub(super) const OWNER_BYTES: usize = 24;

const FORMAT_KEY: &str = "aspen_log_format";
const OWNER_KEY: &str = "stamp";
const PASS_KEY: &str = "journal_pass";

/// An empty log would let the node vote again in terms in which it has voted.
const LOST: &str = "the file has lost its votes and entries";

/// The format that this program writes, and the newest that it reads.
pub(super) const FORMAT: u32 = 1;

/// The owner of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileOwner {
    pub(super) cluster: ClusterId,
    pub(super) node: NodeId,
}

impl FileOwner {
    pub(super) fn encode(self) -> Vec<u8> {
        [self.cluster.as_bytes().as_slice(), &self.node.get().to_be_bytes()].concat()
    }

    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        let (cluster, node) = body.split_first_chunk()?;
        let node = NodeId::new(u64::from_be_bytes(node.try_into().ok()?));
        Some(Self { cluster: ClusterId::new(*cluster), node })
    }

    /// Refuses another owner.
    pub(super) fn check(self, wanted: Self) -> Result<(), LogError> {
        if self == wanted {
            return Ok(());
        }
        Err(LogError::Incompatible(format!(
            "the file belongs to node {} of cluster {}, not to node {} of cluster {}; start the \
             node with its own data directory",
            self.node, self.cluster, wanted.node, wanted.cluster
        )))
    }
}

/// Creates the tables of a new file. One that `had_tables` and has none has lost them: redb before
/// 4.6 could repair a damaged file into an empty one.
pub(super) fn initialize(database: &Database, had_tables: bool) -> Result<(), LogError> {
    let transaction = database.begin_write()?;
    if transaction.list_tables()?.next().is_none() {
        if had_tables {
            transaction.abort()?;
            return Err(LogError::Corrupt(LOST.to_owned()));
        }
        transaction.open_table(ENTRIES)?;
        transaction.open_table(METADATA)?;
        put(&transaction, FORMAT_KEY, &FORMAT.to_be_bytes())?;
    } else {
        transaction.abort()?;
        return Ok(());
    }
    Ok(transaction.commit()?)
}

/// Checks the format and reads the owner.
pub(super) fn read(transaction: &ReadTransaction) -> Result<Option<FileOwner>, LogError> {
    let corrupt = |what: &str| LogError::Corrupt(format!("header: {what}"));
    let format = find(transaction, FORMAT_KEY)?.ok_or_else(|| corrupt("missing format version"))?;
    let format =
        format.try_into().map(u32::from_be_bytes).map_err(|_| corrupt("invalid format version"))?;
    if format != FORMAT {
        return Err(LogError::Incompatible(format!(
            "the file has log format {format} and this program reads format {FORMAT}; run the \
             version of the program that wrote it"
        )));
    }
    let Some(owner) = find(transaction, OWNER_KEY)? else { return Ok(None) };
    FileOwner::decode(&owner).map(Some).ok_or_else(|| corrupt("invalid owner stamp"))
}

/// Writes the owner.
pub(super) fn write(transaction: &WriteTransaction, owner: FileOwner) -> Result<(), LogError> {
    put(transaction, OWNER_KEY, &owner.encode())
}

/// The last pass of the journal whose rows the file has; 0 before the first.
pub(super) fn read_pass(transaction: &ReadTransaction) -> Result<u64, LogError> {
    let Some(pass) = find(transaction, PASS_KEY)? else { return Ok(0) };
    let pass = pass.try_into().map(u64::from_be_bytes);
    pass.map_err(|_| LogError::Corrupt("header: bad journal pass".to_owned()))
}

/// Records that with this transaction the file has all rows of a journal pass.
pub(super) fn write_pass(transaction: &WriteTransaction, pass: u64) -> Result<(), LogError> {
    put(transaction, PASS_KEY, &pass.to_be_bytes())
}

fn put(transaction: &WriteTransaction, key: &str, body: &[u8]) -> Result<(), LogError> {
    let value = row::seal(key.as_bytes(), body);
    transaction.open_table(HEADER)?.insert(key, value.as_slice())?;
    Ok(())
}

fn find(transaction: &ReadTransaction, key: &str) -> Result<Option<Vec<u8>>, LogError> {
    let table = transaction.open_table(HEADER)?;
    let Some(value) = table.get(key)? else { return Ok(None) };
    row::unseal(key.as_bytes(), value.value()).map(|body| Some(body.to_vec()))
}

/// Rewrites the format of a file, for tests.
#[cfg(test)]
pub(super) fn write_format(database: &Database, format: u32) -> Result<(), LogError> {
    let transaction = database.begin_write()?;
    put(&transaction, FORMAT_KEY, &format.to_be_bytes())?;
    Ok(transaction.commit()?)
}
