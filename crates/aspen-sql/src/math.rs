//! SQLite's math functions, which the bundled library is built without, and `counter`.
//!
//! A build flag would enable them only in this workspace, not in applications that embed Aspen.

use std::f64::consts::{LN_2, PI};

use rusqlite::Connection;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};

/// The flags of a function that depends only on its arguments.
pub(super) const PURE: FunctionFlags = FunctionFlags::SQLITE_UTF8
    .union(FunctionFlags::SQLITE_DETERMINISTIC)
    .union(FunctionFlags::SQLITE_INNOCUOUS);

/// Beyond this, Rust's `asinh` and `acosh` can overflow, and equal `ln(2x)` anyway.
const HUGE: f64 = 1e150;

type Unary = fn(f64) -> f64;
type Binary = fn(f64, f64) -> f64;

/// These return an integer unchanged.
const ROUNDING: [(&str, Unary); 4] =
    [("ceil", f64::ceil), ("ceiling", f64::ceil), ("floor", f64::floor), ("trunc", f64::trunc)];

/// SQLite turns NaN, the result outside a function's domain, into `NULL`.
const UNARY: [(&str, Unary); 20] = [
    ("acos", f64::acos),
    ("acosh", |x| if x > HUGE { x.ln() + LN_2 } else { x.acosh() }),
    ("asin", f64::asin),
    ("asinh", |x| if x.abs() > HUGE { (x.abs().ln() + LN_2).copysign(x) } else { x.asinh() }),
    ("atan", f64::atan),
    ("atanh", f64::atanh),
    ("cos", f64::cos),
    ("cosh", f64::cosh),
    ("degrees", f64::to_degrees),
    ("exp", f64::exp),
    ("ln", |x| positive(x).ln()),
    ("log", |x| positive(x).log10()),
    ("log10", |x| positive(x).log10()),
    ("log2", |x| positive(x).log2()),
    ("radians", f64::to_radians),
    ("sin", f64::sin),
    ("sinh", f64::sinh),
    ("sqrt", f64::sqrt),
    ("tan", f64::tan),
    ("tanh", f64::tanh),
];

const BINARY: [(&str, Binary); 5] = [
    ("atan2", f64::atan2),
    ("log", |base, x| positive(x).ln() / positive(base.ln())),
    ("mod", |x, y| x % y),
    ("pow", f64::powf),
    ("power", f64::powf),
];

fn positive(x: f64) -> f64 {
    if x > 0.0 { x } else { f64::NAN }
}

/// Adds the functions to a connection. Each returns `NULL` if an argument is not a number.
pub(super) fn register(connection: &Connection) -> rusqlite::Result<()> {
    connection.create_scalar_function("pi", 0, PURE, |_| Ok(PI))?;
    connection.create_scalar_function("counter", 1, PURE, |call| Ok(counter(call.get_raw(0))))?;
    for (name, round) in ROUNDING {
        connection.create_scalar_function(name, 1, PURE, move |call| {
            Ok(match Number::of(call.get_raw(0)) {
                Some(Number::Integer(integer)) => Value::Integer(integer),
                Some(Number::Real(real)) => Value::Real(round(real)),
                None => Value::Null,
            })
        })?;
    }
    for (name, function) in UNARY {
        connection
            .create_scalar_function(name, 1, PURE, move |call| Ok(real(call, 0).map(function)))?;
    }
    for (name, function) in BINARY {
        connection.create_scalar_function(name, 2, PURE, move |call| {
            Ok(real(call, 0).zip(real(call, 1)).map(|(x, y)| function(x, y)))
        })?;
    }
    Ok(())
}

/// Returns the integer that a value holds as decimal text, or in 64 little-endian bits.
fn counter(value: ValueRef<'_>) -> Option<i64> {
    match value {
        ValueRef::Integer(integer) => Some(integer),
        _ => aspen_core::number::number(value.as_bytes().ok()?)?.try_into().ok(),
    }
}

/// Returns an argument as a floating-point number, if it is numeric.
pub(super) fn real(call: &Context<'_>, argument: usize) -> Option<f64> {
    Number::of(call.get_raw(argument)).map(|number| match number {
        Number::Integer(integer) => integer as f64,
        Number::Real(real) => real,
    })
}

/// A value after SQLite's numeric affinity has been applied to it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Number {
    Integer(i64),
    Real(f64),
}

impl Number {
    /// Converts a number, or text that consists of one decimal number.
    pub(super) fn of(value: ValueRef<'_>) -> Option<Self> {
        match value {
            ValueRef::Integer(integer) => Some(Self::Integer(integer)),
            ValueRef::Real(real) => Some(Self::Real(real)),
            ValueRef::Text(text) => Self::parse(text),
            ValueRef::Null | ValueRef::Blob(_) => None,
        }
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text.split(|byte| *byte == 0).next()?).ok()?;
        let text = text.trim_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']);
        // Rust also parses `inf` and `NaN`.
        text.contains(|character: char| character.is_ascii_digit()).then_some(())?;
        text.parse().map(Self::Integer).or_else(|_| text.parse().map(Self::Real)).ok()
    }
}
