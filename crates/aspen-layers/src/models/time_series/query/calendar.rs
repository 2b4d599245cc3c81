//! Windows of calendar months.

use jiff::SignedDuration;
use jiff::civil::{Date, date};

pub(super) const DAY_NS: i64 = 24 * 3_600 * 1_000_000_000;

/// Returns the start of the window that contains a day, or `None` if it precedes every timestamp.
pub(super) fn window_start(day_ns: i64, months: u16) -> Option<i64> {
    let epoch = date(1970, 1, 1);
    let day = epoch.checked_add(SignedDuration::from_nanos(day_ns)).ok()?;
    let month = i32::from(day.year()) * 12 + i32::from(day.month()) - 1;
    let first = month - month.checked_rem(months.into())?;
    let start = Date::new((first / 12).try_into().ok()?, (first % 12 + 1).try_into().ok()?, 1);
    start.ok()?.duration_since(epoch).as_nanos().try_into().ok()
}
