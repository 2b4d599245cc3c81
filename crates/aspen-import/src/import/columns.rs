//! The key and value columns of a table.
//!
//! The layout is decided once per table, so that a row's encoding never depends on which of its
//! cells are empty.

use crate::reader::Row;

/// The columns that the user chose, by name or number.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChosenColumns<'a> {
    pub(crate) key: Option<&'a str>,
    pub(crate) values: &'a [String],
}

/// The layout of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Columns {
    pub(super) key: usize,
    /// The value's columns; empty for all but the key's.
    pub(super) values: Vec<usize>,
    /// The number of columns, without those at the end that are empty throughout.
    pub(super) width: usize,
    /// Whether `width` comes from a header, and not from the first rows.
    pub(super) is_named: bool,
    /// The header's cells, if there is one.
    pub(super) header: Vec<String>,
}

impl Columns {
    /// Returns the layout of a table with this header, and warnings about it.
    pub(crate) fn named(
        header: &Row,
        chosen: ChosenColumns<'_>,
    ) -> Result<(Self, Vec<String>), String> {
        let names: Vec<&str> = header.cells().collect();
        if let [title] = names.iter().filter(|name| !name.is_empty()).collect::<Vec<_>>()[..]
            && chosen.values.is_empty()
        {
            return Err(format!(
                "--header reads column names from the first row, but it has only {title:?}; pass \
                 --skip-lines N for lines above the header, or check --separator; if the other \
                 columns are unnamed, choose the value with --value-column"
            ));
        }
        let mut columns = Self::choose(&names, header.width(), chosen)?;
        // An unnamed column at the end counts only if it is chosen.
        columns.width = columns.width.max(columns.last_chosen() + 1);
        columns.header = names.iter().map(|name| (*name).to_owned()).collect();
        let mut warnings = columns.suggestions(&names, chosen);
        warnings.extend(columns.omission(&names));
        Ok((Self { is_named: true, ..columns }, warnings))
    }

    /// Returns the layout of a table without a header that begins with these rows, and warnings.
    pub(crate) fn unnamed(
        rows: impl Iterator<Item = Row>,
        chosen: ChosenColumns<'_>,
    ) -> Result<(Self, Vec<String>), String> {
        let columns = Self::choose(&[], rows.map(|row| row.width()).max().unwrap_or(0), chosen)?;
        let warnings = Vec::from_iter(columns.omission(&[]));
        Ok((columns, warnings))
    }

    fn choose(names: &[&str], width: usize, chosen: ChosenColumns<'_>) -> Result<Self, String> {
        let key = chosen.key.map_or(Ok(0), |key| find(names, "--key-column", key))?;
        let values = chosen.values.iter().map(|value| find(names, "--value-column", value));
        let values: Vec<usize> = values.collect::<Result<_, _>>()?;
        if chosen.key.is_none() && values.contains(&key) {
            return Err("the first column is the key; choose another with --key-column".to_owned());
        }
        Ok(Self { key, values, width, ..Self::default() })
    }

    /// Returns the index of the last column that is the key or was chosen for the value.
    pub(super) fn last_chosen(&self) -> usize {
        self.values.iter().copied().fold(self.key, usize::max)
    }

    /// Returns warnings about names that suggest another key or value column.
    fn suggestions(&self, names: &[&str], chosen: ChosenColumns<'_>) -> Vec<String> {
        let named = |wanted: &str| names.iter().position(|name| name.eq_ignore_ascii_case(wanted));
        let mut warnings = Vec::new();
        // pandas and R write row numbers under an empty name.
        let first_named = names.iter().position(|name| !name.is_empty());
        let key = named("key").or_else(|| named("id")).or_else(|| named("_id")).or(first_named);
        if let Some(key) = key.filter(|key| chosen.key.is_none() && *key != self.key) {
            warnings.push(format!(
                "the key is the first column, {:?}; to use {1:?} instead, pass --key-column {1:?}",
                names[0], names[key]
            ));
        }
        let value = named("value").filter(|_| chosen.values.is_empty() && self.width > 2);
        if let Some(value) = value.filter(|value| *value != self.key) {
            warnings.push(format!(
                "the value is a CSV record of {} columns; to store only {1:?}, pass \
                 --value-column {1:?}",
                self.width - 1,
                names[value]
            ));
        }
        warnings
    }

    /// Returns a note that names the columns that are not imported, if there are any.
    fn omission(&self, names: &[&str]) -> Option<String> {
        let is_used = |at: &usize| *at == self.key || self.values.contains(at);
        let name = |at: usize| match names.get(at) {
            Some(name) if !name.is_empty() => format!("{name:?}"),
            _ => (at + 1).to_string(),
        };
        let omitted: Vec<String> = (0..self.width).filter(|at| !is_used(at)).map(name).collect();
        let is_needed = !self.values.is_empty() && !omitted.is_empty();
        is_needed.then(|| format!("columns that are not imported: {}", omitted.join(", ")))
    }
}

/// Returns the index of a column given by its name, or by its number counted from 1.
pub(crate) fn find(names: &[&str], flag: &str, column: &str) -> Result<usize, String> {
    let matching = |matches: fn(&str, &str) -> bool| -> Vec<usize> {
        (0..names.len()).filter(|at| matches(names[*at], column)).collect()
    };
    let exact = matching(|name, column| name == column);
    let found = if exact.is_empty() { matching(str::eq_ignore_ascii_case) } else { exact };
    let number = column.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    match (&found[..], number) {
        ([index], _) => Ok(*index),
        ([], Some(index)) if names.is_empty() || index < names.len() => Ok(index),
        ([], _) if names.is_empty() => Err(format!(
            "{flag} {column:?}: expected a column number (from 1), or a name with --header"
        )),
        ([], _) => Err(format!("{flag} {column:?}: the header has only {names:?}")),
        _ => Err(format!("{flag} {column:?}: several columns have this name; give a number")),
    }
}
