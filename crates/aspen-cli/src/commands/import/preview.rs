//! The output of `aspen import --dry-run`.

use aspen_core::runtime;
use serde_json::{Map, Value as Json, json};
use tokio::sync::mpsc;

use super::replaced_text;
use crate::exit::CliError;
use crate::import::{self, CheckedInput, Event, ImportOptions, Item, Position};
use crate::output::{Cell, Output};
use crate::reader::Input;
use crate::text;

/// How many records `--dry-run` shows.
const SHOWN_RECORDS: usize = 10;

/// Shows what an import would write.
pub(super) async fn preview(
    input: Input,
    options: ImportOptions,
    output: &mut Output,
) -> Result<(), CliError> {
    let columns = if options.documents.is_some() { ["id", "document"] } else { ["key", "value"] };
    let table = options.documents.as_ref().and_then(|import| import.table.clone());
    let (sender, mut remarks) = mpsc::channel(1);
    let read = move || {
        import::check(input.source, &options, Some(SHOWN_RECORDS), &mut |event| {
            let remarks = match event {
                Event::Skipped(line) => (vec![format!("would leave out {line}")], 0),
                Event::Warned { warnings, replaced } => (warnings.to_vec(), replaced),
                Event::Done(_) => return Ok(()),
            };
            sender.blocking_send(remarks).map_err(|_| CliError::PipeClosed)
        })
    };
    let (reading, mut replaced) = (runtime::spawn(runtime::spawn_blocking(read)), 0);
    while let Some((warnings, more)) = remarks.recv().await {
        warnings.iter().for_each(|warning| output.remark(warning));
        replaced += more;
    }
    let checked = reading.await.map_err(std::io::Error::other).and_then(|checked| checked);
    let CheckedInput { end, first } = checked.map_err(CliError::io("reader"))??;
    if output.is_json() {
        let first: Vec<Json> = first.iter().map(item_json).collect();
        let Position { records, skipped, .. } = end;
        let mut shown =
            json!({"records": records, "skipped": skipped, "replaced": replaced, "first": first});
        if let Some(table) = &table {
            shown["columns"] = table
                .schema
                .columns()
                .map(|(name, kind)| json!({"name": name, "type": kind.to_string()}))
                .collect();
        }
        return output.json(&shown);
    }
    if let Some(table) = &table {
        output.table(
            &["column", "type"],
            table.schema.columns().map(|(name, kind)| vec![name.to_owned(), kind.to_string()]),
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
