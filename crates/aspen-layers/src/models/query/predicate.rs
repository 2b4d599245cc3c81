//! Predicates over the fields of a record.

use std::fmt;
use std::ops::{BitAnd, BitOr, Bound, Not};

use super::Interval;
use crate::tuple::Element;

/// A condition on a record. Made by [`super::Field`] and combined with `&`, `|` and `!`.
///
/// A test of a field holds when any of the field's values passes it, so for a list it means "one of
/// the elements"; a field without a value counts as null. Values are ordered as tuple elements are,
/// and compared only with values of their own type: an integer never equals a float, and no range
/// of numbers contains a string.
///
/// ```
/// use aspen_layers::query::field;
///
/// let adults_in_ghent = field("age").ge(18) & field("city").eq("Ghent");
/// assert_eq!(adults_in_ghent.to_string(), "age >= 18 and city = \"Ghent\"");
/// let others = !adults_in_ghent | field("name").starts_with("A");
/// assert_eq!(
///     others.to_string(),
///     "not (age >= 18 and city = \"Ghent\") or name starts with \"A\"",
/// );
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Predicate {
    /// Every record.
    #[default]
    Everything,
    /// One of the field's values passes a test.
    Field {
        /// The field.
        path: String,
        /// The test.
        test: Test,
    },
    /// All of these hold.
    And(Vec<Predicate>),
    /// At least one of these holds.
    Or(Vec<Predicate>),
    /// This does not hold.
    Not(Box<Predicate>),
}

/// A test of one value.
#[derive(Clone, Debug, PartialEq)]
pub enum Test {
    /// The value is one of these, which are sorted and distinct.
    In(Vec<Element>),
    /// The value lies in an interval.
    Within(Interval),
    /// The value is a string with this prefix.
    StartsWith(String),
}

impl Test {
    /// Whether a value passes.
    pub fn passes(&self, value: &Element) -> bool {
        match self {
            Self::In(values) => values.binary_search(value).is_ok(),
            Self::Within(interval) => interval.contains(value),
            Self::StartsWith(start) => {
                matches!(value, Element::String(text) if text.starts_with(start))
            }
        }
    }
}

impl Predicate {
    /// Evaluates the predicate for a record, given a function that looks up its fields.
    ///
    /// # Errors
    /// Any error that the lookup function returns.
    pub fn holds<E>(
        &self,
        values: &mut impl FnMut(&str) -> Result<Vec<Element>, E>,
    ) -> Result<bool, E> {
        Ok(match self {
            Self::Everything => true,
            Self::Field { path, test } => {
                let values = values(path)?;
                let is_missing = values.is_empty() && test.passes(&Element::Null);
                is_missing || values.iter().any(|value| test.passes(value))
            }
            Self::And(all) => {
                for predicate in all {
                    if !predicate.holds(values)? {
                        return Ok(false);
                    }
                }
                true
            }
            Self::Or(any) => {
                for predicate in any {
                    if predicate.holds(values)? {
                        return Ok(true);
                    }
                }
                false
            }
            Self::Not(predicate) => !predicate.holds(values)?,
        })
    }

    /// The parts that must all hold.
    pub(crate) fn conjuncts(&self) -> &[Self] {
        match self {
            Self::Everything => &[],
            Self::And(all) => all,
            one => std::slice::from_ref(one),
        }
    }

    /// Adds the paths of all fields that it names to `found`.
    pub(crate) fn paths<'a>(&'a self, found: &mut Vec<&'a str>) {
        match self {
            Self::Everything => {}
            Self::Field { path, .. } => found.push(path),
            Self::And(parts) | Self::Or(parts) => parts.iter().for_each(|part| part.paths(found)),
            Self::Not(part) => part.paths(found),
        }
    }
}

impl BitAnd for Predicate {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        match (self, other) {
            (Self::Everything, other) => other,
            (this, Self::Everything) => this,
            (Self::And(mut these), Self::And(others)) => {
                these.extend(others);
                Self::And(these)
            }
            (Self::And(mut these), other) => {
                these.push(other);
                Self::And(these)
            }
            (this, Self::And(mut others)) => {
                others.insert(0, this);
                Self::And(others)
            }
            (this, other) => Self::And(vec![this, other]),
        }
    }
}

impl BitOr for Predicate {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        match (self, other) {
            (Self::Everything, _) | (_, Self::Everything) => Self::Everything,
            (Self::Or(mut these), Self::Or(others)) => {
                these.extend(others);
                Self::Or(these)
            }
            (Self::Or(mut these), other) => {
                these.push(other);
                Self::Or(these)
            }
            (this, Self::Or(mut others)) => {
                others.insert(0, this);
                Self::Or(others)
            }
            (this, other) => Self::Or(vec![this, other]),
        }
    }
}

impl Not for Predicate {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::Not(predicate) => *predicate,
            predicate => Self::Not(Box::new(predicate)),
        }
    }
}

impl fmt::Display for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nested = |part: &Self| match part {
            Self::And(_) | Self::Or(_) => format!("({part})"),
            _ => part.to_string(),
        };
        match self {
            Self::Everything => f.write_str("everything"),
            Self::Field { path, test } => write_test(f, path, test),
            Self::And(parts) => {
                f.write_str(&parts.iter().map(nested).collect::<Vec<_>>().join(" and "))
            }
            Self::Or(parts) => {
                f.write_str(&parts.iter().map(nested).collect::<Vec<_>>().join(" or "))
            }
            Self::Not(part) => write!(f, "not {}", nested(part)),
        }
    }
}

fn write_test(f: &mut fmt::Formatter<'_>, path: &str, test: &Test) -> fmt::Result {
    match test {
        Test::In(values) => match &values[..] {
            [value] => write!(f, "{path} = {value}"),
            values => {
                let values: Vec<String> = values.iter().map(ToString::to_string).collect();
                write!(f, "{path} in ({})", values.join(", "))
            }
        },
        Test::StartsWith(start) => write!(f, "{path} starts with {start:?}"),
        Test::Within(Interval { lower, upper }) => match (lower, upper) {
            (Bound::Unbounded, Bound::Unbounded) => write!(f, "{path} is anything"),
            (lower, Bound::Unbounded) => write!(f, "{path} {}", lower_bound(lower)),
            (Bound::Unbounded, upper) => write!(f, "{path} {}", upper_bound(upper)),
            (lower, upper) => write!(f, "{path} {} and {}", lower_bound(lower), upper_bound(upper)),
        },
    }
}

fn lower_bound(bound: &Bound<Element>) -> String {
    match bound {
        Bound::Included(value) => format!(">= {value}"),
        Bound::Excluded(value) => format!("> {value}"),
        Bound::Unbounded => String::new(),
    }
}

fn upper_bound(bound: &Bound<Element>) -> String {
    match bound {
        Bound::Included(value) => format!("<= {value}"),
        Bound::Excluded(value) => format!("< {value}"),
        Bound::Unbounded => String::new(),
    }
}
