//! Conversions of document queries.

use aspen_db::document::{Predicate, Query, field, filter};
use aspen_db::raw::layers::document::element;
use aspen_db::tuple::Element;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::convert::{DocumentJson, to_count, wrong_type};
use crate::failure::{Failure, InvalidError};

/// Bounds the recursion here and in the planner.
const CONDITION_DEPTH_MAX: usize = 32;

/// A condition, the fields to order by, and a limit.
pub(crate) struct QueryArgument(pub(crate) Query);

impl FromPyObject<'_, '_> for QueryArgument {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        let (condition, order, limit): (Option<Bound<'_, PyAny>>, Vec<String>, Option<i64>) =
            object.extract()?;
        let mut query = match condition {
            Some(condition) => Query::new(to_predicate(&condition, 0)?),
            None => Query::all(),
        };
        for path in order {
            query = query.order_by(&path);
        }
        query.limit = limit.map(|limit| to_count("limit", limit)).transpose()?;
        Ok(Self(query))
    }
}

/// Converts a filter string, or an `aspen_db.Condition`.
fn to_predicate(condition: &Bound<'_, PyAny>, depth: usize) -> PyResult<Predicate> {
    if let Ok(text) = condition.cast::<PyString>() {
        return Ok(filter(text.to_str()?).map_err(Failure::from)?);
    }
    if depth > CONDITION_DEPTH_MAX {
        let message = format!("the condition has more than {CONDITION_DEPTH_MAX} levels");
        return Err(InvalidError::new_err(message));
    }
    let operator = condition.getattr("operator");
    let operator = operator.map_err(|_| wrong_type("a Condition or a filter string", condition))?;
    let operands: Vec<Bound<'_, PyAny>> = condition.getattr("operands")?.extract()?;
    let parts = operands.iter().map(|part| to_predicate(part, depth + 1));
    match (operator.extract()?, &operands[..]) {
        ("and", _) => parts.collect::<PyResult<_>>().map(Predicate::And),
        ("or", _) => parts.collect::<PyResult<_>>().map(Predicate::Or),
        ("not", [part]) => Ok(!to_predicate(part, depth + 1)?),
        (operator, [path, values @ ..]) => to_test(operator, path.extract()?, values),
        (operator, _) => Err(unknown(operator)),
    }
}

fn to_test(operator: &str, path: String, values: &[Bound<'_, PyAny>]) -> PyResult<Predicate> {
    let field = field(path);
    Ok(match (operator, values) {
        ("in", _) => field.is_in(values.iter().map(to_scalar).collect::<PyResult<Vec<_>>>()?),
        ("<", [value]) => field.lt(to_scalar(value)?),
        ("<=", [value]) => field.le(to_scalar(value)?),
        (">", [value]) => field.gt(to_scalar(value)?),
        (">=", [value]) => field.ge(to_scalar(value)?),
        ("starts with", [value]) => field.starts_with(value.extract::<String>()?),
        _ => return Err(unknown(operator)),
    })
}

fn to_scalar(value: &Bound<'_, PyAny>) -> PyResult<Element> {
    let json = value.extract::<DocumentJson>()?.0;
    if json.is_array() || json.is_object() {
        return Err(wrong_type("a str, number, bool or None to compare with", value));
    }
    Ok(element(&json))
}

fn unknown(operator: &str) -> PyErr {
    InvalidError::new_err(format!("invalid condition {operator:?}; build one with `field`"))
}
