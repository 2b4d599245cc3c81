//! Read-only SQL.

mod row;

use std::pin::Pin;
use std::task::{Context, Poll};

use aspen_core::request::sql::{SqlPage, SqlPaging, SqlStatement};
use aspen_core::{SQL_ROWS_MAX, SQL_TIMEOUT_MS_MAX, SqlParameters, SqlRequest, SqlValue};
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use serde::de::DeserializeOwned;

use crate::{Aspen, Error, Result};

/// The result of [`Aspen::sql`], or one page of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rows {
    columns: Vec<String>,
    rows: Vec<Vec<SqlValue>>,
    warnings: Vec<String>,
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

    /// Converts each row with serde: to a struct by the names of the columns, to a tuple by their
    /// order, or to a single value if there is one column.
    ///
    /// # Errors
    /// If a row does not fit `T`.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Result<Vec<T>> {
        let convert = |(number, cells): (usize, &Vec<SqlValue>)| {
            T::deserialize(row::NamedCells { columns: &self.columns, cells }).map_err(|error| {
                Error::invalid(format!(
                    "cannot read row {} as {}: {error}",
                    number + 1,
                    std::any::type_name::<T>()
                ))
            })
        };
        self.rows.iter().enumerate().map(convert).collect()
    }

    /// Returns the doubts of a node of Aspen 0.1 about the result. Newer nodes fail instead.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    fn new(SqlPage { reply, warnings, .. }: SqlPage) -> Self {
        let rows = reply.rows.into_iter().map(|row| row.0).collect();
        Self { columns: reply.columns, rows, warnings }
    }
}

/// A [`Stream`] of the pages of a result; see [`Aspen::sql_pages`]. It ends after an error.
#[must_use = "the query runs when its pages are read"]
pub struct SqlPages(BoxStream<'static, Result<Rows>>);

impl Stream for SqlPages {
    type Item = Result<Rows>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl std::fmt::Debug for SqlPages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SqlPages").finish_non_exhaustive()
    }
}

impl Aspen {
    /// Runs a read-only query in SQLite's dialect, on one consistent state.
    ///
    /// The view `kv` has a row for each key of this handle's namespace, with the columns `key` and
    /// `value` among others. The namespace's collections and tables can be selected by name.
    /// Pass values to [`Aspen::sql_with`] instead of writing them into the query.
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
    /// 4 MiB. A longer `attempt` in [`Aspen::with_timeouts`] allows up to 30 seconds, and
    /// [`Aspen::sql_pages`] returns results of any length.
    pub async fn sql(&self, query: impl Into<String>) -> Result<Rows> {
        self.sql_with(query, ()).await
    }

    /// Runs a query with values for its placeholders: an array for `?`, or [`SqlParameters::named`]
    /// for `:name`.
    ///
    /// # Errors
    /// As [`Aspen::sql`], or if the values do not match the placeholders.
    pub async fn sql_with(
        &self,
        query: impl Into<String>,
        parameters: impl Into<SqlParameters>,
    ) -> Result<Rows> {
        let page = self.sql_page(&self.statement(query.into(), parameters.into())).await?;
        if page.reply.truncated {
            return Err(Error::invalid(format!(
                "the query returns more than {SQL_ROWS_MAX} rows (SQL_ROWS_MAX); add a LIMIT, or \
                 use sql_pages"
            )));
        }
        Ok(Rows::new(page))
    }

    /// Streams a result of any length, in pages of up to 10,000 rows. Pass `()` for no parameters.
    ///
    /// All pages show one state, which expires with the history, by default after five minutes.
    /// Each page may take 30 seconds. An empty result has one page, with the columns.
    pub fn sql_pages(
        &self,
        query: impl Into<String>,
        parameters: impl Into<SqlParameters>,
    ) -> SqlPages {
        let mut first = self.statement(query.into(), parameters.into());
        first.paging = SqlPaging::Streaming;
        first.request.timeout_ms = SQL_TIMEOUT_MS_MAX;
        let read = |state: Option<(Self, SqlStatement)>| async move {
            let Some((db, mut statement)) = state else { return Ok::<_, Error>(None) };
            let mut page = db.sql_page(&statement).await?;
            statement.position = page.next.take();
            Ok(Some((Rows::new(page), statement.position.is_some().then_some((db, statement)))))
        };
        SqlPages(stream::try_unfold(Some((self.clone(), first)), read).boxed())
    }

    fn statement(&self, query: String, parameters: SqlParameters) -> SqlStatement {
        let mut request = SqlRequest { rows_max: SQL_ROWS_MAX, ..SqlRequest::new(query) };
        let attempt_ms = self.database().options().age_ms_max;
        request.timeout_ms = attempt_ms.max(request.timeout_ms).min(SQL_TIMEOUT_MS_MAX);
        SqlStatement::new(request, self.layers.namespace.join([]), parameters)
    }

    async fn sql_page(&self, statement: &SqlStatement) -> Result<SqlPage> {
        Ok(aspen_layers::sql::execute(self.if_open()?.client(), statement).await?)
    }
}
