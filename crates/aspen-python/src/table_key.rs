//! Conversions of table keys.

use aspen_db::tuple::{Element, Integer, TUPLE_DEPTH_MAX, Uuid};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyBytes, PyFloat, PyInt, PyString, PyTuple, PyType};

use crate::convert::{Data, into_python, wrong_type};
use crate::exit::call_python;
use crate::failure::InvalidError;

#[derive(Clone)]
pub(crate) struct Key(pub(crate) Element);

impl From<Element> for Key {
    fn from(element: Element) -> Self {
        Self(element)
    }
}

impl FromPyObject<'_, '_> for Key {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        to_element(&object, 0).map(Self)
    }
}

fn to_element(key: &Bound<'_, PyAny>, depth: usize) -> PyResult<Element> {
    if let Ok(text) = key.cast::<PyString>() {
        Ok(text.to_str()?.into())
    } else if let Ok(truth) = key.cast::<PyBool>() {
        Ok(truth.is_true().into())
    } else if key.is_instance_of::<PyInt>() {
        to_integer(key).map(Element::Integer)
    } else if let Ok(bytes) = key.cast::<PyBytes>() {
        Ok(bytes.as_bytes().into())
    } else if let Ok(tuple) = key.cast::<PyTuple>() {
        if depth > TUPLE_DEPTH_MAX {
            let message =
                format!("the key has more than {TUPLE_DEPTH_MAX} levels (TUPLE_DEPTH_MAX)");
            return Err(InvalidError::new_err(message));
        }
        let elements = tuple.iter().map(|part| to_element(&part, depth + 1));
        elements.collect::<PyResult<_>>().map(Element::Tuple)
    } else if let Ok(float) = key.cast::<PyFloat>() {
        Ok(float.value().into())
    } else if key.is_none() {
        Ok(Element::Null)
    } else if call_python(|| key.is_instance(uuid_class(key.py())?))? {
        Ok(Uuid::from_bytes(call_python(|| key.getattr("bytes"))?.extract()?).into())
    } else {
        Err(wrong_type("a key of type str, bytes, int, float, bool, UUID, None or tuple", key))
    }
}

fn to_integer(number: &Bound<'_, PyAny>) -> PyResult<Integer> {
    if let Ok(small) = number.extract::<i64>() {
        return Ok(small.into());
    }
    let len = number.call_method0("bit_length")?.extract::<usize>()?.div_ceil(8);
    let magnitude: Data = number.abs()?.call_method1("to_bytes", (len, "big"))?.extract()?;
    Integer::from_magnitude(number.lt(0)?, &magnitude.0)
        .map_err(|error| InvalidError::new_err(error.to_string()))
}

into_python!(Key, |key, py| match key.0 {
    Element::Null => Ok(py.None().into_bound(py)),
    Element::Bytes(bytes) => Data(bytes).into_bound_py_any(py),
    Element::String(text) => text.into_bound_py_any(py),
    Element::Tuple(tuple) => {
        PyTuple::new(py, tuple.into_elements().into_iter().map(Key)).map(Bound::into_any)
    }
    Element::Integer(integer) => from_integer(py, &integer),
    Element::Float(float) => float.into_bound_py_any(py),
    Element::Double(double) => double.into_bound_py_any(py),
    Element::Bool(truth) => truth.into_bound_py_any(py),
    Element::Uuid(uuid) => call_python(|| uuid_class(py)?.call1((uuid.to_string(),))),
    Element::Versionstamp(stamp) => {
        Err(InvalidError::new_err(format!("the key {stamp} has no Python type")))
    }
});

fn from_integer<'py>(py: Python<'py>, integer: &Integer) -> PyResult<Bound<'py, PyAny>> {
    if let Ok(small) = i64::try_from(integer) {
        return small.into_bound_py_any(py);
    }
    let magnitude =
        py.get_type::<PyInt>().call_method1("from_bytes", (integer.magnitude(), "big"))?;
    if integer.is_negative() { magnitude.neg() } else { Ok(magnitude) }
}

fn uuid_class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    CLASS.import(py, "uuid", "UUID")
}
