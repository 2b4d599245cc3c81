//! Read-only SQL.

use aspen_core::{InvalidRequest, SqlRequest};
use aspen_text::Dialect::Http;
use aspen_text::fields::Object;

use crate::call::Call;
use crate::problem::{Result, invalid};
use crate::reply::Reply;

/// Every row repeats the names of the columns, which the node's own limit does not count.
const HTTP_SQL_NAME_BYTES_MAX: usize = 16 << 20;

pub(super) async fn query(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["query", "limit", "timeout_ms"])?;
    let mut request = SqlRequest::new(body.required("query", Object::text)?);
    request.rows_max = body.integer("limit")?.unwrap_or(request.rows_max);
    request.timeout_ms = body.integer("timeout_ms")?.unwrap_or(request.timeout_ms);
    request.validate()?;
    let reply = aspen_layers::sql::query(call.client(), &call.namespace, request).await?;
    let name_bytes = reply.rows.len() * reply.columns.iter().map(String::len).sum::<usize>();
    InvalidRequest::check_limit("HTTP_SQL_NAME_BYTES_MAX", HTTP_SQL_NAME_BYTES_MAX, name_bytes)
        .map_err(|error| invalid("query", format!("{error}; shorten the column names with AS")))?;
    Ok(Http.sql(&reply).into())
}
