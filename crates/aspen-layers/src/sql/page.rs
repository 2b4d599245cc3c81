//! Pages of a query's result, for nodes and clients of version 0.1.3.
//!
//! Nodes keep nothing between pages: each page runs the query again at the same revisions, and
//! skips the earlier rows. The revisions precede the query, on a line that is not valid SQL, so a
//! node that does not know it cannot answer from another state.

use aspen_core::request::sql::SqlPosition;
use aspen_core::{
    InvalidRequest, Revision, SqlError, SqlQuery, SqlReply, SqlRequest, SqlRow, SqlValue,
};
use serde::{Deserialize, Serialize};

use crate::Namespace;

const REVISIONS_KEYWORD: &str = "ASPEN_AT_REVISIONS";

/// The start of a page. It expires when the history is compacted or the shards are resized.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlCursor {
    /// One for each shard, in order.
    revisions: Vec<i64>,
    offset: u64,
}

impl SqlCursor {
    /// Returns the error for an expired cursor. It is not `Compacted`, which clients retry.
    pub fn expired() -> SqlError {
        InvalidRequest::new("the cursor has expired; start again from the first page").into()
    }

    /// Returns whether an error is [`SqlCursor::expired`].
    pub fn is_expired(error: &SqlError) -> bool {
        *error == Self::expired()
    }

    pub(super) fn at(position: &SqlPosition) -> Self {
        let revisions = position.revisions.iter().map(|revision| revision.get().cast_signed());
        Self { revisions: revisions.collect(), offset: position.offset }
    }

    async fn first(store: &dyn SqlQuery) -> Result<Self, SqlError> {
        let states = store.sql(SqlRequest::new("SELECT revision FROM kv_state")).await?;
        let revision = |row: &SqlRow| match row.0[..] {
            [SqlValue::Integer(revision)] => Some(revision),
            _ => None,
        };
        Ok(Self { revisions: states.rows.iter().filter_map(revision).collect(), offset: 0 })
    }
}

impl From<SqlCursor> for SqlPosition {
    fn from(SqlCursor { revisions, offset }: SqlCursor) -> Self {
        let revisions = revisions.into_iter().map(i64::cast_unsigned).map(Revision::new).collect();
        Self { revisions, offset, ..Self::default() }
    }
}

/// Like [`query`](super::query), but starts at a cursor, and returns the next page's cursor.
/// [`execute`](super::execute) is faster for long results.
///
/// # Errors
/// [`SqlCursor::expired`]; otherwise see [`SqlError`].
pub async fn query_page(
    store: &dyn SqlQuery,
    namespace: &Namespace,
    mut request: SqlRequest,
    cursor: Option<SqlCursor>,
) -> Result<(SqlReply, Option<SqlCursor>), SqlError> {
    let SqlCursor { revisions, offset } = match cursor {
        Some(cursor) => cursor,
        None => SqlCursor::first(store).await?,
    };
    let list: String = revisions.iter().map(|revision| format!(" {revision}")).collect();
    let query = request.query.trim_end().trim_end_matches(';');
    request.query =
        format!("{REVISIONS_KEYWORD}{list}\nSELECT * FROM ({query}\n) LIMIT -1 OFFSET {offset}");
    let reply =
        super::query_with_comment(store, namespace, request).await.map_err(
            |error| match error {
                SqlError::InvalidSql(message) if message.contains(REVISIONS_KEYWORD) => {
                    SqlError::Unsupported(
                        "pages of a query; upgrade nodes older than 0.1.3".to_owned(),
                    )
                }
                other => other,
            },
        )?;
    let offset = offset.saturating_add(reply.rows.len() as u64);
    let next = reply.truncated.then_some(SqlCursor { revisions, offset });
    Ok((reply, next))
}

/// Removes the revisions that [`query_page`] added to a request, and returns them in shard order.
pub fn take_revisions(request: &mut SqlRequest) -> Option<Vec<Revision>> {
    let (list, query) = request.query.strip_prefix(REVISIONS_KEYWORD)?.split_once('\n')?;
    let revisions = list.split_whitespace().map(|number| number.parse().map(Revision::new).ok());
    let revisions = revisions.collect::<Option<_>>()?;
    request.query = query.to_owned();
    Some(revisions)
}
