//! The execution of a statement on its thread, which cuts the result into pages.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aspen_core::request::sql::{SqlPage, SqlPaging, SqlPosition, SqlStatement};
use aspen_core::{InvalidRequest, SqlError, SqlRequest, SqlRow, SqlRows, SqlValue};

use super::super::errors::store_error;
use super::super::permits::closed;
use super::super::run::{GuardedConnection, NextRow, compile};
use super::super::stop::StopSignal;
use super::kept::{KeptConnection, KeptConnections, Origin, RunLength};
use super::named::{Metadata, NamedTables, OpenNamed};
use super::pushdown::Pushdown;
use super::session::{QuerySession, Scope};
use super::slot::Slot;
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
        if self.kept.has(&request.query, |kept| !kept.tables.is_empty()) {
            return Ok(QueryAccess::Tables);
        }
        let limit_ms = request.timeout_ms;
        let work = move |stop: &StopSignal| {
            super::run(&one_shard::empty(), &request, stop, Scope::AllKeys, |session, _| {
                let mut connection = super::open(&Slot::new(session), true).map_err(store_error)?;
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
    kept: &'a KeptConnections,
    /// The request for the current page. A run on its caller's thread has none.
    pub(super) caller: Option<PageCaller>,
    has_paused: bool,
    /// A connection whose metadata was unchanged in the snapshot of the next attempt.
    pub(super) confirmed: Option<KeptConnection>,
}

impl<'a> StatementRun<'a> {
    pub(super) fn new(
        statement: &'a SqlStatement,
        kept: &'a KeptConnections,
        caller: Option<PageCaller>,
    ) -> Self {
        Self { statement, kept, caller, has_paused: false, confirmed: None }
    }

    fn take_kept(&mut self, settings: (bool, Pushdown)) -> Option<(KeptConnection, Metadata)> {
        if let Some(kept) = self.confirmed.take().filter(|kept| kept.settings == settings) {
            return Some((kept, Metadata::Confirmed));
        }
        let SqlStatement { request, namespace, group, .. } = self.statement;
        let kept = self.kept.take(&request.query, |kept| kept.settings == settings)?;
        let is_own = kept.origin.place == (namespace.clone(), *group);
        Some((kept, if is_own { Metadata::Unchecked } else { Metadata::Foreign }))
    }

    fn origin(&self, session: &QuerySession) -> Origin {
        let place = (self.statement.namespace.clone(), self.statement.group);
        Origin { place, revisions: session.snapshot_revisions() }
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
        let settings = (has_shard_column, session.pushdown);
        let kept = added.is_empty().then(|| self.take_kept(settings)).flatten();
        let was_slow = kept.as_ref().is_some_and(|(kept, _)| kept.length == RunLength::AlwaysLong);
        let confirmed = kept.as_ref().filter(|(_, metadata)| *metadata == Metadata::Confirmed);
        let origin = confirmed.map(|(kept, _)| kept.origin.clone());
        let reuse = |(kept, metadata)| tables.reuse(kept, metadata, open);
        let mut reused = kept.map(reuse).transpose()?.flatten();
        if reused.is_none() {
            tables.resolve(open, added)?;
        }
        loop {
            let rewritten = if reused.is_some() { None } else { tables.rewritten()? };
            let query = rewritten.as_ref().map_or(&request.query, |it| &it.query);
            let connect = || GuardedConnection::new(tables.connect()?);
            let (mut connection, stop) = (reused.take().map_or_else(connect, Ok)?, &session.stop);
            let (mut sent, mut is_compiled) = (SentRows::default(), false);
            let last = connection.with_rows(query, parameters, stop, |columns, next| {
                is_compiled = true;
                let columns = rewritten.as_ref().map_or(&columns, |it| &it.columns);
                self.send_pages(&tables, columns, next, &mut sent, may_widen)
            });
            let Some(last) = last.transpose() else {
                may_widen = false;
                continue;
            };
            tables.log_if_slow(sent.count);
            let length = match &last {
                _ if was_slow || stop.is_inline && stop.is_due() => RunLength::AlwaysLong,
                Ok(_) if tables.were_few_rows(sent.count) => RunLength::Short,
                _ => RunLength::Long,
            };
            if is_compiled && rewritten.is_none() {
                let origin = origin.unwrap_or_else(|| self.origin(session));
                let kept = tables.into_kept(connection, length, origin);
                kept.into_iter().for_each(|it| self.kept.insert(it));
            }
            return last;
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
            let rows_max = match &self.caller {
                None if self.has_paused => return Err(closed()),
                caller => caller.as_ref().map_or(self.statement.request.rows_max, |it| it.rows_max),
            };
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
