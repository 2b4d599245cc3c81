//! Converts the local times of a file into instants.

use std::collections::BTreeMap;

use aspen_layers::time_series::Series;
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

pub(super) struct LocalTimes {
    zone: TimeZone,
    /// The last time of each series, and whether the file has its newest points first.
    last: BTreeMap<Series, (i64, bool)>,
}

impl LocalTimes {
    pub(super) fn new(zone: TimeZone) -> Self {
        Self { zone, last: BTreeMap::new() }
    }

    /// Converts a time that was read as UTC. In the hour that the clocks repeat, the order of the
    /// series' lines tells the two passes apart.
    pub(super) fn instant(&mut self, series: &Series, local_ns: i64) -> Result<i64, String> {
        let as_utc = Timestamp::from_nanosecond(local_ns.into()).map_err(|it| it.to_string())?;
        let civil = Offset::UTC.to_datetime(as_utc);
        let at =
            |offset: Offset| local_ns.saturating_sub(i64::from(offset.seconds()) * 1_000_000_000);
        let last = self.last.get(series).copied();
        let at_ns = match (self.zone.to_ambiguous_timestamp(civil).offset(), last) {
            (AmbiguousOffset::Unambiguous { offset }, _) => at(offset),
            (AmbiguousOffset::Gap { .. }, _) => {
                return Err(format!("the clocks skip {civil} in this zone; check --zone"));
            }
            (AmbiguousOffset::Fold { before, .. }, None) => at(before),
            (AmbiguousOffset::Fold { before, after }, Some((last_ns, is_descending))) => {
                let is_second = match is_descending || last_ns > at(after) {
                    true => at(after) < last_ns,
                    false => at(before) <= last_ns,
                };
                at(if is_second { after } else { before })
            }
        };
        let is_descending = last.is_some_and(|(last_ns, _)| at_ns < last_ns);
        self.last.insert(series.clone(), (at_ns, is_descending));
        Ok(at_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repeated_hour_keeps_both_passes_in_either_order() {
        let (zone, series) =
            (TimeZone::get("America/New_York").unwrap(), Series::new("m", [("a", "b")]).unwrap());
        let start = "2025-11-02T03:00:00Z".parse::<Timestamp>().unwrap().as_nanosecond() as i64;
        let mut instants: Vec<i64> = (0..24).map(|n| start + n * 900_000_000_000).collect();
        for _ in 0..2 {
            let mut times = LocalTimes::new(zone.clone());
            for at_ns in &instants {
                let offset = zone.to_offset(Timestamp::from_nanosecond((*at_ns).into()).unwrap());
                let local_ns = at_ns + i64::from(offset.seconds()) * 1_000_000_000;
                assert_eq!(times.instant(&series, local_ns), Ok(*at_ns));
            }
            instants.reverse();
        }
    }
}
