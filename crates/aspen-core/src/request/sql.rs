//! SQL with a namespace, bound parameters and pages.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{
    EndpointKey, GroupId, InvalidRequest, Revision, SHARD_COUNT_MAX, SqlParameters, SqlReply,
    SqlRequest,
};

/// The most columns that a query adds to those that its tables list.
pub const SQL_ADDED_COLUMNS_MAX: usize = 200;

bounded_by!(added_bound, SQL_ADDED_COLUMNS_MAX);
bounded_by!(revisions_bound, SHARD_COUNT_MAX as usize);

/// A query with all its options.
///
/// The response `None` asks the client to send the [`SqlRequest`] alone. That is the response to a
/// plain statement over the views of keys, which a shard can read directly from its file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlStatement {
    /// The query. Its limits apply to each page.
    pub request: SqlRequest,
    /// The prefix of the namespace whose collections and typed tables the query names.
    pub namespace: Bytes,
    /// The values of the query's placeholders.
    pub parameters: SqlParameters,
    /// The group of the only shard to read, or `None` for all shards.
    pub group: Option<GroupId>,
    /// What happens to the rows after this page.
    pub paging: SqlPaging,
    /// The start of the page, unless it is the first.
    pub position: Option<SqlPosition>,
}

/// The handling of a result that exceeds one reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SqlPaging {
    /// The reply is truncated.
    Off,
    /// The reply has the position of the next page, which runs the query again.
    Resumable,
    /// The node also pauses the query for a while, so that the next page can continue it.
    Streaming,
}

/// The start of a page. Any node can run the query again up to it, until the history is compacted
/// or the shards are resized.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlPosition {
    /// One for each shard, in order.
    #[serde(with = "revisions_bound")]
    pub revisions: Vec<Revision>,
    /// The number of earlier rows.
    pub offset: u64,
    /// Their checksum. A position without one is refused.
    pub checksum: Option<u32>,
    /// The table and name of each column that the first page added.
    #[serde(with = "added_bound")]
    pub added_columns: Vec<(String, String)>,
    /// The node to ask first. The client sets it, and does not send it.
    pub node: Option<EndpointKey>,
}

/// The result of a [`SqlStatement`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlPage {
    /// The rows.
    pub reply: SqlReply,
    /// Reasons why the result so far may not be what the query's author meant.
    pub warnings: Vec<String>,
    /// The start of the next page.
    pub next: Option<SqlPosition>,
}

impl SqlStatement {
    /// Creates a statement over all shards, without pages.
    pub fn new(request: SqlRequest, namespace: Bytes, parameters: SqlParameters) -> Self {
        Self { request, namespace, parameters, group: None, paging: SqlPaging::Off, position: None }
    }

    /// Returns whether the statement has neither parameters nor pages.
    pub fn is_plain(&self) -> bool {
        self.parameters.is_empty() && self.paging == SqlPaging::Off && self.position.is_none()
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// Returns an error that names the limit or field.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        self.request.validate()?;
        self.parameters.validate()
    }
}
