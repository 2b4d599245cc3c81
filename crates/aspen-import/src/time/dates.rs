//! Dates as spreadsheets and databases write them, with one order for a whole column.

use jiff::civil::{Date, Time as ClockTime};

use super::{Time, month_names};

/// The years in which a number like `20240304` is taken for a date.
const COMPACT_YEARS: std::ops::Range<i16> = 1900..2200;

/// The order of the fields in a date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum DateOrder {
    /// 31/12/2024
    Dmy,
    /// 12/31/2024
    Mdy,
    /// 2024-12-31 or 20241231
    Ymd,
}

/// Returns the only order in which every sampled date is valid, if there is one.
pub(crate) fn detect_order(cells: &[String]) -> Option<DateOrder> {
    let only = |order, other| {
        cells.iter().any(|cell| read(cell, order).is_some() && read(cell, other).is_none())
    };
    match (only(DateOrder::Dmy, DateOrder::Mdy), only(DateOrder::Mdy, DateOrder::Dmy)) {
        (true, false) => Some(DateOrder::Dmy),
        (false, true) => Some(DateOrder::Mdy),
        _ => None,
    }
}

/// Parses `2024`, `202403`, `20240304`, `202403041015` or `20240304101500`.
pub(crate) fn compact(cell: &str) -> Option<i64> {
    let is_digits = cell.bytes().all(|byte| byte.is_ascii_digit());
    if is_digits && cell.len() == 4 {
        return read(&format!("{cell}-01"), DateOrder::Ymd);
    }
    if is_digits && cell.len() == 6 {
        return compact(&format!("{cell}01"));
    }
    (is_digits && matches!(cell.len(), 8 | 12 | 14)).then_some(())?;
    COMPACT_YEARS.contains(&cell[..4].parse().ok()?).then_some(())?;
    Time::parse(&format!("{}T{:0<6}", &cell[..8], &cell[8..]))?.unix_ns()
}

/// Parses a date with an optional time and offset, in nanoseconds since 1970. Returns `None` if the
/// cell is no date in any order.
pub(crate) fn parse(cell: &str, order: Option<DateOrder>) -> Option<Result<i64, String>> {
    let (dmy, mdy) = (read(cell, DateOrder::Dmy), read(cell, DateOrder::Mdy));
    dmy.or(mdy)?;
    let at_ns = match order {
        Some(order) => read(cell, order),
        None => dmy.filter(|_| dmy == mdy),
    };
    Some(at_ns.ok_or_else(|| match order {
        Some(_) => format!("time {cell:?} is not in the same --date-order as its column"),
        None => format!(
            "time {cell:?}: the column does not show whether the day or the month comes first; \
             pass --date-order dmy or --date-order mdy"
        ),
    }))
}

/// Parses a date or time that has only one reading. Commands use it for their arguments.
pub fn unambiguous(text: &str) -> Option<Time> {
    Time::parse(text).or_else(|| match (time(text, DateOrder::Dmy), time(text, DateOrder::Mdy)) {
        (Some(dmy), Some(mdy)) if dmy.unix_ns() != mdy.unix_ns() => None,
        (dmy, mdy) => dmy.or(mdy),
    })
}

/// Returns whether a cell is a date, with or without a time, that has no offset.
pub(crate) fn lacks_offset(cell: &str, order: Option<DateOrder>) -> bool {
    let time = order.and_then(|order| time(cell, order)).or_else(|| unambiguous(cell));
    time.is_some_and(|time| !time.has_offset())
}

fn read(cell: &str, order: DateOrder) -> Option<i64> {
    time(cell, order)?.unix_ns()
}

fn time(cell: &str, order: DateOrder) -> Option<Time> {
    numeric(cell, order).or_else(|| numeric(&month_names::to_numeric(cell)?, order))
}

/// Reads a date in this order, or one that begins with its year.
fn numeric(cell: &str, order: DateOrder) -> Option<Time> {
    let (date, time) = cell.split_once([' ', 'T']).unwrap_or((cell, "00:00"));
    let mark = date.chars().find(|mark| matches!(mark, '-' | '/' | '.'))?;
    let fields: Vec<&str> = date.trim_end_matches(',').split(mark).collect();
    let (year, month, day) = match (&fields[..], order) {
        ([year, month, day], _) if year.len() == 4 => (year, month, day),
        ([year, month], _) if mark != '.' && date == cell => (year, month, &"1"),
        ([day, month, year], DateOrder::Dmy) | ([month, day, year], DateOrder::Mdy) => {
            (year, month, day)
        }
        _ => return None,
    };
    // A year of two digits has no century.
    let year = year.parse().ok().filter(|_| year.len() == 4)?;
    let date = Date::new(year, month.parse().ok()?, day.parse().ok()?).ok()?;
    let time = time.trim_start().replace('\u{202f}', " ");
    let twelve_hour = ["%I:%M:%S%.f %p", "%I:%M %p"].into_iter();
    let time = match twelve_hour.filter_map(|it| ClockTime::strptime(it, &time).ok()).next() {
        Some(time) => time.to_string(),
        None if time.find(':') == Some(1) => format!("0{time}"),
        None => time,
    };
    Time::parse(&format!("{date}T{time}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::text;

    fn column(cells: &str) -> Result<Vec<String>, String> {
        let cells: Vec<String> = cells.split('|').map(str::to_owned).collect();
        let order = detect_order(&cells);
        let time = |cell: &String| parse(cell, order).ok_or("no date".to_owned())?.map(text);
        cells.iter().map(time).collect()
    }

    #[test]
    fn the_whole_column_decides_the_order() {
        for (cells, first) in [
            ("2024-03-05", "2024-03-05T00:00:00Z"),
            ("2024/3/5 7:15", "2024-03-05T07:15:00Z"),
            ("05.03.2024 07:15:30|25.03.2024", "2024-03-05T07:15:30Z"),
            ("3/5/2024 7:15 PM|3/25/2024", "2024-03-05T19:15:00Z"),
            ("3/5/2024, 12:15:01 AM|3/25/2024", "2024-03-05T00:15:01Z"),
            ("05/05/2024 10:00+02:00", "2024-05-05T08:00:00Z"),
        ] {
            assert_eq!(column(cells).unwrap()[0], first);
        }
        assert_eq!(compact("202403051015").map(text).unwrap(), "2024-03-05T10:15:00Z");
        assert_eq!(["20241305", "17724348", "1772434800"].map(compact), [None; 3]);
    }

    #[test]
    fn an_ambiguous_date_is_refused_with_the_flag() {
        for cells in ["01/02/2024|03/04/2024", "25/03/2024|03/25/2024"] {
            assert!(column(cells).unwrap_err().contains("--date-order dmy"), "{cells}");
        }
        for cell in ["05/03/24", "31.02.2024", "2024-03-05 CET"] {
            assert_eq!(column(cell).unwrap_err(), "no date");
        }
    }
}
