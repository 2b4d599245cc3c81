//! Exports a collection as a table. The first pass finds the columns, and the second writes rows.

use std::borrow::Cow;
use std::io::Write;

use aspen_layers::document::Collection;
use aspen_layers::document::tabular::FieldSurvey;
use aspen_layers::query::Query;
use aspen_txn::Snapshot;
use futures_util::TryStreamExt;

use super::{Exported, failed};
use crate::ImportError;
use crate::format::{TableOptions, write_row};
use crate::import::ID_COLUMN;
use crate::text::shell_word;
use crate::total_row::is_label;

pub struct TableExport {
    pub collection: Collection,
    pub options: TableOptions,
    pub has_ids: bool,
}

impl TableExport {
    pub async fn write(
        &self,
        snapshot: &Snapshot,
        sink: &mut dyn Write,
        observe: &mut dyn FnMut(u64),
        note: fn(String),
    ) -> Result<Exported, ImportError> {
        let (mut fields, mut has_total_label) = (FieldSurvey::default(), false);
        let mut found = self.collection.find(snapshot, Query::default()).await?;
        while let Some(document) = found.try_next().await? {
            let value = document.value()?;
            let texts = value.as_object().into_iter().flatten().filter_map(|(_, it)| it.as_str());
            has_total_label |= texts.chain([document.id().as_str()]).any(is_label);
            fields.add(document.id(), &value)?;
        }
        let id_column = (self.has_ids && fields.id_field().is_none()).then_some(ID_COLUMN);
        if fields.names().any(|name| Some(name) == id_column) {
            return Err(ImportError::Invalid(format!(
                "the field {ID_COLUMN} is not the id; pass --no-ids or --format jsonl"
            )));
        }
        if self.options.is_for_spreadsheets {
            sink.write_all("\u{feff}".as_bytes()).map_err(failed())?;
        } else if let Some(hint) = import_hint(&fields, self.options.separator, has_total_label) {
            note(hint);
        }
        self.write_row(id_column.into_iter().chain(fields.names()).map(Cow::from), sink)?;

        let mut exported = Exported::default();
        let mut found = self.collection.find(snapshot, Query::default()).await?;
        while let Some(document) = found.try_next().await? {
            let (id, value) = (document.id().as_str(), document.value()?);
            let cells = id_column.map(|_| id.into()).into_iter().chain(fields.cells(&value));
            self.write_row(cells, sink).map_err(|error| error.at(format!("document {id}")))?;
            exported.records += 1;
            observe(exported.records);
        }
        sink.flush().map_err(failed())?;
        Ok(exported)
    }

    fn write_row<'a>(
        &self,
        cells: impl Iterator<Item = Cow<'a, str>>,
        sink: &mut dyn Write,
    ) -> Result<(), ImportError> {
        let mut row = Vec::new();
        write_row(cells.map(Cow::into_owned), self.options, &mut row)
            .map_err(|error| ImportError::Invalid(error.to_string()))?;
        sink.write_all(&row).map_err(failed())
    }
}

/// Names the flags that restore the ids and types, since a table cannot record them.
fn import_hint(fields: &FieldSurvey, separator: u8, has_total_label: bool) -> Option<String> {
    let id = fields.id_field().map(|name| format!(" --id-column {}", shell_word(name)));
    let types = fields
        .undetectable_types()
        .map(|(name, kind)| format!(" --type {}", shell_word(&format!("{name}={kind}"))));
    let mut flags: String = id.into_iter().chain(types).collect();
    if fields.names().count() == 1 {
        flags += &format!(" --separator {}", shell_word(&char::from(separator).to_string()));
    }
    if has_total_label {
        flags += " --total-row keep";
    }
    if separator == b';' {
        flags += " --decimal-point";
    }
    (!flags.is_empty()).then(|| format!("to import this table again, pass{flags}"))
}
