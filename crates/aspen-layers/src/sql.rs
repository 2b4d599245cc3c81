//! Collections and typed tables as SQL tables.
//!
//! Clients call [`execute`]. The node that runs the query reads its tables through `LayerTable`.

#[cfg(feature = "indexes")]
mod documents;
#[cfg(feature = "indexes")]
mod entries;
#[cfg(feature = "indexes")]
mod entry_ranges;
#[cfg(feature = "indexes")]
mod index_ranges;
#[cfg(feature = "indexes")]
mod json;
#[cfg(feature = "indexes")]
mod kinds;
#[cfg(feature = "indexes")]
mod layer_table;

use aspen_core::request::sql::{SqlPage, SqlStatement};
use aspen_core::{InvalidRequest, SqlError, SqlParameters, SqlQuery, SqlReply, SqlRequest};

use crate::Namespace;
#[cfg(feature = "indexes")]
pub use layer_table::{LayerTable, ReadRange};

/// The position of a page. It expires when the history is compacted or the shards are resized.
#[derive(Debug)]
pub enum SqlCursor {}

impl SqlCursor {
    /// Returns the error for an expired cursor. It is not `Compacted`, which clients retry.
    pub fn expired() -> SqlError {
        InvalidRequest::new("the cursor has expired; start again from the first page").into()
    }

    /// Returns whether an error is [`SqlCursor::expired`].
    pub fn is_expired(error: &SqlError) -> bool {
        *error == Self::expired()
    }
}

/// Runs a statement, and returns its result or one page of it.
///
/// # Errors
/// [`SqlCursor::expired`] if its position has expired; otherwise see [`SqlError`].
pub async fn execute(store: &dyn SqlQuery, statement: &SqlStatement) -> Result<SqlPage, SqlError> {
    if let Some(page) = store.try_statement(statement).await.map_err(with_advice)? {
        return Ok(page);
    }
    if !statement.is_plain() {
        let detail = "this store runs SQL only without parameters and pages";
        return Err(SqlError::Unsupported(detail.to_owned()));
    }
    // The query names no collection or table, so it needs no namespace.
    let reply = store.sql(statement.request.clone()).await.map_err(with_advice)?;
    Ok(SqlPage { reply, warnings: Vec::new(), next: None })
}

/// Runs a query that can name the collections and typed tables of a namespace, and logs its
/// warnings.
///
/// # Errors
/// See [`SqlError`].
pub async fn query(
    store: &dyn SqlQuery,
    namespace: &Namespace,
    request: SqlRequest,
) -> Result<SqlReply, SqlError> {
    let statement = SqlStatement::new(request, namespace.join([]), SqlParameters::default());
    let page = execute(store, &statement).await?;
    page.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    Ok(page.reply)
}

fn with_advice(error: SqlError) -> SqlError {
    let SqlError::InvalidSql(message) = &error else { return error };
    let Some(rest) = message.strip_prefix("no such table: ") else { return error };
    let name = rest.split(" (at byte").next().filter(|name| !name.contains(':')).unwrap_or("NAME");
    SqlError::InvalidSql(format!(
        "{message}; for a collection or typed table, check the name and the namespace, and query \
         all shards. Write \"table:{name}\" for a typed table that may be empty"
    ))
}
