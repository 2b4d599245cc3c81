//! Collections and typed tables as SQL tables.
//!
//! Clients call [`execute`]. The node that runs the query reads its tables through `LayerTable`.
//!
//! Version 0.1.3 has no request with options. For its nodes and clients, the namespace travels in a
//! comment on the query's first line, which still older nodes ignore.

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
mod layer_table;
mod page;

use aspen_core::request::sql::{SqlPage, SqlPaging, SqlStatement};
use aspen_core::{InvalidRequest, SqlError, SqlParameters, SqlQuery, SqlReply, SqlRequest};

use crate::Namespace;
#[cfg(feature = "indexes")]
pub use layer_table::{LayerTable, ReadRange};
pub use page::{SqlCursor, query_page, take_revisions};

const NAMESPACE_COMMENT: &str = "-- aspen-namespace: ";

/// Runs a statement, and returns its result or one page of it.
///
/// # Errors
/// [`SqlCursor::expired`] if its position has expired; otherwise see [`SqlError`].
pub async fn execute(store: &dyn SqlQuery, statement: &SqlStatement) -> Result<SqlPage, SqlError> {
    // The order of rows may differ between versions, so a result continues as it began.
    let began_as_statement = statement.position.as_ref().map(|start| start.checksum.is_some());
    if began_as_statement != Some(false)
        && let Some(page) = store.try_statement(statement).await.map_err(with_advice)?
    {
        return Ok(page);
    }
    if began_as_statement == Some(true) {
        return Err(SqlCursor::expired());
    }
    if !statement.parameters.is_empty() {
        let detail = "SQL parameters need a node of version 0.1.4 or later";
        return Err(SqlError::Unsupported(detail.to_owned()));
    }
    let namespace = Namespace::new(statement.namespace.clone())?;
    let request = statement.request.clone();
    let (reply, next) = if statement.paging == SqlPaging::Off {
        (query_with_comment(store, &namespace, request).await?, None)
    } else {
        query_page(store, &namespace, request, statement.position.as_ref().map(SqlCursor::at))
            .await?
    };
    Ok(SqlPage { reply, warnings: Vec::new(), next: next.map(Into::into) })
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

async fn query_with_comment(
    store: &dyn SqlQuery,
    namespace: &Namespace,
    mut request: SqlRequest,
) -> Result<SqlReply, SqlError> {
    let hex: String = namespace.join([]).iter().map(|byte| format!("{byte:02x}")).collect();
    if !hex.is_empty() {
        request.query = format!("{NAMESPACE_COMMENT}{hex}\n{}", request.query);
    }
    store.sql(request).await.map_err(with_advice)
}

fn with_advice(error: SqlError) -> SqlError {
    let SqlError::InvalidSql(message) = &error else { return error };
    let Some(rest) = message.strip_prefix("no such table: ") else { return error };
    let name = rest.split(" (at byte").next().filter(|name| !name.contains(':')).unwrap_or("NAME");
    SqlError::InvalidSql(format!(
        "{message}; for a collection or typed table, check the name and the namespace, query all \
         shards, and upgrade nodes older than 0.1.3. Write \"table:{name}\" for a typed table \
         that may be empty"
    ))
}

/// Removes the comment with the namespace from a request, and returns the namespace.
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
