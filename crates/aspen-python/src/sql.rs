//! Conversions of a SQL query's parameters and rows.

use aspen_db::{Rows, SqlParameters, SqlValue};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyFloat, PyInt, PyString};

use crate::convert::{Data, into_python};

#[derive(Clone)]
pub(crate) struct SqlCell(SqlValue);

into_python!(SqlCell, |cell, py| match cell.0 {
    SqlValue::Null => Ok(py.None().into_bound(py)),
    SqlValue::Integer(integer) => integer.into_bound_py_any(py),
    SqlValue::Real(real) => real.into_bound_py_any(py),
    SqlValue::Text(text) => text.into_bound_py_any(py),
    SqlValue::Blob(bytes) => Data(bytes).into_bound_py_any(py),
});

impl FromPyObject<'_, '_> for SqlCell {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        Ok(Self(if object.is_none() {
            SqlValue::Null
        } else if object.is_instance_of::<PyInt>() {
            SqlValue::Integer(object.extract::<i64>()?)
        } else if object.is_instance_of::<PyFloat>() {
            object.extract::<f64>()?.into()
        } else if object.is_instance_of::<PyString>() {
            SqlValue::Text(object.extract::<String>()?)
        } else {
            SqlValue::Blob(object.extract::<Data>()?.0)
        }))
    }
}

/// The names of the parameters, unless they are positional, and their values.
pub(crate) type SqlArguments = (Option<Vec<String>>, Vec<SqlCell>);

pub(crate) fn to_parameters((names, cells): SqlArguments) -> SqlParameters {
    let values = cells.into_iter().map(|cell| cell.0);
    match names {
        Some(names) => SqlParameters::named(names.into_iter().zip(values)),
        None => SqlParameters::Positional(values.collect()),
    }
}

/// Returns the rows, the columns and the warnings.
pub(crate) fn from_rows(result: Rows) -> (Vec<Vec<SqlCell>>, Vec<String>, Vec<String>) {
    let rows = result.rows().iter().map(|row| row.iter().cloned().map(SqlCell).collect());
    (rows.collect(), result.columns().to_vec(), result.warnings().to_vec())
}
