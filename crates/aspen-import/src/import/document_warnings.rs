//! Warnings about fields that SQL hides, and about different cells that become one number.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use aspen_layers::document::tabular::TableSchema;
use serde_json::{Number, Value as Json};

use super::{ID_COLUMN, Item, type_flag};
use crate::reader::Row;
use crate::text::excerpt;

/// How many distinct numbers are remembered, which bounds the table to 22 MB.
const REMEMBERED_NUMBERS_MAX: usize = 400_000;

/// Reports each field at most once.
#[derive(Default)]
pub(super) struct DocumentWarnings {
    /// The hash of the first cell with each column and number, and its line.
    spellings: HashMap<(usize, Number), (u64, u64), BuildHasherDefault<DefaultHasher>>,
    merged_columns: BTreeSet<usize>,
    has_reported_limit: bool,
    hidden_fields: BTreeSet<&'static str>,
    pub(super) warnings: Vec<String>,
}

impl DocumentWarnings {
    /// Looks for fields that are named like the built-in columns of SQL.
    pub(super) fn check_names(&mut self, item: &Item, has_chosen_id: bool) {
        let Item::Document(id, document, line) = item else { return };
        for name in [ID_COLUMN, "_doc"] {
            let Some(value) = document.get(name) else { continue };
            let is_id = match value {
                Json::String(text) => text == id.as_str(),
                Json::Number(number) => number.to_string() == id.as_str(),
                _ => false,
            };
            if (name == ID_COLUMN && is_id) || !self.hidden_fields.insert(name) {
                continue;
            }
            let mut warning =
                format!("line {line}: SQL reads the field {name} only as _doc ->> '{name}'");
            if name == ID_COLUMN && !has_chosen_id {
                warning += &format!(
                    "; to make it the id, so that another import replaces these documents, pass \
                     --id-field {name}"
                );
            }
            self.warnings.push(warning);
        }
    }

    /// Looks for cells like `1.1` and `1.10` in one column.
    pub(super) fn check_numbers(
        &mut self,
        schema: &TableSchema,
        row: &Row,
        document: &Json,
        line: u64,
    ) {
        for (column, (name, _)) in schema.columns().enumerate() {
            let Json::Number(number) = &document[name] else { continue };
            if self.merged_columns.contains(&column) {
                continue;
            }
            let (key, cell) = ((column, number.clone()), row.cell(column).trim());
            let spelling = self.spellings.hasher().hash_one(cell);
            match self.spellings.get(&key).copied() {
                Some((other, earlier)) if other != spelling => {
                    self.merged_columns.insert(column);
                    self.warnings.push(format!(
                        "column {name:?}: {:?} on line {line} and a different cell on line \
                         {earlier} both become {number}; if they are codes, pass {}",
                        excerpt(cell.as_bytes(), 40),
                        type_flag(name, "text")
                    ));
                }
                None if self.spellings.len() < REMEMBERED_NUMBERS_MAX => {
                    self.spellings.insert(key, (spelling, line));
                }
                // Of two different cells with one number, at least one is not its printed form.
                None if !self.has_reported_limit && number.to_string() != cell => {
                    self.has_reported_limit = true;
                    self.warnings.push(format!(
                        "line {line}: from here on, cells that become one number, like 1.1 and \
                         1.10, are reported only for the first {REMEMBERED_NUMBERS_MAX} numbers"
                    ));
                }
                _ => {}
            }
        }
    }
}
