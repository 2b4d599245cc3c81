//! Reads of a range through SQL and through a backup.

use aspen_core::{Key, KeyRange, SqlQuery, SqlRequest, SqlRow, SqlValue, Value};

use super::Failure;

/// Returns the entries of a bounded range in ascending order.
pub(super) async fn by_sql(
    store: &dyn SqlQuery,
    range: &KeyRange,
) -> Result<Vec<(Key, Value)>, Failure> {
    let (start, end) = (&range.start, range.end.as_ref().expect("the range has an end"));
    let query = format!(
        "SELECT key, value FROM kv_raw WHERE key >= x'{start:x}' AND key < x'{end:x}' ORDER BY key"
    );
    store.sql(SqlRequest::new(query)).await?.rows.iter().map(entry_of).collect()
}

fn entry_of(row: &SqlRow) -> Result<(Key, Value), Failure> {
    let [SqlValue::Blob(key), SqlValue::Blob(value)] = &row.0[..] else {
        return Err(Failure::unexpected(format!("{row:?}")));
    };
    let key = Key::new(key.clone()).map_err(Failure::unexpected)?;
    Ok((key, Value::new(value.clone()).map_err(Failure::unexpected)?))
}

/// Backs up the cluster, and returns the file's entries in a range, in ascending order.
#[cfg(madsim)]
pub(super) async fn by_backup(
    client: &aspen_client::Client,
    range: &KeyRange,
) -> Result<Vec<(Key, Value)>, Failure> {
    use aspen_backup::{BackupReader, FileBlock, Moment, StoreShards, back_up};

    let store = StoreShards::of_cluster(client).await.map_err(|_| Failure::NotApplied)?;
    let moment = Moment::newest(&store).await?;
    let written = back_up(&store, &moment, Vec::new(), &std::sync::Arc::default()).await;
    moment.release().await;
    let mut reader = BackupReader::open(std::io::Cursor::new(written?.0))?;
    let mut found = Vec::new();
    while let Some(block) = reader.next_block()? {
        let FileBlock::Keys { entries, .. } = block else { continue };
        for entry in entries {
            if let aspen_core::LoadEntry::Put { entry, .. } = entry
                && range.contains(entry.key.as_bytes())
            {
                found.push((entry.key, entry.value));
            }
        }
    }
    found.sort_by(|left, right| left.0.cmp(&right.0));
    Ok(found)
}
