//! The columns of a table of points.

use std::collections::BTreeSet;

use crate::reader::Row;

/// The columns of InfluxDB's annotated CSV that say nothing about a point.
const INFLUX_COLUMNS: [&str; 5] = ["", "result", "table", "_start", "_stop"];

/// The annotations above the names in InfluxDB's annotated CSV.
const INFLUX_ANNOTATIONS: [&str; 3] = ["#group", "#datatype", "#default"];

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
            return Err(format!("two columns are named {:?}", names.cell(*at)));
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
    ) -> Result<Self, String> {
        let (mut seen, used) = (BTreeSet::new(), [&[time], values, tags].concat());
        if let Some(name) = used.iter().map(|at| names.cell(*at)).find(|name| !seen.insert(*name)) {
            return Err(format!("two columns are named {name:?}, or it is chosen twice"));
        }
        let values = values.iter().map(|at| (Some(names.cell(*at).to_owned()), *at)).collect();
        let tags = tags.iter().map(|at| (names.cell(*at).to_owned(), *at)).collect();
        Ok(Self { time, values, metric, tags, width: names.len() })
    }

    /// Returns the metric and the cell of each point in a row. Among several value columns, an
    /// empty cell is not a point.
    pub(super) fn values<'a>(
        &self,
        row: &'a Row,
        default_metric: Option<&str>,
    ) -> Vec<(Option<String>, &'a str)> {
        let own = Some(self.metric(row)).filter(|metric| !metric.is_empty());
        let (metric, is_single) = (own.as_deref().or(default_metric), self.values.len() == 1);
        let values = self.values.iter().map(|(name, at)| {
            let metric = match (metric, name) {
                (Some(metric), Some(name)) if !is_single => Some(format!("{metric}_{name}")),
                _ => metric.or(name.as_deref()).map(str::to_owned),
            };
            (metric, row.cell(*at).trim())
        });
        values.filter(|(_, cell)| is_single || !cell.is_empty()).collect()
    }

    /// Checks that a row has the cells that are named.
    pub(super) fn check(&self, row: &Row) -> Result<(), String> {
        let is_unnamed =
            |(name, at): &&(String, usize)| name.is_empty() && !row.cell(*at).is_empty();
        if let Some((_, at)) = self.tags.iter().find(is_unnamed) {
            let advice = "name it or remove it (in pandas, pass index=False)";
            return Err(format!("column {} has no name; {advice}", at + 1));
        }
        match row.len() == self.width || (row.len() > self.width && row.width() <= self.width) {
            true => Ok(()),
            false => Err(format!("{} fields instead of {}", row.len(), self.width)),
        }
    }

    /// Returns whether a row has more cells than the header, which an unquoted comma also causes.
    pub(super) fn is_padded(&self, row: &Row) -> bool {
        row.len() > self.width
    }

    /// The metric of a row; empty if it has none. InfluxDB's is the measurement with the field
    /// behind it, unless that is just called `value`.
    pub(super) fn metric(&self, row: &Row) -> String {
        let cells = self.metric.iter().map(|at| row.cell(*at)).filter(|cell| !cell.is_empty());
        match cells.collect::<Vec<_>>()[..] {
            [measurement, "value"] => measurement.to_owned(),
            ref cells => cells.join("_"),
        }
    }

    /// The tags of a row. An empty cell is no tag.
    pub(super) fn tags<'a>(&'a self, row: &'a Row) -> impl Iterator<Item = (&'a str, &'a str)> {
        let tags = self.tags.iter().map(|(name, at)| (name.as_str(), row.cell(*at)));
        tags.filter(|(_, value)| !value.is_empty())
    }
}
