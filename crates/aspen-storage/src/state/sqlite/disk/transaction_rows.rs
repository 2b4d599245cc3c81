//! Transactions over several shards in the on-disk state: a row for each.

use std::collections::BTreeMap;

use aspen_core::{TransactionId, codec};
use rusqlite::Connection;

use super::sql::from_sql;
use crate::state::{StateError, TransactionState};

/// Writes transactions that changed; `None` removes one.
pub(crate) fn store_transactions(
    connection: &Connection,
    transactions: &BTreeMap<TransactionId, Option<TransactionState>>,
) -> Result<(), StateError> {
    for (id, state) in transactions {
        match state {
            Some(state) => store_transaction(connection, *id, &encode(*id, state)?)?,
            None => {
                connection
                    .prepare_cached("DELETE FROM txn WHERE id = ?")
                    .and_then(|mut delete| delete.execute([&id.to_bytes()[..]]))
                    .map_err(from_sql)?;
            }
        }
    }
    Ok(())
}

fn encode(id: TransactionId, state: &TransactionState) -> Result<bytes::Bytes, StateError> {
    codec::encode(state).map_err(|error| StateError::Io(format!("transaction {id}: {error}")))
}

/// Writes one encoded transaction.
pub(crate) fn store_transaction(
    connection: &Connection,
    id: TransactionId,
    encoded: &[u8],
) -> Result<(), StateError> {
    connection
        .prepare_cached("REPLACE INTO txn VALUES (?, ?)")
        .and_then(|mut replace| replace.execute((&id.to_bytes()[..], encoded)))
        .map_err(from_sql)?;
    Ok(())
}

/// Reads every transaction.
pub(crate) fn load_transactions(
    connection: &Connection,
) -> Result<BTreeMap<TransactionId, TransactionState>, StateError> {
    let mut transactions = BTreeMap::new();
    each_transaction(connection, |id, encoded| {
        transactions.insert(id, decode_transaction(id, encoded)?);
        Ok(())
    })?;
    Ok(transactions)
}

/// Decodes a stored transaction.
pub(crate) fn decode_transaction(
    id: TransactionId,
    encoded: &[u8],
) -> Result<TransactionState, StateError> {
    codec::decode(encoded)
        .map_err(|error| StateError::Corrupt(format!("transaction {id}: {error}")))
}

/// Visits every transaction in its encoded form, in the order of ids.
pub(crate) fn each_transaction(
    connection: &Connection,
    mut visit: impl FnMut(TransactionId, &[u8]) -> Result<(), StateError>,
) -> Result<(), StateError> {
    let mut select =
        connection.prepare_cached("SELECT id, state FROM txn ORDER BY id").map_err(from_sql)?;
    let mut rows = select.query([]).map_err(from_sql)?;
    while let Some(row) = rows.next().map_err(from_sql)? {
        let id: [u8; TransactionId::BYTES] = row.get(0).map_err(from_sql)?;
        let state = row.get_ref(1).map_err(from_sql)?;
        let state = state
            .as_blob()
            .map_err(|error| StateError::Corrupt(format!("transaction column: {error}")))?;
        visit(TransactionId::from_bytes(id), state)?;
    }
    Ok(())
}
