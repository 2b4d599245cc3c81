//! Warnings about fields that SQL hides.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::{ID_COLUMN, Item};

/// Reports each field at most once.
#[derive(Default)]
pub(super) struct DocumentWarnings {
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
}
