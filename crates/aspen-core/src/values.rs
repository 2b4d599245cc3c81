//! The times, decimals and UUIDs of applications, in the text that the layers and SQL read.

use std::time::{Duration, SystemTime};

use jiff::{SignedDuration, Timestamp, civil};

#[cfg(feature = "chrono")]
pub use chrono;
pub use jiff;
#[cfg(feature = "rust_decimal")]
pub use rust_decimal;
#[cfg(feature = "time")]
pub use time;
#[cfg(feature = "uuid")]
pub use uuid;

use crate::SqlValue;

/// A type whose values are ordered by their meaning, and not by the JSON that serde gives them.
pub trait TextValue: Sized {
    /// The name of its kind of field.
    const KIND: &'static str;

    /// Returns RFC 3339 with nanoseconds, or a decimal number, which is seconds for a duration. A
    /// time outside the years -9999 to 9999 gives a text that no filter or key accepts.
    fn to_text(&self) -> String;

    /// The reverse of [`TextValue::to_text`].
    fn from_text(text: &str) -> Option<Self>;
}

/// Calls a macro with each [`TextValue`]. The calling crate must forward this one's features.
#[macro_export]
#[doc(hidden)]
macro_rules! for_text_values {
    ($each:ident) => {
        use $crate::values::*;

        $each!(std::time::SystemTime, std::time::Duration);
        $each!(jiff::Timestamp, jiff::ZonedDateTime, jiff::SignedDuration);
        $each!(jiff::civil::DateTime, jiff::civil::Date, jiff::civil::Time);
        #[cfg(feature = "chrono")]
        $each!(chrono::DateTime<chrono::Utc>, chrono::DateTime<chrono::FixedOffset>);
        #[cfg(feature = "chrono")]
        $each!(chrono::NaiveDateTime, chrono::NaiveDate, chrono::NaiveTime, chrono::TimeDelta);
        #[cfg(feature = "time")]
        $each!(time::OffsetDateTime, time::PrimitiveDateTime);
        #[cfg(feature = "time")]
        $each!(time::Date, time::Time, time::Duration);
        #[cfg(feature = "rust_decimal")]
        $each!(rust_decimal::Decimal);
        #[cfg(feature = "uuid")]
        $each!(uuid::Uuid);
    };
}

impl SqlValue {
    /// Converts a decimal without an exponent. It stays text if a float would round it.
    #[doc(hidden)]
    pub fn of_decimal(text: &str) -> Self {
        let digits = match text.contains('.') {
            true => text.trim_end_matches('0').trim_end_matches('.'),
            false => text,
        };
        let real = digits.parse().ok().filter(|real: &f64| real.to_string() == digits);
        real.map_or_else(|| digits.into(), Self::Real)
    }
}

impl<T: TextValue> From<T> for SqlValue {
    fn from(value: T) -> Self {
        let text = value.to_text();
        match T::KIND {
            "decimal" | "duration" => text.parse().map_or(Self::of_decimal(&text), Self::Integer),
            _ => Self::Text(text),
        }
    }
}

macro_rules! text_values {
    ($($type:ty: $kind:literal, |$value:ident| $to:expr, |$text:ident| $from:expr;)*) => {
        $(impl TextValue for $type {
            const KIND: &'static str = $kind;

            fn to_text(&self) -> String {
                let $value = self;
                $to
            }

            fn from_text($text: &str) -> Option<Self> {
                $from
            }
        })*
    };
}

const EPOCH: civil::DateTime = civil::date(1970, 1, 1).at(0, 0, 0, 0);

fn local_text(since_epoch: SignedDuration) -> String {
    let beyond = if since_epoch.is_negative() { "-inf" } else { "inf" };
    EPOCH.checked_add(since_epoch).map_or(beyond.to_owned(), |time| format!("{time:.9}"))
}

fn utc_text(since_epoch: SignedDuration) -> String {
    local_text(since_epoch) + "Z"
}

#[cfg(any(feature = "chrono", feature = "time"))]
fn since_epoch(text: &str) -> Option<SignedDuration> {
    let time: civil::DateTime = text.trim_end_matches('Z').parse().ok()?;
    Some(time.duration_since(EPOCH))
}

fn seconds_text(nanoseconds: i128) -> String {
    let (sign, all) = (if nanoseconds < 0 { "-" } else { "" }, nanoseconds.unsigned_abs());
    format!("{sign}{}.{:09}", all / 1_000_000_000, all % 1_000_000_000)
}

fn seconds(text: &str) -> Option<SignedDuration> {
    format!("{text}s").parse().ok()
}

text_values! {
    SystemTime: "timestamp",
        |it| utc_text(SignedDuration::system_until(SystemTime::UNIX_EPOCH, *it)
            .unwrap_or(SignedDuration::MAX)),
        |text| Timestamp::from_text(text)?.try_into().ok();
    Duration: "duration",
        |it| seconds_text(it.as_nanos().cast_signed()), |text| seconds(text)?.try_into().ok();
    Timestamp: "timestamp", |it| format!("{it:.9}"), |text| text.parse().ok();
    jiff::ZonedDateTime: "timestamp",
        |it| it.timestamp().to_text(),
        |text| Some(Timestamp::from_text(text)?.to_zoned_datetime(jiff::tz::TimeZone::UTC));
    SignedDuration: "duration", |it| seconds_text(it.as_nanos()), |text| seconds(text);
    civil::DateTime: "local-datetime", |it| format!("{it:.9}"), |text| text.parse().ok();
    civil::Date: "date", |it| it.to_string(), |text| text.parse().ok();
    civil::Time: "time", |it| format!("{it:.9}"), |text| text.parse().ok();
}

#[cfg(feature = "chrono")]
mod of_chrono {
    use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Utc};

    use super::*;

    fn duration(time: &DateTime<Utc>) -> SignedDuration {
        SignedDuration::new(time.timestamp(), time.timestamp_subsec_nanos().cast_signed())
    }

    fn delta(duration: SignedDuration) -> Option<TimeDelta> {
        let nanoseconds = TimeDelta::nanoseconds(duration.subsec_nanos().into());
        TimeDelta::try_seconds(duration.as_secs())?.checked_add(&nanoseconds)
    }

    fn utc(text: &str) -> Option<DateTime<Utc>> {
        DateTime::UNIX_EPOCH.checked_add_signed(delta(since_epoch(text)?)?)
    }

    text_values! {
        DateTime<Utc>: "timestamp", |it| utc_text(duration(it)), |text| utc(text);
        DateTime<FixedOffset>: "timestamp",
            |it| it.to_utc().to_text(), |text| utc(text).map(Self::from);
        NaiveDateTime: "local-datetime",
            |it| local_text(duration(&it.and_utc())), |text| Some(utc(text)?.naive_utc());
        NaiveDate: "date",
            |it| date_of(it.and_time(NaiveTime::MIN).to_text()),
            |text| Some(utc(text)?.date_naive());
        NaiveTime: "time", |it| it.format("%T%.9f").to_string(), |text| text.parse().ok();
        TimeDelta: "duration",
            |it| SignedDuration::new(it.num_seconds(), it.subsec_nanos()).to_text(),
            |text| delta(seconds(text)?);
    }
}

#[cfg(feature = "time")]
mod of_time {
    use time::{Date, OffsetDateTime, PrimitiveDateTime, Time};

    use super::*;

    fn duration(time: OffsetDateTime) -> SignedDuration {
        SignedDuration::new(time.unix_timestamp(), time.nanosecond().cast_signed())
    }

    fn utc(text: &str) -> Option<OffsetDateTime> {
        OffsetDateTime::from_unix_timestamp_nanos(since_epoch(text)?.as_nanos()).ok()
    }

    text_values! {
        OffsetDateTime: "timestamp", |it| utc_text(duration(*it)), |text| utc(text);
        PrimitiveDateTime: "local-datetime",
            |it| local_text(duration(it.assume_utc())),
            |text| utc(text).map(|it| Self::new(it.date(), it.time()));
        Date: "date", |it| date_of(it.midnight().to_text()), |text| Some(utc(text)?.date());
        Time: "time",
            |it| format!(
                "{:02}:{:02}:{:02}.{:09}", it.hour(), it.minute(), it.second(), it.nanosecond()
            ),
            |text| Some(utc(&format!("1970-01-01T{text}"))?.time());
        time::Duration: "duration",
            |it| seconds_text(it.whole_nanoseconds()),
            |text| seconds(text).map(|it| Self::new(it.as_secs(), it.subsec_nanos()));
    }
}

#[cfg(any(feature = "chrono", feature = "time"))]
fn date_of(mut text: String) -> String {
    text.truncate(text.find('T').unwrap_or(text.len()));
    text
}

#[cfg(feature = "rust_decimal")]
text_values! {
    rust_decimal::Decimal: "decimal", |it| it.normalize().to_string(), |text| text.parse().ok();
}

#[cfg(feature = "uuid")]
text_values! {
    uuid::Uuid: "uuid", |it| it.to_string(), |text| text.parse().ok();
}
