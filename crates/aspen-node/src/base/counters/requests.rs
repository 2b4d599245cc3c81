//! Latencies and errors of clients' requests, by kind.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

#[cfg(not(madsim))]
use aspen_core::DurationCounts;
use aspen_core::request::sql::SqlStatement;
use aspen_core::request::{Request, RequestError};
use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ClientRequest, ClientResponse, DurationHistogram, ErrorKind, LatencyCounts, ReadError,
    Rejection, Reply, SqlError, Validation, WatchPollError, WriteError, WriteFailure,
};
use parking_lot::Mutex;

use crate::base::held_back::is_held_back;

/// The kinds of requests, as labels.
pub(crate) const REQUESTS: [&str; 9] =
    ["read", "scan", "write", "control", "watch", "lease", "sql", "validate", "parts"];

/// A place in [`REQUESTS`].
#[derive(Clone, Copy)]
pub(crate) enum RequestLabel {
    Read,
    Scan,
    Write,
    Control,
    Watch,
    Lease,
    Sql,
    Validate,
    Parts,
}

/// The kinds that wait for events, so that their durations say nothing of the node.
const WAITING: [usize; 2] = [RequestLabel::Control as usize, RequestLabel::Watch as usize];

impl RequestLabel {
    /// Its name, if it is a request for data.
    pub(crate) fn data_name(self) -> Option<&'static str> {
        (!WAITING.contains(&(self as usize))).then(|| REQUESTS[self as usize])
    }

    /// Returns `None` for an encoded request, which is counted by the label of its type.
    pub(crate) fn of(request: &ClientRequest) -> Option<Self> {
        Some(match request {
            ClientRequest::Read { .. } => Self::Read,
            ClientRequest::Scan { .. } => Self::Scan,
            ClientRequest::Propose { .. } => Self::Write,
            ClientRequest::Control(_) => Self::Control,
            ClientRequest::Watch { .. } => Self::Watch,
            ClientRequest::Lease { .. } => Self::Lease,
            ClientRequest::Sql { .. } | ClientRequest::SqlAllShards { .. } => Self::Sql,
            ClientRequest::Validate { .. } => Self::Validate,
            ClientRequest::Parts { .. } => Self::Parts,
            ClientRequest::Encoded(_) => return None,
        })
    }
}

/// The kinds of errors, as labels: those of [`ErrorKind`], with two causes of `Retry` apart.
const ERRORS: [&str; 10] = [
    "retry",
    "timeout",
    "overloaded",
    "refresh",
    "conflict",
    "invalid",
    "denied",
    "unavailable",
    "corrupt",
    "bug",
];

/// A place in [`ERRORS`].
#[derive(Clone, Copy)]
enum ErrorLabel {
    Retry,
    Timeout,
    Overloaded,
    Refresh,
    Conflict,
    Invalid,
    Denied,
    Unavailable,
    Corrupt,
    Bug,
}

/// The requests that this node has answered. Recording a [`ClientRequest`] takes no lock and
/// allocates nothing.
#[derive(Default)]
pub(crate) struct RequestMetrics {
    /// For each kind those that succeeded, and those that failed.
    durations: [[DurationHistogram; 2]; REQUESTS.len()],
    errors: [[AtomicU64; ERRORS.len()]; REQUESTS.len()],
    /// The kinds of encoded requests that have arrived so far, by label.
    encoded: Mutex<BTreeMap<&'static str, KindMetrics>>,
}

#[derive(Default)]
struct KindMetrics {
    durations: [DurationHistogram; 2],
    errors: [AtomicU64; ERRORS.len()],
}

impl RequestMetrics {
    /// Counts an encoded request that is answered now.
    pub(crate) fn record_encoded(
        &self,
        label: &'static str,
        began: Instant,
        error: Option<&RequestError>,
    ) {
        // A statement that has run is counted by `record_statement`, which sees its result.
        if label == SqlStatement::SPEC.label {
            if let Some(error) = error {
                self.record_sql(began, Some(error.kind().into()));
            }
            return;
        }
        let mut kinds = self.encoded.lock();
        let kind = kinds.entry(label).or_default();
        kind.durations[usize::from(error.is_some())].record(runtime::elapsed(began));
        if let Some(error) = error {
            kind.errors[ErrorLabel::from(error.kind()) as usize].fetch_add(1, Relaxed);
        }
    }

    /// Counts a [`SqlStatement`] as `sql`, like a plain query.
    pub(crate) fn record_statement(&self, began: Instant, error: Option<&SqlError>) {
        self.record_sql(began, error.map(ErrorLabel::from));
    }

    fn record_sql(&self, began: Instant, error: Option<ErrorLabel>) {
        let kind = RequestLabel::Sql as usize;
        self.durations[kind][usize::from(error.is_some())].record(runtime::elapsed(began));
        if let Some(error) = error {
            self.errors[kind][error as usize].fetch_add(1, Relaxed);
        }
    }

    /// Counts a batch that began at a time and is answered now, as a whole.
    pub(crate) fn record(&self, began: Instant, responses: &[ClientResponse]) {
        let elapsed = runtime::elapsed(began);
        let mut counts = [[0; 2]; REQUESTS.len()];
        for (request, error) in responses.iter().filter_map(labels) {
            counts[request as usize][usize::from(error.is_some())] += 1;
            if let Some(error) = error {
                self.errors[request as usize][error as usize].fetch_add(1, Relaxed);
            }
        }
        for (histogram, count) in self.durations.iter().flatten().zip(counts.iter().flatten()) {
            histogram.record_many(elapsed, *count);
        }
    }

    /// Counts a read that began at a time and has succeeded.
    pub(crate) fn record_read(&self, began: Instant) {
        self.durations[RequestLabel::Read as usize][0].record(runtime::elapsed(began));
    }

    /// Counts a request of this process for which it has stopped waiting after a time.
    pub(crate) fn record_timeout(&self, request: RequestLabel, waited: Duration) {
        self.durations[request as usize][1].record(waited);
        self.errors[request as usize][ErrorLabel::Timeout as usize].fetch_add(1, Relaxed);
    }

    /// The durations of the requests for data.
    pub(crate) fn data_latencies(&self) -> LatencyCounts {
        let kinds = self.durations.iter().enumerate().filter(|(kind, _)| !WAITING.contains(kind));
        kinds.flat_map(|(_, outcomes)| outcomes).map(|it| LatencyCounts::from(it.snapshot())).sum()
    }

    /// The durations by kind of request and outcome.
    #[cfg(not(madsim))]
    pub(crate) fn durations(
        &self,
    ) -> impl Iterator<Item = (&'static str, &'static str, DurationCounts)> + '_ {
        let snapshots = |request, [succeeded, failed]: &[DurationHistogram; 2]| {
            [(request, "ok", succeeded.snapshot()), (request, "error", failed.snapshot())]
        };
        let encoded: Vec<_> = self
            .encoded
            .lock()
            .iter()
            .map(|(label, it)| snapshots(*label, &it.durations))
            .collect();
        let frozen = REQUESTS.into_iter().zip(&self.durations);
        frozen.map(move |(request, it)| snapshots(request, it)).chain(encoded).flatten()
    }

    /// How many requests failed, by kind of request and of error.
    #[cfg(not(madsim))]
    pub(crate) fn errors(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> + '_ {
        let counts = |request, errors: &[AtomicU64; ERRORS.len()]| {
            let counts = ERRORS.into_iter().zip(errors.each_ref().map(|it| it.load(Relaxed)));
            counts.map(move |(error, count)| (request, error, count))
        };
        let encoded: Vec<_> =
            self.encoded.lock().iter().map(|(label, it)| counts(*label, &it.errors)).collect();
        let frozen = REQUESTS.into_iter().zip(&self.errors);
        frozen.map(move |(request, it)| counts(request, it)).chain(encoded).flatten()
    }
}

fn labels(response: &ClientResponse) -> Option<(RequestLabel, Option<ErrorLabel>)> {
    Some(match response {
        ClientResponse::Read(result) => (RequestLabel::Read, read_error(result)),
        ClientResponse::Scan(result) => (RequestLabel::Scan, read_error(result)),
        ClientResponse::Propose(result) => (RequestLabel::Write, write_error(result)),
        ClientResponse::Control(result) => {
            let error = result.as_ref().err();
            (RequestLabel::Control, error.map(|error| error.kind().into()))
        }
        ClientResponse::Watch(result) => (RequestLabel::Watch, watch_error(result)),
        ClientResponse::Lease(result) => (RequestLabel::Lease, read_error(result)),
        ClientResponse::Sql(result) => {
            (RequestLabel::Sql, result.as_ref().err().map(ErrorLabel::from))
        }
        ClientResponse::Validate(Ok(Validation::Refused(rejection))) => {
            (RequestLabel::Validate, Some(rejection.into()))
        }
        ClientResponse::Validate(result) => (RequestLabel::Validate, read_error(result)),
        ClientResponse::Parts(result) => (RequestLabel::Parts, read_error(result)),
        ClientResponse::Encoded(_) => return None,
    })
}

fn read_error<T>(result: &Result<T, ReadError>) -> Option<ErrorLabel> {
    result.as_ref().err().map(ErrorLabel::from)
}

fn write_error(result: &Result<Reply, WriteError>) -> Option<ErrorLabel> {
    match result {
        Ok(Reply::Rejected(rejection)) => Some(rejection.into()),
        Ok(_) => None,
        Err(error) => Some(match &error.failure {
            WriteFailure::Timeout(_) => ErrorLabel::Timeout,
            failure if is_held_back(failure) => ErrorLabel::Retry,
            WriteFailure::Overloaded(_) => ErrorLabel::Overloaded,
            other => other.kind().into(),
        }),
    }
}

fn watch_error<T>(result: &Result<T, WatchPollError>) -> Option<ErrorLabel> {
    match result {
        Ok(_) => None,
        Err(WatchPollError::Read(error)) => Some(error.into()),
        Err(WatchPollError::UnknownSession) => Some(ErrorLabel::Refresh),
        Err(WatchPollError::TooMany { .. }) => Some(ErrorLabel::Overloaded),
    }
}

impl From<&ReadError> for ErrorLabel {
    fn from(error: &ReadError) -> Self {
        match error {
            ReadError::Timeout(_) => Self::Timeout,
            ReadError::Overloaded(_) => Self::Overloaded,
            other => other.kind().into(),
        }
    }
}

impl From<&SqlError> for ErrorLabel {
    fn from(error: &SqlError) -> Self {
        match error {
            SqlError::Read(error) => error.into(),
            other => other.kind().into(),
        }
    }
}

impl From<&Rejection> for ErrorLabel {
    fn from(rejection: &Rejection) -> Self {
        rejection.kind().into()
    }
}

impl From<ErrorKind> for ErrorLabel {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Retry => Self::Retry,
            ErrorKind::Refresh => Self::Refresh,
            ErrorKind::Conflict => Self::Conflict,
            ErrorKind::Invalid => Self::Invalid,
            ErrorKind::Denied => Self::Denied,
            ErrorKind::Unavailable => Self::Unavailable,
            ErrorKind::Corrupt => Self::Corrupt,
            ErrorKind::Bug => Self::Bug,
        }
    }
}
