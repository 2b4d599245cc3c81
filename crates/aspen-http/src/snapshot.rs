//! Snapshots that a caller takes, and names in later reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_client::{Grant, txn};
use aspen_core::{
    InvalidRequest, KeyRange, KeyValueStore, Position, ReadError, ReadReply, ReadRequest, Revision,
    ScanPage, ScanRequest, ShardId, TransactionOutcome, WriteCommand, WriteError, WriteFailure,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::clients::Caller;
use crate::opaque;
use crate::params::Params;
use crate::problem::{Code, Result, invalid};
use crate::transaction::read_error;

const EXPIRED: &str = "the snapshot has expired; take a new one";

/// The revision of every reply, since the state never changes.
const ONLY_REVISION: Revision = Revision::new(1);

/// One state of the cluster, as a read-only store of one shard. Layers use it like any other store,
/// so they also find their directories and indexes as they were in that state.
pub(crate) struct Snapshot {
    state: txn::Snapshot,
    has_expired: AtomicBool,
}

/// Ties a position to its ticket: it is consistent only for the keys that the ticket may read.
fn kind(caller: &Caller) -> String {
    let grant = caller.ticket.grant.as_ref().map(Grant::id).map(|id| id.to_string());
    format!("snapshot {} {}", caller.ticket.cluster, grant.unwrap_or_default())
}

impl Snapshot {
    pub(crate) fn encode(caller: &Caller, position: &Position) -> Result<String> {
        opaque::encode(&kind(caller), &position.encode()?)
    }

    /// Returns the snapshot that a request names, if any.
    pub(crate) fn of_request(caller: &Caller, params: &Params) -> Result<Option<Arc<Self>>> {
        let Some(text) = params.text("snapshot")? else { return Ok(None) };
        if params.flag("etcd")? {
            return Err(invalid("snapshot", "does not cover the etcd keyspace"));
        }
        let position: Bytes = opaque::decode(&kind(caller), text).map_err(|_| {
            invalid("snapshot", "expected a `snapshot` that /v1/snapshot returned for this ticket")
        })?;
        Ok(Some(Arc::new(Self {
            // It was taken of all the keys that the ticket may read.
            state: caller.database.resume_snapshot(Position::decode(&position)?, KeyRange::all()),
            has_expired: AtomicBool::new(false),
        })))
    }

    pub(crate) fn position(&self) -> &Position {
        self.state.position()
    }

    /// Fails if a read has found that the state is gone.
    pub(crate) fn check_expiry(&self) -> Result<()> {
        if self.has_expired.load(Ordering::Relaxed) {
            return Err(Code::Compacted.because(EXPIRED));
        }
        Ok(())
    }

    /// Makes an expiry final. A transaction would retry `Compacted`, expecting a newer state.
    fn read_error(&self, error: txn::TransactionError) -> ReadError {
        let error = read_error(error);
        if !matches!(error, ReadError::Compacted { .. } | ReadError::Moved(_)) {
            return error;
        }
        self.has_expired.store(true, Ordering::Relaxed);
        InvalidRequest::new(EXPIRED).into()
    }
}

impl KeyValueStore for Snapshot {
    fn read<'a: 'f, 'f>(
        &'a self,
        request: ReadRequest,
    ) -> BoxFuture<'f, Result<ReadReply, ReadError>> {
        Box::pin(async move {
            // A read of no keys only asks for the revision.
            if request.keys.is_empty() {
                return Ok(ReadReply { revision: ONLY_REVISION, values: Vec::new() });
            }
            let values = self.state.get_many(&request.keys).await;
            let values = values.map_err(|error| self.read_error(error))?;
            Ok(ReadReply { revision: ONLY_REVISION, values })
        })
    }

    fn scan<'a: 'f, 'f>(
        &'a self,
        request: ScanRequest,
    ) -> BoxFuture<'f, Result<ScanPage, ReadError>> {
        let request = ScanRequest { range: request.remaining_range(), cursor: None, ..request };
        Box::pin(async {
            let page = self.state.scan(request).await;
            let page = page.map_err(|error| self.read_error(error))?;
            Ok(ScanPage { revision: ONLY_REVISION, ..page })
        })
    }

    fn write<'a: 'f, 'f>(
        &'a self,
        _: WriteCommand,
    ) -> BoxFuture<'f, Result<TransactionOutcome, WriteError>> {
        let denied = WriteFailure::Denied("a snapshot is read-only".to_owned());
        Box::pin(async { Err(WriteError::not_applied(denied)) })
    }

    fn sole_shard(&self, _: &KeyRange) -> Option<ShardId> {
        Some(ShardId::default())
    }
}
