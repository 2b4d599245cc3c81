//! The metrics of InfluxDB's measurements and fields.

use std::collections::{BTreeMap, BTreeSet};

/// What an input's fields have been so far.
#[derive(Default)]
pub(super) struct InfluxFields {
    /// The types of the current table's columns.
    pub(super) types: Vec<String>,
    /// The measurement and field of each metric.
    origins: BTreeMap<String, (String, String)>,
    left_out: BTreeSet<(String, String)>,
    /// Those that were not reported yet.
    pub(super) warnings: Vec<String>,
}

impl InfluxFields {
    /// Returns a field's metric, or `None` if the field is left out because it is not a number.
    ///
    /// # Errors
    /// If another field has the same metric.
    pub(super) fn metric(
        &mut self,
        (measurement, field): (&str, &str),
        is_number: bool,
    ) -> Result<Option<String>, String> {
        let own = (measurement.to_owned(), field.to_owned());
        if !is_number {
            let warning =
                format!("field {field:?} of {measurement:?} is not a number, and is left out");
            self.warnings.extend(self.left_out.insert(own).then_some(warning));
            return Ok(None);
        }
        let metric = match (measurement, field) {
            ("", name) | (name, "" | "value") => name.to_owned(),
            _ => format!("{measurement}_{field}"),
        };
        let known = self.origins.entry(metric.clone()).or_insert_with(|| own.clone());
        if *known != own {
            return Err(format!(
                "field {field:?} of {measurement:?} and field {:?} of {:?} would both become the \
                 metric {metric:?}; rename one, or load them into different collections",
                known.1, known.0
            ));
        }
        Ok(Some(metric))
    }
}
