//! Reads of a range through SQL and through a backup.

use aspen_core::{Key, SqlQuery, SqlRequest, SqlRow, SqlValue, Value};

use super::Failure;
use super::layout::Span;
use crate::workload::SeededRandom;

/// Returns the entries of a span in ascending order, with a query of a random shape.
pub(super) async fn by_sql(
    store: &dyn SqlQuery,
    span: &Span,
    random: &SeededRandom,
) -> Result<Vec<(Key, Value)>, Failure> {
    // Each part reads some of the keys, so a query may leave the range that it began with.
    let part_keys = if random.one_in(3) { span.keys.len() } else { 1 + random.below(4) as usize };
    let mut parts: Vec<String> =
        span.keys.chunks(part_keys).map(|keys| select(keys, random)).collect();
    let first = random.below(parts.len() as u64) as usize;
    parts.rotate_left(first);
    let query = match random.below(4) {
        0 => format!("SELECT key, value FROM kv_raw WHERE {}", between(&span.keys)),
        _ => parts.join(" UNION ALL "),
    };
    let request = SqlRequest::new(format!("{query} ORDER BY 1"));
    store.sql(request).await?.rows.iter().map(entry_of).collect()
}

/// Returns a query of adjacent keys: a range, lookups, a join or a subquery.
fn select(keys: &[Key], random: &SeededRandom) -> String {
    let each = |text: fn(&Key) -> String, by| keys.iter().map(text).collect::<Vec<_>>().join(by);
    let rest = match random.below(6) {
        0 => format!("WHERE {}", between(keys)),
        1 => format!("WHERE key IN ({})", each(blob, ", ")),
        2 => format!("WHERE {}", each(|key| format!("key = {}", blob(key)), " OR ")),
        3 => format!("WHERE {}", each(|key| between(std::slice::from_ref(key)), " OR ")),
        4 => format!("WHERE key IN (SELECT key FROM kv_raw WHERE {})", between(keys)),
        _ => {
            let values = each(|key| format!("({})", blob(key)), ", ");
            return format!(
                "SELECT key, value FROM (VALUES {values}) JOIN kv_raw ON key = column1"
            );
        }
    };
    format!("SELECT key, value FROM kv_raw {rest}")
}

fn between(keys: &[Key]) -> String {
    format!("(key >= {} AND key <= {})", blob(&keys[0]), blob(&keys[keys.len() - 1]))
}

fn blob(key: &Key) -> String {
    format!("x'{:x}'", key.clone().into_bytes())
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
    range: &aspen_core::KeyRange,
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
