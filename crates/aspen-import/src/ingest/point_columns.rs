//! The columns of a table of points.

use std::collections::BTreeSet;

use crate::dialect::{WIDE_ROW, unique_names};
use crate::nulls::NullMarkers;
use crate::reader::Row;

/// The columns of InfluxDB's annotated CSV that say nothing about a point.
const INFLUX_COLUMNS: [&str; 5] = ["", "result", "table", "_start", "_stop"];

/// The annotations above the names in InfluxDB's annotated CSV.
pub(super) const INFLUX_ANNOTATIONS: [&str; 3] = ["#group", "#datatype", "#default"];

/// The places of a table's columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PointColumns {
    pub(super) time: usize,
    /// The value columns, each with its name unless that is the standard one.
    values: Vec<(Option<String>, usize)>,
    /// One, or InfluxDB's measurement and field.
    metric: Vec<usize>,
    tags: Vec<(String, usize)>,
    /// How many columns are named.
    width: usize,
}

/// Whether a row announces the names of columns, as InfluxDB writes them.
pub(super) fn is_annotation(row: &Row) -> bool {
    INFLUX_ANNOTATIONS.contains(&row.cell(0))
}

impl PointColumns {
    /// The columns that a row names, in letters of any case; tags keep theirs.
    ///
    /// # Errors
    /// Says which name is missing, and which there are.
    pub(super) fn of(names: &Row) -> Result<Self, String> {
        let place = |wanted: &str| names.cells().position(|name| name.eq_ignore_ascii_case(wanted));
        let is_influx = place("time").is_none() && place("_time").is_some();
        let needed = |name: &str| {
            let name = if is_influx { format!("_{name}") } else { name.to_owned() };
            let missing = || {
                let all = names.cells().filter(|name| !name.is_empty()).collect::<Vec<_>>();
                format!("there is no column {name:?}; the first row has {}", all.join(", "))
            };
            place(&name).ok_or_else(missing)
        };
        let (time, value) = (needed("time")?, needed("value")?);
        let metric: &[&str] = if is_influx { &["_measurement", "_field"] } else { &["metric"] };
        let metric: Vec<usize> = metric.iter().filter_map(|name| place(name)).collect();
        let is_tag = |at: usize, name: &str| {
            let is_known = at == time || at == value || metric.contains(&at);
            !(is_known || is_influx && INFLUX_COLUMNS.contains(&name))
        };
        let tags = names.cells().enumerate().filter(|(at, name)| is_tag(*at, name));
        let tags: Vec<_> = tags.map(|(at, name)| (name.to_owned(), at)).collect();
        let is_repeated = |at: &usize| tags.iter().any(|(name, _)| name == names.cell(*at));
        if let Some(at) = [time, value].iter().chain(&metric).find(|at| is_repeated(at)) {
            let advice = "choose by number with --time-column and --value-column";
            return Err(format!("two columns are named {:?}; {advice}", names.cell(*at)));
        }
        Ok(Self { time, values: vec![(None, value)], metric, tags, width: names.len() })
    }

    /// Returns columns that were chosen by their positions.
    pub(super) fn chosen(
        names: &Row,
        time: usize,
        values: &[usize],
        metric: Vec<usize>,
        tags: &[usize],
        notes: &mut Vec<String>,
    ) -> Result<Self, String> {
        let (mut seen, used) = (BTreeSet::new(), [&[time], values, tags].concat());
        if let Some(at) = used.iter().find(|at| !seen.insert(**at)) {
            return Err(format!("column {:?} is chosen twice", names.cell(*at)));
        }
        let named: Vec<_> = used[1..].iter().map(|at| (*at, names.cell(*at))).collect();
        let (mut unique, renamed) = unique_names(&named);
        notes.extend(renamed);
        let tags = unique.split_off(values.len()).into_iter().zip(tags.iter().copied()).collect();
        let values = unique.into_iter().map(Some).zip(values.iter().copied()).collect();
        Ok(Self { time, values, metric, tags, width: names.len() })
    }

    /// Returns the metric and the cell of each point in a row. Among several value columns, an
    /// empty cell is not a point.
    pub(super) fn values<'a>(
        &self,
        row: &'a Row,
        default_metric: Option<&str>,
        nulls: &NullMarkers,
    ) -> Vec<(Option<String>, &'a str)> {
        let own = Some(self.metric(row)).filter(|metric| !metric.is_empty());
        let (metric, is_single) = (own.as_deref().or(default_metric), self.values.len() == 1);
        let present =
            self.values.iter().filter(|(_, at)| !nulls.contains(*at, row.cell(*at).trim()));
        let values = present.map(|(name, at)| {
            let metric = match (metric, name) {
                (Some(metric), Some(name)) if !is_single => Some(format!("{metric}_{name}")),
                _ => metric.or(name.as_deref()).map(str::to_owned),
            };
            (metric, row.cell(*at).trim())
        });
        values.filter(|(_, cell)| is_single || !cell.is_empty()).collect()
    }

    /// Checks that a row has the cells that are named.
    pub(super) fn check(&self, row: &Row, may_be_short: bool) -> Result<(), String> {
        let is_unnamed =
            |(name, at): &&(String, usize)| name.is_empty() && !row.cell(*at).is_empty();
        if let Some((_, at)) = self.tags.iter().find(is_unnamed) {
            let advice = "to leave it out, pass --value-column value";
            return Err(format!("column {} has no name; {advice}", at + 1));
        }
        let problem = || format!("{} fields instead of {}", row.len(), self.width);
        if row.width() > self.width {
            return Err(format!("{}; {WIDE_ROW}", problem()));
        }
        if row.len() < self.width && !may_be_short {
            return Err(format!("{} (--comment or --skip-bad N skips such lines)", problem()));
        }
        Ok(())
    }

    /// Returns whether a row has more cells than the header, which an unquoted comma also causes.
    pub(super) fn is_padded(&self, row: &Row) -> bool {
        row.len() > self.width
    }

    /// The metric of a row; empty if it has none.
    fn metric(&self, row: &Row) -> String {
        self.metric.first().map(|at| row.cell(*at)).unwrap_or_default().to_owned()
    }

    /// Returns InfluxDB's measurement and field, and the place of the value.
    pub(super) fn influx_field<'a>(&self, row: &'a Row) -> Option<((&'a str, &'a str), usize)> {
        let (&[measurement, field], &[(_, value)]) = (&self.metric[..], &self.values[..]) else {
            return None;
        };
        Some(((row.cell(measurement), row.cell(field)), value))
    }

    /// The tags of a row. An empty cell is no tag.
    pub(super) fn tags<'a>(
        &'a self,
        row: &'a Row,
        nulls: &'a NullMarkers,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let present = self.tags.iter().filter(|(_, at)| !nulls.is_own(*at, row.cell(*at)));
        let tags = present.map(|(name, at)| (name.as_str(), row.cell(*at)));
        tags.filter(|(_, value)| !value.is_empty())
    }
}
