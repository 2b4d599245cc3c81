//! Conversions of bytes, JSON and durations.

use std::convert::Infallible;
use std::time::Duration;

use aspen_db::Bytes;
use aspen_db::raw::core::runtime;
use aspen_db::raw::layers::document;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyByteArray, PyBytes, PyDelta, PyMemoryView, PyString};
use serde_json::value::RawValue;

use crate::exit::call_python;
use crate::failure::{Failure, InvalidError, Result};

/// A century. Longer durations could overflow the clock.
const DURATION_SECONDS_MAX: f64 = 100.0 * 365.0 * 86_400.0;

pub(crate) fn wrong_type(expected: &str, found: &Bound<'_, PyAny>) -> PyErr {
    match found.get_type().name() {
        Ok(name) => PyTypeError::new_err(format!("expected {expected}, not {name}")),
        Err(error) => error,
    }
}

/// Bytes. An argument may also be a string, which is encoded as UTF-8.
#[derive(Clone)]
pub(crate) struct Data(pub(crate) Bytes);

impl Data {
    pub(crate) fn each(values: Vec<Option<Bytes>>) -> Vec<Option<Self>> {
        values.into_iter().map(|value| value.map(Self)).collect()
    }
}

impl AsRef<[u8]> for Data {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Bytes> for Data {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

impl FromPyObject<'_, '_> for Data {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        if let Ok(bytes) = object.cast::<PyBytes>() {
            Ok(Self(Bytes::copy_from_slice(bytes.as_bytes())))
        } else if let Ok(text) = object.cast::<PyString>() {
            Ok(Self(Bytes::copy_from_slice(text.to_str()?.as_bytes())))
        } else if object.is_instance_of::<PyByteArray>() || object.is_instance_of::<PyMemoryView>()
        {
            Ok(Self(PyByteArray::from(&object)?.to_vec().into()))
        } else {
            Err(wrong_type("str or bytes", &object))
        }
    }
}

impl<'py> IntoPyObject<'py> for Data {
    type Target = PyBytes;
    type Output = Bound<'py, PyBytes>;
    type Error = Infallible;

    fn into_pyobject(self, py: Python<'py>) -> Result<Self::Output, Infallible> {
        Ok(PyBytes::new(py, &self.0))
    }
}

/// A value as JSON text. Python's `json` converts it, so integers of any size stay exact.
#[derive(Clone)]
pub(crate) struct JsonText(pub(crate) Box<RawValue>);

impl JsonText {
    pub(crate) fn of(value: &serde_json::Value) -> Result<Self> {
        Ok(Self(serde_json::value::to_raw_value(value).map_err(aspen_db::Error::custom)?))
    }
}

impl From<Box<RawValue>> for JsonText {
    fn from(text: Box<RawValue>) -> Self {
        Self(text)
    }
}

impl FromPyObject<'_, '_> for JsonText {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        static ENCODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let text = call_python(|| {
            ENCODE.import(object.py(), "aspen_db._json", "encode")?.call1((object,))
        })?;
        let text = RawValue::from_string(text.extract()?);
        text.map(Self).map_err(|error| InvalidError::new_err(error.to_string()))
    }
}

/// A document, or a value that is compared with a document's field.
pub(crate) struct DocumentJson(pub(crate) serde_json::Value);

impl FromPyObject<'_, '_> for DocumentJson {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        static ENCODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let text = call_python(|| {
            ENCODE.import(object.py(), "aspen_db._json", "encode_document")?.call1((object,))
        })?;
        Ok(Self(document::parse(text.extract::<String>()?.as_bytes()).map_err(Failure::from)?))
    }
}

/// Implements `IntoPyObject` with a closure-like body that returns any object.
macro_rules! into_python {
    ($type:ty, |$value:ident, $py:ident| $body:expr) => {
        impl<'py> IntoPyObject<'py> for $type {
            type Target = PyAny;
            type Output = Bound<'py, PyAny>;
            type Error = PyErr;

            fn into_pyobject(self, $py: Python<'py>) -> PyResult<Self::Output> {
                let $value = self;
                $body
            }
        }
    };
}
pub(crate) use into_python;

into_python!(JsonText, |text, py| decode_json(py, text.0.get()));

pub(crate) fn decode_json<'py>(py: Python<'py>, text: &str) -> PyResult<Bound<'py, PyAny>> {
    static DECODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    call_python(|| DECODE.import(py, "aspen_db._json", "raw_decode")?.call1((text,)))?.get_item(0)
}

/// A `timedelta`, or a number of seconds.
pub(crate) struct Seconds(pub(crate) Duration);

impl Seconds {
    /// Runs `work`, or returns `None` if there is a timeout and it passes.
    pub(crate) async fn limit<T>(
        timeout: Option<Self>,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        match timeout {
            Some(Self(timeout)) => runtime::timeout(timeout, work).await.ok(),
            None => Some(work.await),
        }
    }
}

impl FromPyObject<'_, '_> for Seconds {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        let seconds: f64 = call_python(|| {
            if object.is_instance_of::<PyDelta>() {
                return object.call_method0("total_seconds")?.extract();
            }
            object.extract().map_err(|_| wrong_type("a timedelta or a number of seconds", &object))
        })?;
        if !(0.0..=DURATION_SECONDS_MAX).contains(&seconds) {
            let message = format!("a duration must be between 0 and 100 years, not {seconds} s");
            return Err(InvalidError::new_err(message));
        }
        Ok(Self(Duration::from_secs_f64(seconds)))
    }
}

/// Converts a count, with an error that names the argument.
pub(crate) fn to_count<T: TryFrom<i64>>(name: &str, count: i64) -> Result<T> {
    let invalid = |_| Failure::invalid(format!("{name}={count} is out of range"));
    T::try_from(count).map_err(invalid)
}
