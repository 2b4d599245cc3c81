//! The formats of an input's time and value columns.

use super::numbers::NumberFormat;
use crate::time::{self, dates};
use crate::{DateOrder, IngestSettings, TimeUnit};

const DATE_RULES: &str =
    "a date must exist and have a four-digit year, and its zone must be an offset";

/// The time and value cells of the first points.
#[derive(Debug, Default)]
pub(super) struct Sample {
    pub(super) times: Vec<String>,
    pub(super) values: Vec<String>,
    /// The separator, if the input is a table.
    pub(super) separator: Option<u8>,
}

/// Parses the times and values of one input.
#[derive(Clone, Debug)]
pub(super) struct CellFormats {
    numbers: NumberFormat,
    /// The unit of the flag, and the one in use.
    named_unit: Option<TimeUnit>,
    unit: TimeUnit,
    order: Option<DateOrder>,
    /// Whether digits are dates like `20240304`, and not a number of units.
    is_compact: bool,
    has_warned_of_unit: bool,
    /// Warnings that were not reported yet.
    pub(super) warnings: Vec<String>,
}

impl CellFormats {
    /// Decides what the flags leave open from the sample.
    pub(super) fn detect(sample: &Sample, settings: &IngestSettings) -> Self {
        let mark = settings.decimal_mark;
        let order = settings.date_order.or_else(|| dates::detect_order(&sample.times));
        // Spreadsheets separate by semicolons where the comma is the decimal mark.
        let is_localized = sample.separator == Some(b';') || order == Some(DateOrder::Dmy);
        let numbers = NumberFormat::detect(&sample.values, mark, is_localized);
        // Tabs do not tell the locale. Programs write most such files, with decimal points.
        let is_doubtful = numbers == NumberFormat::Plain
            && sample.separator == Some(b'\t')
            && sample.values.iter().any(|cell| cell.contains('.'));
        let mut digits = sample.times.iter().filter(|cell| cell.parse::<u64>().is_ok());
        let first = digits.next().filter(|first| dates::compact(first).is_some());
        let seems_compact = settings.unit.is_none()
            && first.is_some_and(|first| {
                digits.all(|cell| {
                    cell.len() == first.len() && (cell.len() > 4 || dates::compact(cell).is_some())
                })
            });
        let is_compact = settings.date_order == Some(DateOrder::Ymd) || seems_compact;
        let has_groups = sample.values.iter().any(|cell| cell.contains(','));
        let notes = [
            (is_doubtful, "values like 1.250 as 1.25; for 1250, pass --decimal-comma"),
            (mark.is_none() && numbers == NumberFormat::Comma, "values with a decimal comma"),
            (mark.is_none() && numbers == NumberFormat::Point && has_groups, {
                "commas in values as thousands separators"
            }),
            (
                settings.date_order.is_none() && is_compact,
                if first.is_some_and(|first| first.len() == 4) {
                    "times as years"
                } else {
                    "times as dates like 20240304"
                },
            ),
            (settings.date_order.is_none() && order == Some(DateOrder::Dmy), "dates day first"),
            (settings.date_order.is_none() && order == Some(DateOrder::Mdy), "dates month first"),
        ];
        let notes = notes.into_iter().filter(|(applies, _)| *applies);
        let warnings = notes.map(|(_, format)| format!("reading {format}")).collect();
        Self {
            numbers,
            named_unit: settings.unit,
            unit: settings.unit.or_else(|| detect_unit(&sample.times)).unwrap_or_default(),
            order,
            is_compact,
            has_warned_of_unit: false,
            warnings,
        }
    }

    pub(super) fn value(&self, cell: &str) -> Result<f64, String> {
        self.numbers.parse(cell)
    }

    /// Parses a time, in nanoseconds since 1970.
    pub(super) fn time(&self, cell: &str) -> Result<i64, String> {
        if self.is_compact && cell.parse::<u64>().is_ok() {
            let problem =
                || format!("time {cell} is not a date like 20240304; for a number, pass --unit");
            return dates::compact(cell).ok_or_else(problem);
        }
        time::of_point(&self.with_point(cell), self.unit).or_else(|problem| {
            match dates::parse(cell, self.order) {
                Some(date) => date,
                None if cell.parse::<f64>().is_ok() => Err(problem),
                None => Err(format!("{problem}; {DATE_RULES}")),
            }
        })
    }

    /// Returns whether a time has no offset.
    pub(super) fn is_local(&self, cell: &str) -> bool {
        self.is_compact && cell.parse::<u64>().is_ok() || dates::lacks_offset(cell, self.order)
    }

    /// Checks that a time does not suggest another unit. If `--unit` was given, it only warns.
    pub(super) fn check_unit(&mut self, cell: &str, at_ns: i64, line: u64) -> Result<(), String> {
        if self.is_compact || !time::is_in_1970(at_ns) {
            return Ok(());
        }
        let cell = self.with_point(cell);
        let doubt = time::doubt(&cell, at_ns, self.unit);
        let is_date = cell.len() > 4 && dates::compact(&cell).is_some();
        let doubt = doubt.or_else(|| {
            is_date.then(|| format!("time {cell} falls in 1970; did you mean --date-order ymd?"))
        });
        let warning = match (doubt, self.named_unit) {
            (Some(doubt), None) => {
                return Err(format!("{doubt} Pass --unit ns to accept it as is"));
            }
            (Some(doubt), Some(_)) => doubt,
            (None, None) if self.unit == TimeUnit::Ns && cell.parse::<f64>().is_ok() => {
                return Err(format!(
                    "time {cell} would fall in 1970; pass --unit if it counts from then, or save \
                     a spreadsheet's day numbers as dates"
                ));
            }
            (None, _) => return Ok(()),
        };
        if !std::mem::replace(&mut self.has_warned_of_unit, true) {
            self.warnings.push(format!("line {line}: {warning}"));
        }
        Ok(())
    }

    /// Replaces the decimal comma of a numeric time.
    fn with_point(&self, cell: &str) -> String {
        let is_number = cell.bytes().all(|byte| byte.is_ascii_digit() || b"+-,eE".contains(&byte));
        if self.numbers.has_decimal_comma() && is_number {
            cell.replacen(',', ".", 1)
        } else {
            cell.to_owned()
        }
    }
}

/// Returns the unit in which a time is usual, and none is in 1970. Dates with an hour, like
/// `2024030410`, would pass for seconds.
fn detect_unit(times: &[String]) -> Option<TimeUnit> {
    let is_hour =
        |cell: &String| cell.len() == 10 && dates::compact(&format!("{cell}00")).is_some();
    let numbers: Vec<String> = times.iter().map(|cell| cell.replacen(',', ".", 1)).collect();
    let unit = numbers.iter().find_map(|cell| time::usual_unit(cell))?;
    let fits = |cell: &String| time::of_point(cell, unit).is_ok_and(|at| !time::is_in_1970(at));
    let mut counted = numbers.iter().filter(|cell| cell.parse::<f64>().is_ok());
    (numbers[0].parse::<f64>().is_ok() && counted.all(fits) && !times.iter().all(is_hour))
        .then_some(unit)
}
