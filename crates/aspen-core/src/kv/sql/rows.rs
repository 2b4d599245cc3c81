//! The collection of a query's rows within the limits of an answer.

use super::{SqlError, SqlReply, SqlRow};
use crate::Revision;

/// The maximum size of a reply, in bytes. It counts column names, strings and blobs, plus an
/// overhead for each row and value. A query that exceeds it fails rather than returning a partial
/// reply; select fewer columns or rows.
pub const SQL_REPLY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// What a row or value adds to a message beside its bytes, at most.
const VALUE_OVERHEAD_BYTES: usize = 16;

/// Collects the rows of a reply. Each row is counted as it is added, so memory use never exceeds
/// the limit by more than one row.
#[derive(Debug)]
pub struct SqlRows {
    rows_max: usize,
    bytes: usize,
    reply: SqlReply,
}

impl SqlRows {
    /// An answer without rows.
    ///
    /// # Errors
    /// When the columns' names alone are too long.
    pub fn new(revision: Revision, columns: Vec<String>, rows_max: u32) -> Result<Self, SqlError> {
        let bytes = columns.iter().map(|name| VALUE_OVERHEAD_BYTES + name.len()).sum();
        let reply = SqlReply { revision, columns, rows: Vec::new(), truncated: false };
        let rows = Self { rows_max: rows_max as usize, bytes, reply };
        rows.check().map(|()| rows)
    }

    /// Returns whether another row may be added. If not, and the query has more rows, call
    /// [`SqlRows::truncate`].
    pub fn has_room(&self) -> bool {
        self.reply.rows.len() < self.rows_max
    }

    /// Returns whether a row would exceed the size limit and should start the next page instead.
    pub fn overflows(&self, row: &SqlRow) -> bool {
        !self.reply.rows.is_empty() && self.bytes + row_bytes(row) > SQL_REPLY_BYTES_MAX
    }

    /// Adds a row.
    ///
    /// # Errors
    /// [`SqlError::TooManyBytes`] if this row exceeds the size limit.
    pub fn push(&mut self, row: SqlRow) -> Result<(), SqlError> {
        self.bytes += row_bytes(&row);
        self.check()?;
        self.reply.rows.push(row);
        Ok(())
    }

    /// Notes that there were more rows.
    pub fn truncate(&mut self) {
        self.reply.truncated = true;
    }

    /// The answer.
    pub fn finish(self) -> SqlReply {
        self.reply
    }

    fn check(&self) -> Result<(), SqlError> {
        match self.bytes > SQL_REPLY_BYTES_MAX {
            true => Err(SqlError::TooManyBytes { limit: SQL_REPLY_BYTES_MAX as u64 }),
            false => Ok(()),
        }
    }
}

fn row_bytes(row: &SqlRow) -> usize {
    let values = row.0.iter().map(|value| VALUE_OVERHEAD_BYTES + value.len_bytes());
    VALUE_OVERHEAD_BYTES + values.sum::<usize>()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use crate::SqlValue;

    use super::*;

    #[test]
    fn bytes_are_counted_before_a_row_is_kept() {
        let mut rows = SqlRows::new(Revision::ZERO, vec!["a".to_owned()], 10).unwrap();
        let half = SqlRow(vec![SqlValue::Text("x".repeat(SQL_REPLY_BYTES_MAX / 2))]);
        rows.push(half.clone()).unwrap();
        let error = rows.push(half).unwrap_err();
        assert!(matches!(error, SqlError::TooManyBytes { .. }), "{error}");
        assert!(error.to_string().contains("SQL_REPLY_BYTES_MAX"), "{error}");
        assert_eq!(rows.finish().rows.len(), 1);
    }

    #[test]
    fn an_answer_at_its_limits_fits_a_message() {
        let mut rows = SqlRows::new(Revision::new(u64::MAX), vec!["a".to_owned()], 10_000).unwrap();
        let row = SqlRow(vec![SqlValue::Integer(i64::MIN); crate::SQL_COLUMNS_MAX]);
        while rows.has_room() && rows.push(row.clone()).is_ok() {}
        let len = crate::codec::encode(&rows.finish()).unwrap().len();
        assert!(len <= SQL_REPLY_BYTES_MAX && len > SQL_REPLY_BYTES_MAX / 2, "{len}");
    }
}
