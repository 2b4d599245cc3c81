//! Read-only SQL.

use aspen_core::{InvalidRequest, SqlRequest};
use aspen_layers::sql;
use aspen_text::Dialect::Http;
use aspen_text::fields::Object;

use crate::call::Call;
use crate::paging::Paging;
use crate::problem::{Result, invalid};
use crate::reply::Reply;

/// Every row repeats the names of the columns, which the node's own limit does not count.
const HTTP_SQL_NAME_BYTES_MAX: usize = 16 << 20;

pub(super) async fn query(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["query", "limit", "timeout_ms", "paged", "cursor"])?;
    let mut request = SqlRequest::new(body.required("query", Object::text)?);
    request.rows_max = body.integer("limit")?.unwrap_or(request.rows_max);
    request.timeout_ms = body.integer("timeout_ms")?.unwrap_or(request.timeout_ms);
    request.validate()?;
    let paging = Paging::of(call, "sql", &(call.namespace.join(""), &request.query))?;
    let cursor = paging.decode(body.text("cursor")?)?;
    let is_paged = body.flag("paged")? || cursor.is_some();
    let (reply, next) = if is_paged {
        sql::query_page(call.client(), &call.namespace, request, cursor).await?
    } else {
        (sql::query(call.client(), &call.namespace, request).await?, None)
    };
    let name_bytes = reply.rows.len() * reply.columns.iter().map(String::len).sum::<usize>();
    InvalidRequest::check_limit("HTTP_SQL_NAME_BYTES_MAX", HTTP_SQL_NAME_BYTES_MAX, name_bytes)
        .map_err(|error| invalid("query", format!("{error}; shorten the column names with AS")))?;
    let mut json = Http.sql(&reply);
    if is_paged {
        json["cursor"] = paging.encode(next)?.into();
    }
    Ok(json.into())
}
