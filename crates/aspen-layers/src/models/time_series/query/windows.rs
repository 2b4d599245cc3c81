//! The windows of a query, in UTC or in a time zone.

use std::ops::Range;

use jiff::civil::{Date, DateTime, date};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use crate::time_series::point::floor;

pub(super) const DAY_NS: i64 = 24 * HOUR_NS;
const HOUR_NS: i64 = 3_600 * 1_000_000_000;
const WEEK_NS: i64 = 7 * DAY_NS;

/// The first Monday after the Unix epoch.
const MONDAY_NS: i64 = 4 * DAY_NS;

const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum WindowSize {
    /// The query's whole range.
    #[default]
    Whole,
    Nanoseconds(i64),
    Months(u16),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct QueryWindows {
    pub(crate) size: WindowSize,
    /// `None` for UTC.
    pub(crate) zone: Option<TimeZone>,
}

impl QueryWindows {
    /// Returns the window that contains a time. An end that is not a valid time is infinite.
    pub(crate) fn at(&self, at_ns: i64) -> Range<i64> {
        let (mut number, step) = (self.local(at_ns), self.size);
        match step {
            WindowSize::Whole => return i64::MIN..i64::MAX,
            WindowSize::Nanoseconds(width) if self.zone.is_none() || width <= HOUR_NS => {
                // Short windows follow elapsed time, so that a repeated hour has its own.
                let start = at_ns - (number - local_start(number, step));
                return start..start + width;
            }
            _ => number = local_start(number, step),
        }
        // When clocks go back over a window's start, a time may belong to the next window.
        loop {
            let next = local_end(number, step);
            let end = self.instant(next);
            if end > at_ns {
                return self.instant(number).min(at_ns)..end;
            }
            number = next;
        }
    }

    /// Returns whether no window between some times cuts one of a roll-up.
    pub(crate) fn fit(&self, width: i64, times: &Range<i64>) -> bool {
        let unit = match self.size {
            WindowSize::Whole => return true,
            WindowSize::Nanoseconds(own) if own % WEEK_NS != 0 => own,
            _ => DAY_NS,
        };
        let Some(zone) = &self.zone else { return unit % width == 0 };
        // The first and last window may start or end at another offset than their points have.
        let (start, end) = (self.at(times.start).start, self.at(times.end).end);
        let changes = zone.following(timestamp(start)).map(|change| change.timestamp());
        let changes = changes.map(|time| time.as_nanosecond() as i64).take_while(|at| *at <= end);
        let is_aligned = |at: i64| self.local(at).wrapping_sub(at) % width == 0;
        unit % width == 0 && std::iter::once(start).chain(changes).all(is_aligned)
    }

    /// Returns what the zone's clocks show, as nanoseconds since they showed 1970.
    fn local(&self, at_ns: i64) -> i64 {
        let offset = self.zone.as_ref().map(|zone| zone.to_offset(timestamp(at_ns)).seconds());
        at_ns.saturating_add(i64::from(offset.unwrap_or(0)) * 1_000_000_000)
    }

    /// Returns the first time at which the clocks show this or more.
    fn instant(&self, local_ns: i64) -> i64 {
        let Some(zone) = &self.zone else { return local_ns };
        let Ok(civil) = EPOCH.checked_add(SignedDuration::from_nanos(local_ns)) else {
            return local_ns;
        };
        let possible = zone.to_ambiguous_timestamp(civil);
        let nanoseconds = |time: Timestamp| i64::try_from(time.as_nanosecond()).ok();
        let Some(earlier) = possible.earlier().ok().and_then(nanoseconds) else { return local_ns };
        if self.local(earlier) == local_ns {
            return earlier;
        }
        // The clocks skip it.
        let change = zone.following(timestamp(earlier)).next().map(|change| change.timestamp());
        change.and_then(nanoseconds).unwrap_or(earlier)
    }
}

fn timestamp(at_ns: i64) -> Timestamp {
    Timestamp::from_nanosecond(at_ns.into()).unwrap_or_default()
}

fn local_start(local_ns: i64, size: WindowSize) -> i64 {
    match size {
        WindowSize::Whole => i64::MIN,
        WindowSize::Nanoseconds(width) if width % WEEK_NS == 0 => {
            floor(local_ns - MONDAY_NS, width) + MONDAY_NS
        }
        WindowSize::Nanoseconds(width) => floor(local_ns, width),
        WindowSize::Months(months) => month_start(local_ns, months, 0).unwrap_or(i64::MIN),
    }
}

fn local_end(start_ns: i64, size: WindowSize) -> i64 {
    match size {
        WindowSize::Whole => i64::MAX,
        WindowSize::Nanoseconds(width) => start_ns + width,
        WindowSize::Months(months) => month_start(start_ns, months, 1).unwrap_or(i64::MAX),
    }
}

/// Returns the start of the window of months that is `later` windows after that of a time.
fn month_start(local_ns: i64, months: u16, later: i32) -> Option<i64> {
    let day = EPOCH.checked_add(SignedDuration::from_nanos(local_ns)).ok()?;
    let month = i32::from(day.year()) * 12 + i32::from(day.month()) - 1;
    let first = month - month.checked_rem(months.into())? + later * i32::from(months);
    let start = Date::new((first / 12).try_into().ok()?, (first % 12 + 1).try_into().ok()?, 1);
    start.ok()?.duration_since(EPOCH.date()).as_nanos().try_into().ok()
}
