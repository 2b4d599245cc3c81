//! The log line about a query that reads far more than it returns.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

/// A query is slow if it reads this many rows, and this many for each row that it returns.
const READ_MIN: u64 = 5_000;
const READ_PER_RETURNED_MIN: u64 = 20;

/// Within this time, a process logs each kind of query once, and only so many kinds.
const INTERVAL: Duration = Duration::from_secs(60);
const KINDS_MAX: usize = 32;

/// When each recent kind of query was logged, in milliseconds of the wall clock.
static LOGGED: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

/// The work of a slow query.
#[derive(Clone, Copy, Debug)]
pub struct SlowQuery {
    read: u64,
    returned: u64,
}

impl SlowQuery {
    /// Returns `None` if a query with these numbers of rows is not slow.
    pub fn of(read: u64, returned: u64) -> Option<Self> {
        let limit = READ_MIN.max(returned.saturating_mul(READ_PER_RETURNED_MIN));
        (read >= limit).then_some(Self { read, returned })
    }

    /// Logs it, with the `fields` of an index that would serve it. No argument may contain values.
    pub fn log(self, collection: &str, plan: &str, fields: &[&str]) {
        let is_first = |(at, field): &(usize, &&str)| !fields[..*at].contains(field);
        let distinct = fields.iter().enumerate().filter(is_first).map(|(_, field)| *field);
        let index = Vec::from_iter(distinct).join(", ");
        if admit(format!("{collection} {plan} {index}")) {
            let Self { read, returned } = self;
            let helpful_index = (!index.is_empty()).then_some(index);
            tracing::warn!(
                collection,
                plan,
                read,
                returned,
                helpful_index,
                "a query read far more rows than it returned"
            );
        }
    }
}

fn admit(kind: String) -> bool {
    let (mut logged, now) = (LOGGED.lock(), crate::unix_time_ms());
    logged.retain(|_, at| Duration::from_millis(now.abs_diff(*at)) < INTERVAL);
    let is_admitted = logged.len() < KINDS_MAX && !logged.contains_key(&kind);
    if is_admitted {
        logged.insert(kind, now);
    }
    is_admitted
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn only_wasteful_queries_are_slow_and_each_kind_is_logged_once() {
        let slow = [(4_999, 0), (5_000, 250), (5_000, 251)].map(|(a, b)| SlowQuery::of(a, b));
        assert_eq!(slow.map(|slow| slow.is_some()), [false, true, false]);
        assert_eq!(["a", "a", "b"].map(|kind| admit(kind.to_owned())), [true, false, true]);
        let admitted = (0..100).filter(|kind| admit(kind.to_string())).count();
        assert_eq!(admitted, KINDS_MAX - 2);
    }
}
