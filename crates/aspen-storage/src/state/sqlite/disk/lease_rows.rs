//! Leases in the on-disk state: a row for each, and a row for each key that is attached to one.

use std::collections::BTreeMap;

use aspen_core::LeaseId;
use aspen_core::access::KeySet;
use rusqlite::{Connection, params};

use super::sql::{blob_of, from_sql, lease_in, lease_out};
use crate::state::{LeaseTable, LeaseTerms, StateError};

/// Writes leases that were granted; `None` removes one that has ended.
pub(crate) fn store_leases(
    connection: &Connection,
    leases: &BTreeMap<LeaseId, Option<LeaseTerms>>,
) -> Result<(), StateError> {
    for (lease, terms) in leases {
        match terms {
            Some(terms) => store_lease(connection, *lease, *terms)?,
            None => {
                connection
                    .prepare_cached("DELETE FROM lease WHERE lease = ?")
                    .and_then(|mut delete| delete.execute([lease_in(Some(*lease))]))
                    .map_err(from_sql)?;
            }
        }
    }
    Ok(())
}

/// Writes one lease.
pub(crate) fn store_lease(
    connection: &Connection,
    lease: LeaseId,
    terms: LeaseTerms,
) -> Result<(), StateError> {
    let LeaseTerms { grant, ttl_ms } = terms;
    connection
        .prepare_cached("REPLACE INTO lease VALUES (?, ?, ?)")
        .and_then(|mut replace| {
            let (grant, ttl_ms) = (grant.cast_signed(), ttl_ms.cast_signed());
            replace.execute(params![lease_in(Some(lease)), grant, ttl_ms])
        })
        .map_err(from_sql)?;
    Ok(())
}

/// Reads every lease and counts its keys.
pub(crate) fn load_leases(connection: &Connection, grants: u64) -> Result<LeaseTable, StateError> {
    let mut leases = Vec::new();
    each_lease(connection, |lease, terms| {
        leases.push((lease, terms));
        if terms.is_beyond(grants) {
            let detail = format!("lease {lease} has a grant number beyond the grant counter");
            return Err(StateError::Corrupt(detail));
        }
        Ok(())
    })?;
    let mut table = LeaseTable::load(grants, leases);
    let mut select = connection
        .prepare_cached("SELECT lease, count(*) FROM leased GROUP BY lease")
        .map_err(from_sql)?;
    let mut rows = select.query([]).map_err(from_sql)?;
    while let Some(row) = rows.next().map_err(from_sql)? {
        let lease = lease_out(row.get(0).map_err(from_sql)?).unwrap_or_default();
        let keys: i64 = row.get(1).map_err(from_sql)?;
        if !table.attach(lease, usize::try_from(keys).unwrap_or(usize::MAX)) {
            return Err(StateError::Corrupt(format!("keys are attached to unknown lease {lease}")));
        }
    }
    Ok(table)
}

/// Counts those of `keys` that have a TTL of their own. Private leases are stored as negative.
pub(crate) fn count_ttls(connection: &Connection, keys: &KeySet) -> Result<usize, StateError> {
    let mut select =
        connection.prepare("SELECT key FROM leased WHERE lease < 0").map_err(from_sql)?;
    let (mut rows, mut count) = (select.query([]).map_err(from_sql)?, 0);
    while let Some(row) = rows.next().map_err(from_sql)? {
        count += usize::from(keys.contains(blob_of(row, 0)?));
    }
    Ok(count)
}

/// Visits every lease.
pub(crate) fn each_lease(
    connection: &Connection,
    mut visit: impl FnMut(LeaseId, LeaseTerms) -> Result<(), StateError>,
) -> Result<(), StateError> {
    let mut select = connection
        .prepare_cached("SELECT lease, grant_number, ttl_ms FROM lease ORDER BY lease")
        .map_err(from_sql)?;
    let mut rows = select.query([]).map_err(from_sql)?;
    while let Some(row) = rows.next().map_err(from_sql)? {
        let number = |column| row.get::<_, i64>(column).map(i64::cast_unsigned).map_err(from_sql);
        let terms = LeaseTerms { grant: number(1)?, ttl_ms: number(2)? };
        visit(LeaseId::new(number(0)?), terms)?;
    }
    Ok(())
}
