//! The cells that stand for missing values.

use std::collections::BTreeMap;

use crate::import::find_column;

/// The markers of `--null TEXT` and `--null COLUMN=TEXT`.
#[derive(Clone, Debug, Default)]
pub(crate) struct NullMarkers {
    pub(crate) shared: Vec<String>,
    pub(crate) by_column: BTreeMap<usize, Vec<String>>,
}

impl NullMarkers {
    /// Resolves the arguments against a table's names.
    pub(crate) fn new(arguments: &[String], names: &[&str], warnings: &mut Vec<String>) -> Self {
        let mut markers = Self::default();
        for argument in arguments {
            // Both the name and the marker may contain an equals sign.
            let splits = argument.rmatch_indices('=').map(|(at, _)| at).filter(|at| *at > 0);
            let mut found = splits.filter_map(|at| {
                Some((find_column(names, "--null", &argument[..at]).ok()?, &argument[at + 1..]))
            });
            if let Some((column, marker)) = found.next() {
                markers.by_column.entry(column).or_default().push(marker.to_owned());
                continue;
            }
            if argument.contains('=') {
                warnings.push(format!(
                    "--null {argument:?} names no column, so all of it is the marker"
                ));
            }
            markers.shared.push(argument.clone());
        }
        markers
    }

    /// Returns whether a trimmed cell is a marker of this column alone.
    pub(crate) fn is_own(&self, column: usize, cell: &str) -> bool {
        self.by_column.get(&column).is_some_and(|own| own.iter().any(|marker| marker == cell))
    }

    /// Returns whether a trimmed cell is a marker of all columns.
    pub(crate) fn is_shared(&self, cell: &str) -> bool {
        self.shared.iter().any(|marker| marker == cell)
    }

    pub(crate) fn contains(&self, column: usize, cell: &str) -> bool {
        self.is_shared(cell) || self.is_own(column, cell)
    }
}
