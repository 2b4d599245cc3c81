//! Read-only SQL.

use aspen_core::request::sql::{SqlPaging, SqlPosition, SqlStatement};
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
    let body =
        Object::new("", &body, &["query", "params", "limit", "timeout_ms", "paged", "cursor"])?;
    let mut request = SqlRequest::new(body.required("query", Object::text)?);
    request.rows_max = body.integer("limit")?.unwrap_or(request.rows_max);
    request.timeout_ms = body.integer("timeout_ms")?.unwrap_or(request.timeout_ms);
    let parameters = aspen_text::sql::parameters(&body, "params")?;
    let mut statement = SqlStatement::new(request, call.namespace.join(""), parameters);
    statement.validate()?;
    let identity = (&statement.namespace, &statement.request.query);
    let paging = Paging::of(call, "sql statement", &(identity, &statement.parameters))?;
    let position = paging.decode::<SqlPosition>(body.text("cursor")?)?;
    // Many callers read only the first page, so that does not keep the query open.
    statement.paging = match (&position, body.flag("paged")?) {
        (Some(_), _) => SqlPaging::Streaming,
        (None, true) => SqlPaging::Resumable,
        (None, false) => SqlPaging::Off,
    };
    statement.position = position;
    let page = sql::execute(call.client(), &statement).await?;
    let reply = &page.reply;
    let name_bytes = reply.rows.len() * reply.columns.iter().map(String::len).sum::<usize>();
    InvalidRequest::check_limit("HTTP_SQL_NAME_BYTES_MAX", HTTP_SQL_NAME_BYTES_MAX, name_bytes)
        .map_err(|error| invalid("query", format!("{error}; shorten the column names with AS")))?;
    let mut json = Http.sql_page(&page);
    if statement.paging != SqlPaging::Off {
        json["cursor"] = paging.encode(page.next)?.into();
    }
    Ok(json.into())
}
