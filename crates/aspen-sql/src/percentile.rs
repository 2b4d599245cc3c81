//! SQLite's `median` and `percentile` functions, which the bundled library is built without.
//!
//! Unlike SQLite's own, these accept text that consists of a number, because `kv.value` is text.

use rusqlite::functions::{Aggregate, Context, WindowAggregate};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error};

use super::heap;
use super::math::{PURE, real};

/// How many values one call may hold in memory, at 8 bytes each.
const PERCENTILE_VALUES_MAX: usize = 10_000_000;

const NO_MEMORY: &str =
    "the values do not fit into the node's memory (memory_bytes_max); aggregate fewer rows";

/// One function of the family.
#[derive(Clone, Copy)]
struct Percentile {
    name: &'static str,
    /// The upper bound of the second argument; `None` if there is no such argument.
    scale: Option<f64>,
    interpolates: bool,
}

const FUNCTIONS: [Percentile; 4] = [
    Percentile { name: "median", scale: None, interpolates: true },
    Percentile { name: "percentile", scale: Some(100.0), interpolates: true },
    Percentile { name: "percentile_cont", scale: Some(1.0), interpolates: true },
    Percentile { name: "percentile_disc", scale: Some(1.0), interpolates: false },
];

/// Adds the functions to a connection, as aggregates and as window functions.
pub(super) fn register(connection: &Connection) -> rusqlite::Result<()> {
    FUNCTIONS.into_iter().try_for_each(|function| {
        let arguments = if function.scale.is_some() { 2 } else { 1 };
        connection.create_window_function(function.name, arguments, PURE, function)
    })
}

/// The values of a group or window frame.
struct Sample {
    fraction: f64,
    values: Vec<f64>,
    /// Whether `values` is kept sorted, which starts with a window's first result.
    is_sorted: bool,
}

impl Drop for Sample {
    fn drop(&mut self) {
        heap::charge(-(self.values.capacity() * size_of::<f64>()).cast_signed());
    }
}

impl Sample {
    fn sort(&mut self) {
        if !std::mem::replace(&mut self.is_sorted, true) {
            self.values.sort_unstable_by(f64::total_cmp);
        }
    }

    fn search(&self, value: f64) -> Result<usize, usize> {
        self.values.binary_search_by(|other| other.total_cmp(&value))
    }
}

impl Percentile {
    fn error(self, problem: &str) -> Error {
        Error::UserFunctionError(format!("{}(): {problem}", self.name).into())
    }

    fn fraction(self, call: &Context<'_>) -> rusqlite::Result<f64> {
        let Some(scale) = self.scale else { return Ok(0.5) };
        let given = real(call, 1).filter(|given| (0.0..=scale).contains(given));
        let invalid = || self.error(&format!("the second argument must be from 0 to {scale}"));
        Ok(given.ok_or_else(invalid)? / scale)
    }

    /// Returns the row's value, or `None` for `NULL`.
    fn input(self, call: &Context<'_>) -> rusqlite::Result<Option<f64>> {
        match real(call, 0) {
            Some(value) if value.is_finite() => Ok(Some(value)),
            None if call.get_raw(0) == ValueRef::Null => Ok(None),
            _ => Err(self.error("a value is not a finite number; filter it out or use CAST")),
        }
    }
}

impl Aggregate<Sample, Option<f64>> for Percentile {
    fn init(&self, call: &mut Context<'_>) -> rusqlite::Result<Sample> {
        Ok(Sample { fraction: self.fraction(call)?, values: Vec::new(), is_sorted: false })
    }

    fn step(&self, call: &mut Context<'_>, sample: &mut Sample) -> rusqlite::Result<()> {
        if self.fraction(call)? != sample.fraction {
            return Err(self.error("the second argument must be the same for every row"));
        }
        let Some(value) = self.input(call)? else { return Ok(()) };
        if sample.values.len() == PERCENTILE_VALUES_MAX {
            return Err(self.error(&format!("more than {PERCENTILE_VALUES_MAX} values")));
        }
        let capacity = sample.values.capacity();
        if sample.values.len() == capacity {
            let more = capacity.max(4);
            if !heap::charge((more * size_of::<f64>()).cast_signed()) {
                return Err(self.error(NO_MEMORY));
            }
            sample.values.reserve_exact(more);
        }
        if sample.is_sorted {
            let (Ok(index) | Err(index)) = sample.search(value);
            sample.values.insert(index, value);
        } else {
            sample.values.push(value);
        }
        Ok(())
    }

    fn finalize(
        &self,
        _: &mut Context<'_>,
        mut sample: Option<Sample>,
    ) -> rusqlite::Result<Option<f64>> {
        self.value(sample.as_mut())
    }
}

impl WindowAggregate<Sample, Option<f64>> for Percentile {
    fn value(&self, sample: Option<&mut Sample>) -> rusqlite::Result<Option<f64>> {
        let Some(sample) = sample.filter(|sample| !sample.values.is_empty()) else {
            return Ok(None);
        };
        sample.sort();
        let rank = sample.fraction * (sample.values.len() - 1) as f64;
        let (below, above) = (sample.values[rank as usize], sample.values[rank.ceil() as usize]);
        // Halved first, so that the difference cannot overflow.
        let step = (above / 2.0 - below / 2.0) * rank.fract();
        Ok(Some(if self.interpolates { below + 2.0 * step } else { below }))
    }

    fn inverse(&self, call: &mut Context<'_>, sample: &mut Sample) -> rusqlite::Result<()> {
        sample.sort();
        if let Some(Ok(index)) = self.input(call)?.map(|value| sample.search(value)) {
            sample.values.remove(index);
        }
        Ok(())
    }
}
