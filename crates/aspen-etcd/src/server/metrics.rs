//! Counters and durations of calls, by method.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::runtime::{self, Instant};
use aspen_core::{DurationCounts, DurationHistogram};
use parking_lot::Mutex;

use super::methods::{Handler, Method};
use crate::{Code, Error};

/// The calls that a server has handled.
#[derive(Default)]
pub struct CallMetrics(Mutex<BTreeMap<[&'static str; 3], Counters>>);

#[derive(Default)]
struct Counters {
    handled: BTreeMap<Option<Code>, u64>,
    durations: DurationHistogram,
}

/// The calls of one method that have ended.
#[derive(Debug)]
#[non_exhaustive]
pub struct MethodMetrics {
    /// The labels that etcd gives the method.
    pub labels: Vec<(&'static str, String)>,
    /// The number of calls, by the name of their status code.
    pub handled: Vec<(String, u64)>,
    /// Their durations.
    pub durations: DurationCounts,
}

impl CallMetrics {
    /// Returns how many write calls were canceled, timed out or found no leader.
    pub fn failed_writes(&self) -> u64 {
        let writes = ["Put", "DeleteRange", "Txn", "Compact", "LeaseGrant", "LeaseRevoke"];
        let methods = self.0.lock();
        let writes = methods.iter().filter(|([name, ..], _)| writes.contains(name));
        let codes = [Some(Code::Canceled), Some(Code::Unavailable)];
        writes.flat_map(|(_, it)| codes.iter().filter_map(|code| it.handled.get(code))).sum()
    }

    /// Returns the metrics of each method that has been called.
    pub fn by_method(&self) -> Vec<MethodMetrics> {
        let name = |code: &Option<Code>| code.map_or("OK".to_owned(), |code| format!("{code:?}"));
        let labels = ["grpc_method", "grpc_service", "grpc_type"];
        let metrics = |(values, counters): (&[&str; 3], &Counters)| MethodMetrics {
            labels: labels.into_iter().zip(values.map(str::to_owned)).collect(),
            handled: counters.handled.iter().map(|(code, calls)| (name(code), *calls)).collect(),
            durations: counters.durations.snapshot(),
        };
        self.0.lock().iter().map(metrics).collect()
    }
}

/// Records a call when dropped: as canceled, unless it has ended otherwise.
pub(super) struct CallTimer {
    metrics: Arc<CallMetrics>,
    method: &'static Method,
    started: Instant,
    code: Option<Code>,
}

impl CallTimer {
    pub(super) fn start(metrics: &Arc<CallMetrics>, method: &'static Method) -> Self {
        let (metrics, code) = (metrics.clone(), Some(Code::Canceled));
        Self { metrics, method, started: runtime::now(), code }
    }

    pub(super) fn end_with(&mut self, error: Option<&Error>) {
        self.code = error.map(Error::code);
    }
}

impl Drop for CallTimer {
    fn drop(&mut self) {
        let kind = match self.method.handler {
            Handler::Unary(_) => "unary",
            Handler::ServerStream(_) => "server_stream",
            Handler::BidiStream(_) => "bidi_stream",
        };
        let mut methods = self.metrics.0.lock();
        let counters = methods.entry([self.method.name, self.method.service, kind]).or_default();
        *counters.handled.entry(self.code).or_default() += 1;
        counters.durations.record(self.started.elapsed());
    }
}
