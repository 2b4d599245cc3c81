//! A model's description, and the merges of documents that it has read.

use std::cell::RefCell;
use std::sync::Arc;

use aspen_db::Error;
use aspen_db::raw::layers::document as layer;
use pyo3::prelude::*;
use serde_json::Value;

use crate::convert::{DocumentJson, JsonText};
use crate::exit::call_python;
use crate::failure::Result;

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Model(pub(crate) Arc<layer::Model>);

#[pymethods]
impl Model {
    #[new]
    fn new(description: JsonText) -> Result<Self> {
        Ok(Self(Arc::new(serde_json::from_str(description.0.get()).map_err(Error::custom)?)))
    }

    fn shape_at(&self, path: &str) -> Option<usize> {
        self.0.shape_at(path)
    }

    fn with_stored_names(&self, document: DocumentJson) -> Result<JsonText> {
        JsonText::of(&self.0.with_stored_names(document.0))
    }
}

#[pyfunction]
pub(crate) fn as_meant(
    given: DocumentJson,
    stored: Option<DocumentJson>,
    meant: DocumentJson,
) -> Result<JsonText> {
    JsonText::of(&layer::as_meant(&given.0, stored.as_ref().map(|it| &it.0), Some(&meant.0)))
}

#[pyfunction]
pub(crate) fn with_unknown_fields(
    stored: DocumentJson,
    before: DocumentJson,
    after: DocumentJson,
    reread: &Bound<'_, PyAny>,
) -> PyResult<JsonText> {
    let failure = RefCell::new(None);
    let reread = |document: &Value| {
        let read = || reread.call1((JsonText::of(document)?,))?.extract::<Option<DocumentJson>>();
        call_python(read)
            .unwrap_or_else(|error| failure.replace(Some(error)).and(None))
            .map(|it| it.0)
    };
    let merged = layer::with_unknown_fields(&stored.0, &before.0, after.0, &reread);
    failure.take().map_or_else(|| Ok(JsonText::of(&merged)?), Err)
}
