//! Collections and typed tables as SQL tables.
//!
//! Clients call [`query`]. The node that runs the query reads its tables through `LayerTable`.
//!
//! The namespace travels in a comment on the query's first line. Nodes that do not know the layers
//! ignore it, and still answer queries over `kv`.

#[cfg(feature = "indexes")]
mod documents;
#[cfg(feature = "indexes")]
mod entries;
#[cfg(feature = "indexes")]
mod json;
#[cfg(feature = "indexes")]
mod layer_table;
mod page;

use aspen_core::{InvalidRequest, SqlError, SqlQuery, SqlReply, SqlRequest};

use crate::Namespace;
#[cfg(feature = "indexes")]
pub use layer_table::{LayerTable, ReadRange};
pub use page::{SqlCursor, query_page, take_revisions};

const NAMESPACE_COMMENT: &str = "-- aspen-namespace: ";

/// Runs a query that can name the collections and typed tables of a namespace.
///
/// # Errors
/// See [`SqlError`].
pub async fn query(
    store: &dyn SqlQuery,
    namespace: &Namespace,
    mut request: SqlRequest,
) -> Result<SqlReply, SqlError> {
    let hex: String = namespace.join([]).iter().map(|byte| format!("{byte:02x}")).collect();
    if !hex.is_empty() {
        request.query = format!("{NAMESPACE_COMMENT}{hex}\n{}", request.query);
    }
    store.sql(request).await.map_err(|error| match error {
        SqlError::InvalidSql(message) if message.starts_with("no such table") => {
            SqlError::InvalidSql(format!(
                "{message}; for a collection or typed table, check the name and the namespace, \
                 query all shards, and upgrade nodes older than 0.1.3"
            ))
        }
        other => other,
    })
}

/// Removes the namespace that [`query`] added to a request, and returns it.
///
/// # Errors
/// If the namespace is malformed or too long.
pub fn take_namespace(request: &mut SqlRequest) -> Result<Namespace, InvalidRequest> {
    let Some(rest) = request.query.strip_prefix(NAMESPACE_COMMENT) else {
        return Ok(Namespace::default());
    };
    let (hex, query) = rest.split_once('\n').unwrap_or((rest, ""));
    let prefix =
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
    let prefix: Option<Vec<u8>> = prefix.collect();
    request.query = query.to_owned();
    Namespace::new(prefix.ok_or_else(|| InvalidRequest::new("the namespace is not hexadecimal"))?)
}
