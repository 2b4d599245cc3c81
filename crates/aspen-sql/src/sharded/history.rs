//! The history of one shard as it was at a revision.
//!
//! The shard's own `kv_history` answers what was deleted and what was superseded, in the order of
//! revisions; the rest are the keys that exist. Compaction goes on meanwhile and removes the oldest
//! first, so these come first: a page is whole if it begins above the horizon.

use std::fmt::Write;
use std::sync::Arc;

use aspen_core::{
    Key, KeyRange, KeyValue, LeaseId, Projection, ReadError, Revision, SQL_REPLY_BYTES_MAX,
    SQL_ROWS_MAX, ShardId, SqlError, SqlRow, SqlValue, Value,
};
use bytes::Bytes;

use super::super::stop::StopSignal;
use super::pages::{KeyVersion, LivePages, Page, Pages};
use super::plan::TablePlan;
use super::session::QuerySession;
use super::{QueriedShards, shard_sql};

/// How many rows a shard is asked for first. An answer that is too large is asked for again with a
/// quarter of them; after a small one the next may have twice as many.
const FIRST_PAGE_ROWS: u32 = 1_000;

/// How many bytes of values a small answer has at most.
const SMALL_PAGE_BYTES: usize = SQL_REPLY_BYTES_MAX / 4;

/// What is read next.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    /// The deletions after this place.
    Deletions(Place),
    /// The versions that were superseded after this place.
    Superseded(Place),
    /// The keys that exist.
    Live,
}

/// A place in the order of revisions, and of keys within one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Place {
    revision: Revision,
    key: Bytes,
}

/// Pages of a shard's history.
pub(super) struct HistoryPages {
    shards: Arc<dyn QueriedShards>,
    pub(super) shard: ShardId,
    at: Revision,
    range: KeyRange,
    consistency: aspen_core::Consistency,
    stop: StopSignal,
    has_values: bool,
    part: Part,
    rows: u32,
    /// The horizon when the reading began.
    horizon: Option<Revision>,
    live: LivePages,
}

impl HistoryPages {
    pub(super) fn new(
        session: &QuerySession,
        (shard, at): (ShardId, Revision),
        range: KeyRange,
        plan: TablePlan,
        live: LivePages,
    ) -> Self {
        Self {
            shards: session.shards.clone(),
            shard,
            at,
            range,
            consistency: session.consistency,
            stop: session.stop.clone(),
            has_values: plan.projection == Projection::Full,
            part: Part::Deletions(Place::default()),
            rows: FIRST_PAGE_ROWS,
            horizon: None,
            live,
        }
    }

    /// The next rows of the shard's own answer; fewer than were asked for are the last.
    async fn rows(
        &mut self,
        order: &str,
        filter: &str,
        place: &Place,
    ) -> Result<HistoryRows, SqlError> {
        loop {
            let query = self.query(order, filter, place);
            let mut request = shard_sql::request(query, self.consistency, self.stop.remaining());
            request.rows_max = self.rows + 1;
            match shard_sql::ask(&*self.shards, self.shard, &request, self.at).await {
                Err(SqlError::TooManyBytes { .. }) if self.rows > 1 => {
                    self.rows = (self.rows / 4).max(1);
                }
                Err(error) => return Err(error),
                Ok(reply) => {
                    let rows = HistoryRows::of(reply.rows)?;
                    self.check(&rows, place)?;
                    return Ok(rows);
                }
            }
        }
    }

    fn query(&self, order: &str, filter: &str, place: &Place) -> String {
        let value = if self.has_values { "value" } else { "NULL" };
        let (revision, key, at) = (place.revision, text(&place.key), self.at);
        let mut range = format!("key >= {}", text(&self.range.start));
        if let Some(end) = &self.range.end {
            let _ = write!(range, " AND key < {}", text(end));
        }
        format!(
            "SELECT NULL, horizon, NULL, NULL, NULL, NULL, NULL FROM kv_state UNION ALL \
             SELECT * FROM (SELECT key, revision, {value}, version, create_revision, lease, \
             superseded_at FROM kv_history WHERE {filter} AND {order} <= {at} \
             AND {order} >= {revision} AND ({order} > {revision} OR key > {key}) AND {range} \
             ORDER BY {order}, key LIMIT {})",
            self.rows
        )
    }

    /// Checks that compaction has removed nothing of the page.
    fn check(&mut self, rows: &HistoryRows, place: &Place) -> Result<(), SqlError> {
        let begun = *self.horizon.get_or_insert(rows.horizon);
        let is_above = matches!(self.part, Part::Superseded(_)) && rows.horizon < place.revision;
        match rows.horizon == begun || is_above {
            true => Ok(()),
            false => Err(ReadError::Compacted { requested: begun, horizon: rows.horizon }.into()),
        }
    }

    /// Whether the page is the last of its part; otherwise the next may have more rows.
    fn is_end(&mut self, rows: &HistoryRows) -> bool {
        let is_end = rows.versions.len() < self.rows as usize;
        let bytes: usize = rows.versions.iter().map(|it| it.entry.len_bytes()).sum();
        if bytes <= SMALL_PAGE_BYTES {
            self.rows = (2 * self.rows).min(SQL_ROWS_MAX - 1);
        }
        is_end
    }
}

impl Pages for HistoryPages {
    async fn next_page(&mut self) -> Result<Page, SqlError> {
        let rows = match self.part.clone() {
            Part::Live => return self.live.next_page().await,
            Part::Deletions(place) => {
                let mut rows = self.rows("revision", "version = 0", &place).await?;
                let last = rows.versions.last();
                let place = last.map(|it| place_of(it, Some(it.entry.mod_revision)));
                self.part = match place.filter(|_| !self.is_end(&rows)) {
                    Some(place) => Part::Deletions(place),
                    None => Part::Superseded(Place::default()),
                };
                let at = self.at;
                rows.versions.iter_mut().for_each(|it| {
                    it.superseded_at = it.superseded_at.filter(|revision| *revision <= at);
                });
                rows
            }
            Part::Superseded(place) => {
                let rows = self.rows("superseded_at", "version > 0", &place).await?;
                let place = rows.versions.last().map(|it| place_of(it, it.superseded_at));
                self.part = match place.filter(|_| !self.is_end(&rows)) {
                    Some(place) => Part::Superseded(place),
                    None => Part::Live,
                };
                rows
            }
        };
        Ok(Page { versions: rows.versions, is_last: false })
    }
}

fn place_of(version: &KeyVersion, revision: Option<Revision>) -> Place {
    let key = version.entry.key.clone().into_bytes();
    Place { revision: revision.unwrap_or_default(), key }
}

/// Bytes as a text in SQL.
fn text(bytes: &[u8]) -> String {
    let digits = bytes.iter().fold(String::new(), |mut digits, byte| {
        let _ = write!(digits, "{byte:02x}");
        digits
    });
    format!("CAST(x'{digits}' AS TEXT)")
}

/// The answer of a shard.
struct HistoryRows {
    horizon: Revision,
    versions: Vec<KeyVersion>,
}

impl HistoryRows {
    fn of(rows: Vec<SqlRow>) -> Result<Self, SqlError> {
        let mut found = Self { horizon: Revision::ZERO, versions: Vec::with_capacity(rows.len()) };
        let malformed = || ReadError::Bug("a shard's history is malformed".to_owned());
        for row in rows {
            let row = <[SqlValue; 7]>::try_from(row.0).map_err(|_| malformed())?;
            match row {
                [SqlValue::Null, SqlValue::Integer(horizon), ..] => {
                    found.horizon = Revision::new(horizon.cast_unsigned());
                }
                row => found.versions.push(version(row).ok_or_else(malformed)?),
            }
        }
        Ok(found)
    }
}

fn version(row: [SqlValue; 7]) -> Option<KeyVersion> {
    let [key, revision, value, version, create_revision, lease, superseded_at] = row;
    let entry = KeyValue {
        key: Key::new(bytes(key)?).ok()?,
        value: bytes(value).map_or(Some(Value::default()), |value| Value::new(value).ok())?,
        version: number(&version)?,
        create_revision: number(&create_revision).map(Revision::new).unwrap_or_default(),
        mod_revision: Revision::new(number(&revision)?),
        lease: number(&lease).map(LeaseId::new),
    };
    Some(KeyVersion { entry, superseded_at: number(&superseded_at).map(Revision::new) })
}

fn bytes(value: SqlValue) -> Option<Bytes> {
    match value {
        SqlValue::Text(text) => Some(text.into()),
        SqlValue::Blob(bytes) => Some(bytes),
        SqlValue::Null | SqlValue::Integer(_) | SqlValue::Real(_) => None,
    }
}

fn number(value: &SqlValue) -> Option<u64> {
    match value {
        SqlValue::Integer(number) => Some(number.cast_unsigned()),
        _ => None,
    }
}
