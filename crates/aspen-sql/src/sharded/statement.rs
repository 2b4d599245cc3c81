//! The execution of a statement on its thread, which cuts the result into pages.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aspen_core::request::sql::{SqlPage, SqlPaging, SqlPosition, SqlStatement};
use aspen_core::{InvalidRequest, SqlError, SqlRequest, SqlRow, SqlRows, SqlValue};

use super::super::errors::store_error;
use super::super::permits::closed;
use super::super::run::{NextRow, compile, with_rows};
use super::super::stop::StopSignal;
use super::named::{NamedTables, OpenNamed};
use super::session::{QuerySession, Scope};
use super::streaming::PageCaller;
use super::text::QueryText;
use super::{ShardedSql, one_shard};

/// What the plan of a query reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryAccess {
    /// A table other than the views of keys.
    Tables,
    /// Only views, and `kv` by a condition or an order on its key.
    KeySearch,
    /// Only views, or the query is invalid.
    Views,
}

impl ShardedSql {
    /// Compiles a query, and reads nothing.
    ///
    /// # Errors
    /// If the request exceeds a limit, or the node is overloaded.
    #[doc(hidden)]
    pub async fn access_of(&self, request: SqlRequest) -> Result<QueryAccess, SqlError> {
        request.validate()?;
        let limit_ms = request.timeout_ms;
        let work = move |stop: &StopSignal| {
            super::run(&one_shard::empty(), &request, stop, Scope::AllKeys, |session, _| {
                let mut connection = super::open(session, true).map_err(store_error)?;
                Ok(match compile(&mut connection, &request.query, stop)?.err() {
                    Some(error) if error.missing_table().is_some() => QueryAccess::Tables,
                    None if session.searches_keys.load(Ordering::Relaxed) => QueryAccess::KeySearch,
                    _ => QueryAccess::Views,
                })
            })
        };
        self.compiling.run_blocking(limit_ms, work).await
    }
}

pub(super) struct StatementRun<'a> {
    statement: &'a SqlStatement,
    /// The request for the current page.
    pub(super) caller: Option<PageCaller>,
    has_paused: bool,
}

impl<'a> StatementRun<'a> {
    pub(super) fn new(statement: &'a SqlStatement, caller: PageCaller) -> Self {
        Self { statement, caller: Some(caller), has_paused: false }
    }

    /// Sends every page but the last, and returns that.
    pub(super) fn attempt(
        &mut self,
        session: &Arc<QuerySession>,
        has_shard_column: bool,
        open: OpenNamed<'_>,
    ) -> Result<SqlPage, SqlError> {
        if self.has_paused {
            // This session could see a newer state. The caller starts again from its position.
            self.caller = None;
            return Err(closed());
        }
        let SqlStatement { request, parameters, paging, position, .. } = self.statement;
        if *paging != SqlPaging::Off {
            session.all_revisions()?;
        }
        let text = QueryText::new(&request.query, parameters);
        let mut may_widen = position.is_none();
        let added = position.as_ref().map_or(&[][..], |position| &position.added_columns[..]);
        let mut tables = NamedTables::new(session, has_shard_column, &request.query, text);
        tables.resolve(open, added)?;
        loop {
            let rewritten = tables.rewritten()?;
            let query = rewritten.as_ref().map_or(&request.query, |it| &it.query);
            let (connection, stop) = (tables.connect()?, &session.stop);
            let mut sent = SentRows::default();
            let last = with_rows(connection, query, parameters, stop, |columns, next| {
                let columns = rewritten.as_ref().map_or(&columns, |it| &it.columns);
                self.send_pages(&tables, columns, next, &mut sent, may_widen)
            });
            if !matches!(last, Ok(None)) {
                tables.log_if_slow(sent.count);
            }
            if let Some(last) = last? {
                return Ok(last);
            }
            may_widen = false;
        }
    }

    /// Returns the last page, or `None` if the query must run again with more columns.
    fn send_pages(
        &mut self,
        tables: &NamedTables<'_>,
        columns: &[String],
        next_row: NextRow<'_>,
        sent: &mut SentRows,
        may_widen: bool,
    ) -> Result<Option<SqlPage>, SqlError> {
        let (session, paging) = (tables.session, self.statement.paging);
        let (revision, is_paged) = (session.reply_revision()?, paging != SqlPaging::Off);
        if let Some(position) = &self.statement.position {
            sent.skip_to(position, &mut *next_row)?;
        }
        let mut pending = next_row()?;
        loop {
            let rows_max = self.caller.as_ref().ok_or_else(closed)?.rows_max;
            let mut rows = SqlRows::new(revision, columns.to_vec(), rows_max)?;
            while rows.has_room()
                && let Some(row) = pending.take_if(|row| !(is_paged && rows.overflows(row)))
            {
                sent.add(&row);
                rows.push(row)?;
                pending = next_row()?;
            }
            let continues = pending.is_some() && paging == SqlPaging::Streaming;
            if may_widen && !self.has_paused && tables.widen(continues)? {
                return Ok(None);
            }
            tables.refuse_ambiguity()?;
            let mut page = SqlPage { reply: rows.finish(), warnings: Vec::new(), next: None };
            page.reply.truncated = pending.is_some();
            if pending.is_some() && is_paged {
                page.next = Some(SqlPosition {
                    revisions: session.all_revisions()?,
                    offset: sent.count,
                    checksum: Some(sent.checksum()),
                    added_columns: tables.added_columns(),
                    node: None,
                });
            }
            if !continues {
                return Ok(Some(page));
            }
            self.has_paused = true;
            self.caller = self.caller.take().and_then(|caller| caller.pause(page, session));
        }
    }
}

/// A summary of the rows so far. If a second run differed in them, skipping them by their number
/// could lose or repeat rows.
#[derive(Default)]
struct SentRows {
    count: u64,
    hasher: crc32fast::Hasher,
}

impl SentRows {
    fn add(&mut self, row: &SqlRow) {
        self.count += 1;
        for value in &row.0 {
            let (number, bytes): (u64, &[u8]) = match value {
                SqlValue::Null => (0, b"null"),
                SqlValue::Integer(integer) => (integer.cast_unsigned(), b"i"),
                SqlValue::Real(real) => (real.to_bits(), b"r"),
                SqlValue::Text(text) => (text.len() as u64, text.as_bytes()),
                SqlValue::Blob(bytes) => (!(bytes.len() as u64), &bytes[..]),
            };
            self.hasher.update(&number.to_le_bytes());
            self.hasher.update(bytes);
        }
    }

    fn checksum(&self) -> u32 {
        self.hasher.clone().finalize()
    }

    fn skip_to(&mut self, position: &SqlPosition, next_row: NextRow<'_>) -> Result<(), SqlError> {
        while self.count < position.offset
            && let Some(row) = next_row()?
        {
            self.add(&row);
        }
        if self.count == position.offset && Some(self.checksum()) == position.checksum {
            return Ok(());
        }
        let detail = "cannot continue the query, because a second run returned different rows; \
                      add an ORDER BY, and avoid random(), the current time and kv_history";
        Err(InvalidRequest::new(detail).into())
    }
}
