//! Read-only SQL.

use aspen_core::{SQL_ROWS_MAX, SqlRequest, SqlValue};

use crate::{Aspen, Error, Result};

/// The result of [`Aspen::sql`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rows {
    columns: Vec<String>,
    rows: Vec<Vec<SqlValue>>,
}

impl Rows {
    /// Returns the names of the columns.
    pub fn columns(&self) -> &[String] {
        &self.columns
    }

    /// Returns the rows, each with one value per column.
    pub fn rows(&self) -> &[Vec<SqlValue>] {
        &self.rows
    }
}

impl Aspen {
    /// Runs a read-only query in SQLite's dialect, on one consistent state.
    ///
    /// The view `kv` has a row for each key, with the columns `key` and `value` among others.
    /// The collections and tables of this handle's namespace can be selected by name.
    /// Queries take no parameters, so do not build one from untrusted input.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> aspen_db::Result<()> {
    /// # let db = aspen_db::Aspen::memory().await?;
    /// db.put("users/1", r#"{"age": 36}"#).await?;
    /// let result = db.sql("SELECT max(value ->> 'age') FROM kv WHERE key GLOB 'users/*'").await?;
    /// assert_eq!(result.rows(), [[36.into()]]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the query is invalid, takes more than 5 seconds, or returns more than 10,000 rows or
    /// 4 MiB. For another timeout, pass an `SqlRequest` to [`Aspen::client`].
    pub async fn sql(&self, query: impl Into<String>) -> Result<Rows> {
        let request = SqlRequest { rows_max: SQL_ROWS_MAX, ..SqlRequest::new(query) };
        let reply =
            aspen_layers::sql::query(self.if_open()?.client(), &self.layers.namespace, request)
                .await?;
        if reply.truncated {
            return Err(Error::invalid(format!(
                "the query returns more than {SQL_ROWS_MAX} rows (SQL_ROWS_MAX); add a LIMIT"
            )));
        }
        Ok(Rows { columns: reply.columns, rows: reply.rows.into_iter().map(|row| row.0).collect() })
    }
}
