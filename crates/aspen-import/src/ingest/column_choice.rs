//! Chooses the time, value and tag columns of a table that does not use the standard names.

use aspen_layers::document::tabular::{is_missing, parse_number};

use super::point_columns::{PointColumns, is_annotation};
use crate::IngestSettings;
use crate::dialect::Dialect;
use crate::import::find_column;
use crate::nulls::NullMarkers;
use crate::reader::{Input, Row};
use crate::time::dates;

/// Names that mark a time column even if its cells are numbers.
const TIME_NAMES: [&str; 7] = ["time", "timestamp", "ts", "date", "datetime", "epoch", "year"];

/// Returns whether the columns follow from their names alone.
pub(super) fn is_standard(names: Option<&Row>, settings: &IngestSettings) -> bool {
    let has_flags = settings.time_column.is_some()
        || !settings.value_column.is_empty()
        || !settings.tag_column.is_empty()
        || settings.no_tags;
    let has = |row: &Row, name| {
        row.cells().any(|cell| cell.trim_start_matches('_').eq_ignore_ascii_case(name))
    };
    !has_flags
        && names
            .is_none_or(|names| is_annotation(names) || has(names, "time") && has(names, "value"))
}

/// Returns the columns that the flags and the first rows determine, and a note that names them.
pub(super) fn choose(
    input: &Input,
    dialect: &Dialect,
    names: Option<&Row>,
    nulls: &NullMarkers,
    settings: &IngestSettings,
) -> Result<(PointColumns, String), String> {
    let without_nulls = |row: Row| -> Row {
        let cells = row.cells().enumerate();
        cells.map(|(column, cell)| if nulls.contains(column, cell) { "" } else { cell }).collect()
    };
    let rows: &[Row] = &dialect.rows(input).map(without_nulls).collect::<Vec<_>>();
    let Some(header) = names.filter(|header| !is_annotation(header)) else {
        return Err("columns can be chosen only in a table whose first row names them".to_owned());
    };
    let table = SampledTable { names: header.cells().collect(), rows };
    let mut tags = table.find("--tag-column", &settings.tag_column)?;
    let mut values = table.find("--value-column", &settings.value_column)?;
    let time = match &settings.time_column {
        Some(column) => find_column(&table.names, "--time-column", column)?,
        None => table.time(&table.others(&[&tags, &values]))?,
    };
    let metric = table.named(&table.others(&[&[time], &tags, &values]), &["metric"]);
    let free = table.others(&[&[time], &tags, &values, &metric]);
    let is_long = !table.named(&table.others(&[]), &["value"]).is_empty();
    if values.is_empty() {
        values =
            if is_long { table.named(&free, &["value"]) } else { table.mostly(&free, is_number) };
    }
    if values.is_empty() {
        return Err(table.missing("value"));
    }
    if tags.is_empty() && !settings.no_tags {
        // Beside a column `value`, numbers identify the series. Otherwise they are measurements.
        let numeric = if is_long { Vec::new() } else { table.mostly(&free, is_number) };
        tags = table.others(&[&[time], &values, &metric, &numeric]);
        let is_unclear = |column: &&usize| !is_long && table.is_sparse(**column, input.is_whole);
        if let Some(column) = tags.iter().find(is_unclear) {
            return Err(format!(
                "column {:?} is mostly missing in the first rows; pass --null TEXT, or name the \
                 columns with --value-column, and --tag-column or --no-tags",
                table.names[*column]
            ));
        }
    }
    let mut unused = table.others(&[&[time], &values, &metric, &tags]);
    let unnamed = (0..header.len()).filter(|at| header.cell(*at).is_empty() && *at != time);
    let unnamed: Vec<_> = unnamed.filter(|at| !values.contains(at) && !tags.contains(at)).collect();
    unused.extend(table.mostly(&unnamed, |_| true));
    let roles = [("time", &vec![time]), ("values", &values), ("tags", &tags), ("unused", &unused)];
    let roles = roles.iter().filter(|(_, columns)| !columns.is_empty());
    let mut note: Vec<_> =
        roles.map(|(role, columns)| format!("{role}: {}", table.list(columns))).collect();
    let columns = PointColumns::chosen(header, time, &values, metric, &tags, &mut note)?;
    Ok((columns, note.join("; ")))
}

struct SampledTable<'a> {
    names: Vec<&'a str>,
    rows: &'a [Row],
}

impl SampledTable<'_> {
    fn time(&self, free: &[usize]) -> Result<usize, String> {
        let dates = self.mostly(free, |cell| {
            dates::unambiguous(cell).is_some() || dates::parse(cell, None).is_some()
        });
        // A column `time` beside the dates holds the time of day, which must not be lost silently.
        let mut found = self.named(free, if dates.is_empty() { &TIME_NAMES } else { &["time"] });
        found.retain(|column| !dates.contains(column));
        found.extend(dates);
        let is_year = |column| !self.named(&[column], &["year"]).is_empty();
        match found[..] {
            [] => Err(self.missing("time")),
            [year]
                if is_year(year) && !self.named(free, &["month", "quarter", "week"]).is_empty() =>
            {
                Err("the time is split over columns; join them, or pass --time-column".to_owned())
            }
            [only] => Ok(only),
            _ => Err(format!(
                "several columns hold times: {}; pass --time-column",
                self.list(&found)
            )),
        }
    }

    fn find(&self, flag: &str, columns: &[String]) -> Result<Vec<usize>, String> {
        columns.iter().map(|column| find_column(&self.names, flag, column)).collect()
    }

    /// Returns the named columns that are in none of the lists.
    fn others(&self, taken: &[&[usize]]) -> Vec<usize> {
        let taken: std::collections::BTreeSet<_> = taken.concat().into_iter().collect();
        (0..self.names.len())
            .filter(|at| !self.names[*at].is_empty() && !taken.contains(at))
            .collect()
    }

    fn named(&self, columns: &[usize], names: &[&str]) -> Vec<usize> {
        let is_named =
            |at: &usize| names.iter().any(|name| name.eq_ignore_ascii_case(self.names[*at]));
        columns.iter().copied().filter(is_named).collect()
    }

    /// Returns the columns in which at least half of the filled cells pass a test. The other cells
    /// are reported as bad lines later, instead of silently making the column a tag.
    fn mostly(&self, columns: &[usize], test: fn(&str) -> bool) -> Vec<usize> {
        let passes = |at: &usize| {
            let cells = self.rows.iter().map(|row| row.cell(*at)).filter(|cell| !cell.is_empty());
            2 * cells.clone().filter(|cell| test(cell)).count() >= cells.count().max(1)
        };
        columns.iter().copied().filter(passes).collect()
    }

    /// Returns whether a column may be a measurement that the sample hardly has.
    fn is_sparse(&self, column: usize, is_whole: bool) -> bool {
        let cells = self.rows.iter().map(|row| row.cell(column));
        let mut present = cells.filter(|cell| !cell.is_empty() && !is_missing(cell)).peekable();
        (!is_whole || present.peek().is_some()) && present.all(is_number)
    }

    fn list(&self, columns: &[usize]) -> String {
        let name = |at: &usize| match self.names[*at] {
            "" => format!("column {}", at + 1),
            name => name.to_owned(),
        };
        columns.iter().map(name).collect::<Vec<_>>().join(", ")
    }

    fn missing(&self, role: &str) -> String {
        let all = self.list(&self.others(&[]));
        let is_title = self.others(&[]).len() == 1;
        let hint = if is_title { ", or --skip-lines N for lines above the header" } else { "" };
        format!("there is no column {role:?}; the first row has {all}; pass --{role}-column{hint}")
    }
}

fn is_number(cell: &str) -> bool {
    let is_code = matches!(cell.as_bytes(), [b'0', b'0'..=b'9', ..]);
    !is_code && parse_number(cell, '.').or_else(|| parse_number(cell, ',')).is_some()
}
