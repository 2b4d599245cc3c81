//! Fills the windows that have no points.

use std::str::FromStr;

use aspen_core::InvalidRequest;

use super::windows::WindowSize;
use super::{Query, Window, too_many_windows};
use crate::time_series::head::NO_FLOOR;
use crate::time_series::{Aggregate, TIMESTAMP_NS_MAX};

/// The values of a window without points. Its count is always 0, and it never takes an increase
/// from its neighbours.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fill {
    /// None.
    Null,
    /// A constant.
    Value(f64),
    /// Those of the last window that has points.
    Previous,
    /// Those on the line between the neighbouring windows that have points.
    Linear,
}

/// Parses `null`, `previous`, `linear` or a number.
impl FromStr for Fill {
    type Err = InvalidRequest;

    fn from_str(text: &str) -> Result<Self, InvalidRequest> {
        let number = text.parse().ok().filter(|value: &f64| value.is_finite());
        Ok(match text {
            "null" => Self::Null,
            "previous" => Self::Previous,
            "linear" => Self::Linear,
            _ => Self::Value(number.ok_or_else(|| {
                InvalidRequest::new(format!(
                    "fill {text:?} is not null, previous, linear or a number"
                ))
            })?),
        })
    }
}

pub(super) fn filled(query: &Query, found: Vec<Window>) -> Result<Vec<Window>, InvalidRequest> {
    let is_whole = query.windows.size == WindowSize::Whole && !found.is_empty();
    let Some(fill) = query.fill.filter(|_| !is_whole) else { return Ok(found) };
    // A range without an end is filled only as far as the points go.
    let start_of = |window: Option<&Window>| window.map(|window| window.start_ns);
    let mut at_ns = match query.from_ns {
        NO_FLOOR => start_of(found.first()).unwrap_or(i64::MAX),
        from_ns => from_ns,
    };
    let end = match query.to_ns {
        TIMESTAMP_NS_MAX => start_of(found.last()).map_or(i64::MIN, |start| start + 1),
        to_ns => to_ns,
    };
    let (mut all, mut found) = (Vec::new(), found.into_iter().peekable());
    while at_ns < end {
        let empty = || Window { start_ns: at_ns, values: vec![None; query.aggregates.len()] };
        all.push(found.next_if(|window| window.start_ns == at_ns).unwrap_or_else(empty));
        too_many_windows(all.len())?;
        at_ns = query.window_at(at_ns).end;
    }
    for (column, aggregate) in query.aggregates.iter().enumerate() {
        let fill = match (aggregate, fill) {
            (Aggregate::Count, _) => Fill::Value(0.0),
            // Repeating an increase would add to the total.
            (Aggregate::Increase, Fill::Previous | Fill::Linear) => Fill::Null,
            _ => fill,
        };
        fill_column(&mut all, column, fill);
    }
    Ok(all)
}

fn fill_column(windows: &mut [Window], column: usize, fill: Fill) {
    let known = |window: &Window| Some((window.start_ns, window.values[column]?));
    let (mut before, mut at) = (None, 0);
    while at < windows.len() {
        let gap = windows[at..].iter().take_while(|window| known(window).is_none()).count();
        let after = windows.get(at + gap).and_then(known);
        for window in &mut windows[at..at + gap] {
            let between = |((from, low), (to, high)): ((i64, f64), (i64, f64))| {
                low + (high - low)
                    * (window.start_ns.abs_diff(from) as f64 / to.abs_diff(from) as f64)
            };
            window.values[column] = match fill {
                Fill::Null => None,
                Fill::Value(value) => Some(value),
                Fill::Previous => before.map(|(_, value)| value),
                Fill::Linear => before.zip(after).map(between),
            };
        }
        (before, at) = (after, at + gap + 1);
    }
}
