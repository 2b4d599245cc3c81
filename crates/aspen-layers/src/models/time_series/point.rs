//! Points, and the rounding of their times.

use aspen_core::InvalidRequest;

/// The largest timestamp, in nanoseconds since the Unix epoch. Its negation is the smallest, which
/// gives the years 1684 to 2255. Windows and buckets at either end still fit in 64 bits.
pub const TIMESTAMP_NS_MAX: i64 = 9_000_000_000_000_000_000;

/// One measured value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// The time: nanoseconds since the Unix epoch, negative before it.
    pub at_ns: i64,
    /// The value: any finite number.
    pub value: f64,
}

impl Point {
    /// A value at a time.
    pub const fn new(at_ns: i64, value: f64) -> Self {
        Self { at_ns, value }
    }

    /// Checks that the value is finite and the time within [`TIMESTAMP_NS_MAX`].
    ///
    /// # Errors
    /// If either check fails. The error says which.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        if !self.value.is_finite() {
            let detail = format!("value {} is not a finite number", self.value);
            return Err(InvalidRequest::new(detail));
        }
        validate_time(self.at_ns)
    }
}

/// Checks that a time is within [`TIMESTAMP_NS_MAX`].
pub(crate) fn validate_time(at_ns: i64) -> Result<(), InvalidRequest> {
    match at_ns.unsigned_abs() <= TIMESTAMP_NS_MAX.unsigned_abs() {
        true => Ok(()),
        false => Err(InvalidRequest::new(format!(
            "time {at_ns} ns is further from 1970 than {TIMESTAMP_NS_MAX} ns (TIMESTAMP_NS_MAX)"
        ))),
    }
}

/// The last multiple of `width` at or before a time within [`TIMESTAMP_NS_MAX`].
pub(crate) fn floor(at_ns: i64, width: i64) -> i64 {
    at_ns - at_ns.rem_euclid(width)
}

/// The first multiple of `width` at or after a time within [`TIMESTAMP_NS_MAX`].
pub(crate) fn ceiling(at_ns: i64, width: i64) -> i64 {
    let past = at_ns.rem_euclid(width);
    if past == 0 { at_ns } else { at_ns - past + width }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_finite_values_and_near_times_are_points() {
        for value in [0.0, -0.0, f64::MIN_POSITIVE / 2.0, f64::MAX] {
            assert_eq!(Point::new(TIMESTAMP_NS_MAX, value).validate(), Ok(()));
        }
        for value in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            assert!(Point::new(0, value).validate().is_err());
        }
        for at in [TIMESTAMP_NS_MAX + 1, -TIMESTAMP_NS_MAX - 1, i64::MIN] {
            assert!(Point::new(at, 1.0).validate().is_err());
        }
    }

    #[test]
    fn windows_before_the_epoch_begin_before_their_points() {
        assert_eq!((floor(-1, 10), floor(0, 10), floor(19, 10)), (-10, 0, 10));
        assert_eq!((ceiling(-19, 10), ceiling(0, 10), ceiling(11, 10)), (-10, 0, 20));
    }
}
