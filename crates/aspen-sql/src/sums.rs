//! `sum`, `total` and `avg`. They replace SQLite's own, which add a word as if it were 0.

use rusqlite::functions::{Aggregate, Context, WindowAggregate};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error};

use super::math::{Number, PURE};

#[derive(Clone, Copy)]
enum Function {
    Sum,
    Total,
    Average,
}

/// Adds the functions to a connection, as aggregates and as window functions.
pub(super) fn register(connection: &Connection) -> rusqlite::Result<()> {
    connection.create_window_function("sum", 1, PURE, Function::Sum)?;
    connection.create_window_function("total", 1, PURE, Function::Total)?;
    connection.create_window_function("avg", 1, PURE, Function::Average)
}

#[derive(Clone, Copy, Default)]
struct Sums {
    count: i64,
    integers: i128,
    has_reals: bool,
    reals: f64,
    /// What rounding has taken from `reals`, as in Neumaier's summation.
    lost: f64,
}

impl Sums {
    /// Adds a value with the sign 1, or removes it with -1.
    fn add(&mut self, value: ValueRef<'_>, sign: i8) -> rusqlite::Result<()> {
        let number = match value {
            // A binary counter can begin like a number.
            ValueRef::Text(text) | ValueRef::Blob(text) => {
                let number = Number::of(ValueRef::Text(text)).filter(|_| !text.contains(&0));
                Some(number.ok_or_else(|| not_a_number(text))?)
            }
            other => Number::of(other),
        };
        match number {
            Some(Number::Integer(integer)) => {
                self.integers += i128::from(integer) * i128::from(sign);
            }
            Some(Number::Real(real)) => self.add_real(real * f64::from(sign)),
            None => return Ok(()),
        }
        self.count += i64::from(sign);
        Ok(())
    }

    fn add_real(&mut self, real: f64) {
        let (old, sum) = (self.reals, self.reals + real);
        self.lost += if old.abs() > real.abs() { old - sum + real } else { real - sum + old };
        (self.reals, self.has_reals) = (sum, true);
    }

    fn total(mut self) -> f64 {
        self.add_real(self.integers as f64);
        if self.lost.is_finite() { self.reals + self.lost } else { self.reals }
    }
}

fn not_a_number(text: &[u8]) -> Error {
    let problem = format!(
        "cannot add {:?}, which is no number; leave such rows out with WHERE or nullif, or \
         convert them, for example with replace or counter",
        String::from_utf8_lossy(&text[..text.len().min(40)])
    );
    Error::UserFunctionError(problem.into())
}

impl Aggregate<Sums, Value> for Function {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<Sums> {
        Ok(Sums::default())
    }

    fn step(&self, call: &mut Context<'_>, sums: &mut Sums) -> rusqlite::Result<()> {
        sums.add(call.get_raw(0), 1)
    }

    fn finalize(&self, _: &mut Context<'_>, mut sums: Option<Sums>) -> rusqlite::Result<Value> {
        self.value(sums.as_mut())
    }
}

impl WindowAggregate<Sums, Value> for Function {
    fn value(&self, sums: Option<&mut Sums>) -> rusqlite::Result<Value> {
        let sums = sums.map_or_default(|sums| *sums);
        Ok(match self {
            Self::Total => Value::Real(sums.total()),
            _ if sums.count == 0 => Value::Null,
            Self::Average => Value::Real(sums.total() / sums.count as f64),
            Self::Sum if sums.has_reals => Value::Real(sums.total()),
            Self::Sum => {
                let overflow = |_| Error::UserFunctionError("integer overflow".into());
                Value::Integer(sums.integers.try_into().map_err(overflow)?)
            }
        })
    }

    fn inverse(&self, call: &mut Context<'_>, sums: &mut Sums) -> rusqlite::Result<()> {
        sums.add(call.get_raw(0), -1)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn answers(connection: &Connection, values: &str) -> Result<Vec<Value>, String> {
        let query = format!(
            "WITH t(x) AS (VALUES {values})
             SELECT json_array(sum(x), total(x), avg(x), sum(DISTINCT x)) FROM t
             UNION ALL SELECT sum(x) OVER (ROWS 1 PRECEDING) FROM t"
        );
        let mut statement = connection.prepare(&query).unwrap();
        let rows = statement.query_map([], |row| row.get(0)).unwrap();
        rows.collect::<Result<_, _>>().map_err(|error| error.to_string())
    }

    #[test]
    fn numbers_add_as_in_sqlite_and_words_are_refused() {
        let (plain, own) =
            (Connection::open_in_memory().unwrap(), Connection::open_in_memory().unwrap());
        register(&own).unwrap();
        for values in [
            "(NULL)",
            "(1), (NULL), (NULL), (2), (2)",
            "('5'), (' 7 '), ('1e2'), (1)",
            "(0.1), (0.2), (0.3), (1e16), (1), (-1e16)",
            "(1e999), (1)",
            "(9223372036854775807), (1)",
        ] {
            assert_eq!(answers(&own, values), answers(&plain, values), "{values}");
        }
        for values in ["(1), ('n/a')", "('$5')", "('5 kg')", "(x'3500000000000000')"] {
            assert!(answers(&own, values).unwrap_err().contains("no number"), "{values}");
        }
    }
}
