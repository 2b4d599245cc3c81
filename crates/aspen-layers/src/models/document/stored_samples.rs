//! Takes sample values from stored documents, for a type that accepts none of the usual ones.
//!
//! A type shows its defaults and aliases only in a whole document that it can read. Until there is
//! one, a query has the type read each document whose value is in doubt.

use std::collections::BTreeMap;

use aspen_core::runtime::boxed;
use futures_util::TryStreamExt;
use serde_json::Value;

use super::shape::len_bytes;
use super::{Collection, DocumentError};
use crate::query::Query;

const SAMPLED_DOCUMENTS: u64 = 32;
const SAMPLES_MAX: usize = 1_000;
const SAMPLE_BYTES_MAX: usize = 4_096;

impl Collection {
    #[boxed]
    pub(super) async fn complete_model(&self) -> Result<(), DocumentError> {
        let Some(model) = self.model.as_ref().filter(|it| it.lacks_samples()) else {
            return Ok(());
        };
        let mut untyped = self.clone();
        (untyped.model, untyped.named_index) = (None, None);
        let first = Query::all().limit(SAMPLED_DOCUMENTS);
        let (mut found, mut samples) =
            (untyped.find(&self.snapshot().await?, first).await?, BTreeMap::new());
        while let Some(document) = found.try_next().await? {
            collect(String::new(), &document.value()?, &mut samples);
        }
        if !samples.is_empty() {
            model.complete(&Vec::from_iter(samples.into_values()));
        }
        Ok(())
    }
}

/// Keeps the first value at each path that is not null.
fn collect(path: String, value: &Value, samples: &mut BTreeMap<String, Value>) {
    if value.is_null() || samples.len() >= SAMPLES_MAX {
        return;
    }
    for item in value.as_array().into_iter().flatten() {
        collect(format!("{path}[*]"), item, samples);
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        collect(format!("{path}.{name:.100}"), field, samples);
    }
    if !samples.contains_key(&path) && len_bytes(value) <= SAMPLE_BYTES_MAX {
        samples.insert(path, value.clone());
    }
}
