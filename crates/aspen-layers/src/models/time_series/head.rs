//! The head of a series: what the registry knows about its stored points.

use std::ops::Range;

use aspen_core::{Value, codec};
use serde::{Deserialize, Serialize};

use super::layer::encoded;
use super::point::ceiling;
use super::rollup::corrupt;
use super::{Point, Series, TIMESTAMP_NS_MAX, TimeSeriesError};

/// The floor of a level that has lost nothing.
pub(crate) const NO_FLOOR: i64 = -TIMESTAMP_NS_MAX;

/// The earliest time that each level keeps. Level 0 is the points, and the roll-ups follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Floors(pub(crate) Vec<i64>);

impl Floors {
    pub(crate) fn at(&self, level: usize) -> i64 {
        self.0.get(level).copied().unwrap_or(NO_FLOOR)
    }

    pub(crate) fn points(&self) -> i64 {
        self.at(0)
    }

    /// Returns the time before which nothing is kept.
    pub(crate) fn lowest(&self) -> i64 {
        self.0.last().copied().unwrap_or(NO_FLOOR)
    }

    pub(crate) fn highest_of(&self, other: &Self) -> Self {
        let levels = 0..self.0.len().max(other.0.len());
        Self(levels.map(|level| self.at(level).max(other.at(level))).collect())
    }
}

/// The ends and floors of a series' blocks and roll-ups, without the points in the journal.
///
/// Every transaction that changes blocks or roll-ups reads and writes the head, so it needs no
/// other conflicts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SeriesHead {
    /// The time of the first point, and the last point. Both may have expired.
    ends: Option<(i64, (i64, f64))>,
    /// Points before the first floor are refused.
    pub(crate) floors: Floors,
    /// The floors below which the expired data has been deleted.
    pub(crate) cleaned: Floors,
}

impl SeriesHead {
    pub(crate) fn last(&self) -> Option<Point> {
        self.ends.map(|(_, (at_ns, value))| Point::new(at_ns, value))
    }

    /// Returns the times from the first point to the last.
    pub(crate) fn span(&self) -> Range<i64> {
        self.ends.map_or(0..0, |(first, (last, _))| first..last + 1)
    }

    /// Notes stored points, which are in order.
    pub(crate) fn add(&mut self, points: &[Point]) {
        let (Some(first), Some(last)) = (points.first(), points.last()) else { return };
        let last = self.last().filter(|known| known.at_ns > last.at_ns).unwrap_or(*last);
        let first = self.ends.map_or(first.at_ns, |(known, _)| known.min(first.at_ns));
        self.ends = Some((first, (last.at_ns, last.value)));
    }

    /// Raises the floors as far as something expires, so that a longer retention can later accept
    /// all other times again. Returns whether one rose.
    pub(crate) fn expire(&mut self, floors: &Floors, bucket: i64) -> bool {
        let span = self.span();
        let lost = |floor: &i64| match !span.is_empty() && span.start < *floor {
            true => ceiling(span.end, bucket).min(*floor),
            false => NO_FLOOR,
        };
        let raised = self.floors.highest_of(&Floors(floors.0.iter().map(lost).collect()));
        let has_risen = (0..raised.0.len()).any(|level| raised.at(level) > self.floors.at(level));
        if has_risen {
            self.floors = raised;
        }
        has_risen
    }

    /// Returns the value of a series' key in the registry.
    pub(crate) fn to_value(&self, series: &Series) -> Result<Value, TimeSeriesError> {
        encoded(&(series, self))
    }

    /// Decodes that value. A series of 0.1 has no head until it is migrated.
    pub(crate) fn decode(value: &Value) -> Result<(Series, Option<Self>), TimeSeriesError> {
        let damaged = |error| corrupt("the registry", error);
        let (series, rest) = codec::decode_prefix(value.as_bytes()).map_err(damaged)?;
        let head = (!rest.is_empty()).then(|| codec::decode(rest)).transpose().map_err(damaged)?;
        Ok((series, head))
    }
}
