//! `sum`, `total` and `avg`. They replace SQLite's own, which add a word as if it were 0, and 0.1
//! and 0.2 as 0.30000000000000004.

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

/// The decimal places that are added exactly. Ten billion such fractions fit in an `i128`.
const PLACES: usize = 28;
const ONE: i128 = 10_i128.pow(PLACES as u32);

#[derive(Clone, Copy, Default)]
struct Sums {
    count: i64,
    wholes: i128,
    /// In units of the last of the [`PLACES`].
    fractions: i128,
    has_reals: bool,
    /// The numbers with more digits before or after the point.
    others: f64,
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
            Some(Number::Integer(integer)) => self.wholes += i128::from(integer) * i128::from(sign),
            // A text may have more digits than its float.
            Some(Number::Real(real)) => {
                match value.as_str().ok().and_then(parts).or_else(|| parts(&real.to_string())) {
                    Some((whole, fraction)) => {
                        self.wholes += whole * i128::from(sign);
                        self.fractions += fraction * i128::from(sign);
                    }
                    None => self.others += real * f64::from(sign),
                }
                self.has_reals = true;
            }
            None => return Ok(()),
        }
        self.count += i64::from(sign);
        Ok(())
    }

    /// Rounds only once.
    fn total(self) -> f64 {
        let (wholes, fractions) = (self.wholes, self.fractions);
        let sign = if wholes + fractions.div_euclid(ONE) < 0 { -1 } else { 1 };
        let whole = sign * wholes + (sign * fractions).div_euclid(ONE);
        let digits = format!("{whole}.{:0PLACES$}", (sign * fractions).rem_euclid(ONE));
        sign as f64 * digits.parse().unwrap_or(f64::NAN) + self.others
    }
}

/// Splits a decimal without an exponent at its point. Both parts have its sign.
fn parts(decimal: &str) -> Option<(i128, i128)> {
    let (whole, fraction) = decimal.split_once('.').unwrap_or((decimal, "0"));
    (whole.len() <= PLACES).then_some(())?;
    let unit = 10_i128.pow(PLACES.checked_sub(fraction.len())? as u32);
    let sign = if whole.starts_with('-') { -1 } else { 1 };
    Some((whole.parse().ok()?, sign * unit * fraction.parse::<i128>().ok()?))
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
                Value::Integer(sums.wholes.try_into().map_err(overflow)?)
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
            "(0.5), (0.25), (-1.75), (1e16), (1), (-1e16)",
            "(1e300), (2e300)",
            "(1e999), (1)",
            "(9223372036854775807), (1)",
        ] {
            assert_eq!(answers(&own, values), answers(&plain, values), "{values}");
        }
        for values in ["(1), ('n/a')", "('$5')", "('5 kg')", "(x'3500000000000000')"] {
            assert!(answers(&own, values).unwrap_err().contains("no number"), "{values}");
        }
    }

    #[test]
    fn decimals_add_exactly() {
        let connection = Connection::open_in_memory().unwrap();
        register(&connection).unwrap();
        for (values, expected) in [
            ("(0.1), (0.2)", 0.3),
            ("(-0.1), ('-0.2'), (-1)", -1.3),
            ("(1), (-0.9)", 0.1),
            ("(-1), (0.9)", -0.1),
            ("('12345678901234567890.01'), ('-12345678901234567890')", 0.01),
            ("(1e-40), (1e-40)", 2e-40),
        ] {
            let query = format!("WITH t(x) AS (VALUES {values}) SELECT sum(x) FROM t");
            assert_eq!(
                connection.query_row(&query, [], |row| row.get(0)),
                Ok(expected),
                "{values}"
            );
        }
    }
}
