//! The output of `aspen import --dry-run`.

use aspen_import::{ImportPreview, Item, Position};
use serde_json::{Map, Value as Json, json};

use super::replaced_text;
use crate::exit::CliError;
use crate::output::{Cell, Output};
use crate::text;

/// Shows what an import would write.
pub(super) fn print(
    ImportPreview { end, replaced, first, schema, .. }: ImportPreview,
    columns: [&str; 2],
    output: &mut Output,
) -> Result<(), CliError> {
    if output.is_json() {
        let first: Vec<Json> = first.iter().map(item_json).collect();
        let Position { records, skipped, .. } = end;
        let mut shown =
            json!({"records": records, "skipped": skipped, "replaced": replaced, "first": first});
        if let Some(schema) = &schema {
            shown["columns"] = schema
                .columns()
                .map(|(name, kind)| json!({"name": name, "type": kind.to_string()}))
                .collect();
        }
        return output.json(&shown);
    }
    if let Some(schema) = &schema {
        output.table(
            &["column", "type"],
            schema.columns().map(|(name, kind)| vec![name.to_owned(), kind.to_string()]),
        )?;
        output.line("")?;
    }
    output.rows(&columns, first.iter().map(item_row))?;
    let bad = if end.skipped > 0 { format!(", {} bad lines", end.skipped) } else { String::new() };
    let replaced = replaced_text(replaced);
    output.line(format!("{} records{replaced}{bad}; nothing was written", end.records))
}

fn item_json(item: &Item) -> Json {
    let mut object = Map::new();
    match item {
        Item::Pair(key, value) => {
            text::insert_bytes(&mut object, "key", key.as_bytes());
            text::insert_bytes(&mut object, "value", value.as_bytes());
            Json::Object(object)
        }
        Item::Document(id, document, _) => json!({"id": id.as_str(), "document": document}),
    }
}

fn item_row(item: &Item) -> Vec<Cell> {
    match item {
        Item::Pair(key, value) => {
            vec![Cell::Name(key.as_bytes().into()), Cell::Bytes(value.as_bytes().into())]
        }
        Item::Document(id, document, _) => {
            vec![Cell::Name(id.as_str().into()), Cell::Json(document.clone())]
        }
    }
}
