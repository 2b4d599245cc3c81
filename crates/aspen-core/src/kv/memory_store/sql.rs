//! SQL over the model, by an engine from another crate.

use std::iter::once;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;

use super::{Contents, MemoryStore};
use crate::{Access, Consistency, KeyRange, LockHeld, SqlError, SqlQuery, SqlReply, SqlRequest};

/// An engine that runs SQL queries on a [`MemoryStore`], such as `MemorySql` in `aspen-storage`.
/// This crate has none, so that applications without SQL need not build SQLite.
#[async_trait]
pub trait SqlEngine: std::fmt::Debug + Send + Sync {
    /// Runs a valid query on a store that is not modified during the call.
    ///
    /// # Errors
    /// See [`SqlError`].
    async fn answer(&self, store: MemoryStore, request: SqlRequest) -> Result<SqlReply, SqlError>;
}

impl MemoryStore {
    /// Returns the store with an engine that runs its SQL queries. See [`SqlEngine`].
    pub fn with_sql(self, engine: impl SqlEngine + 'static) -> Self {
        Self { sql: Some(Arc::new(engine)), ..self }
    }

    /// A copy of the state that a query sees.
    fn queried(&self, consistency: Consistency) -> Result<Self, LockHeld> {
        let contents = self.up_to_date();
        contents.check_locks(consistency, once(Access::read_range(&KeyRange::all())))?;
        let contents = Arc::new(Mutex::new(Contents::clone(&contents)));
        Ok(Self { contents, ..Self::default() })
    }
}

#[async_trait]
impl SqlQuery for MemoryStore {
    async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        request.validate()?;
        let unsupported = "a MemoryStore needs an engine to run SQL: see \
                           MemoryStore::with_sql, and MemorySql of aspen-storage";
        let engine = self.sql.as_ref();
        let engine = engine.ok_or_else(|| SqlError::Unsupported(unsupported.to_owned()))?;
        let queried = self.queried(request.consistency).map_err(crate::ReadError::from)?;
        engine.answer(queried, request).await
    }
}
