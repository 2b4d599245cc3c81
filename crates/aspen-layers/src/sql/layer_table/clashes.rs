//! Errors about names that stand for more than one field, default or table.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_core::SqlError;

use super::{ColumnSource, LayerTable, ReadRange, RowSource, spellings};
use crate::Namespace;
use crate::models::field_list::FieldList;
use crate::sql::json::{JsonField, field_names};

pub(super) struct NameClashes {
    table: String,
    /// Another table that the query names, which SQLite takes for this one.
    other_table: Option<String>,
    /// For each column that the query uses, a different field that has the column's name.
    fields: Vec<Option<OnceLock<String>>>,
    /// The column that shows a field `id`, or else the document's id.
    mixed_id: Option<usize>,
    /// Whether a decoded row had no such field.
    lacks_id: AtomicBool,
    /// A used field that a decoded row lacked, and whose default the models disagree on.
    unknown_default: OnceLock<String>,
}

impl NameClashes {
    pub(super) fn new(
        namespace: &Namespace,
        table: String,
        columns: &[(String, ColumnSource)],
        names: &BTreeSet<String>,
        read: ReadRange<'_>,
    ) -> Result<Self, SqlError> {
        let mut other_table = None;
        for spelling in spellings(names, &table).filter(|spelling| **spelling != table) {
            let found = RowSource::find(namespace, spelling, read)?.map(|(name, _)| name);
            other_table = other_table.or(found.filter(|name| *name != table));
        }
        let is_named = |name: &str| spellings(names, name).next().is_some();
        let is_used = |(name, source): &(String, _)| {
            is_named(name) || names.contains("*") && *source == ColumnSource::Field
        };
        let fields = columns.iter().map(|column| is_used(column).then(OnceLock::new)).collect();
        let mixed_id = columns.iter().position(|(name, source)| {
            is_named(name)
                && matches!(source, ColumnSource::FieldOrId | ColumnSource::FieldOrIntegerId)
        });
        let (lacks_id, unknown_default) = Default::default();
        Ok(Self { table, other_table, fields, mixed_id, lacks_id, unknown_default })
    }

    pub(super) fn note_unknown_default(&self, column: usize, field: &str) {
        if let Some(Some(_)) = self.fields.get(column) {
            self.unknown_default.get_or_init(|| field.to_owned());
        }
    }

    pub(super) fn note(&self, column: usize, field: &str) {
        if let Some(Some(clash)) = self.fields.get(column) {
            clash.get_or_init(|| field.to_owned());
        }
    }
}

impl LayerTable {
    /// Returns why a name in the query has no single meaning, by the rows that were decoded so far.
    pub fn ambiguity(&self) -> Option<String> {
        let NameClashes { table, other_table, fields, unknown_default, .. } = &self.clashes;
        let (id, whole) = self.rows.built_in_names();
        let of_field = fields.iter().enumerate().find_map(|(position, field)| {
            let (field, (column, source)) = (field.as_ref()?.get()?, &self.columns[position]);
            let is_built_in = self.is_reserved(position) || *source == ColumnSource::Whole;
            let problem = if *source == ColumnSource::Field {
                format!("SQL ignores case, and `{table}` has the fields `{column}` and `{field}`")
            } else if is_built_in {
                format!("the built-in column `{column}` of `{table}` hides the field `{field}`")
            } else {
                format!(
                    "`{column}` is the {id} of `{table}`, which `_{id}` always is, and also a \
                     field of some rows"
                )
            };
            Some(format!("{problem}; write _{whole} ->> '{field}' to read exactly that field"))
        });
        let of_default = unknown_default.get().map(|field| {
            format!(
                "some documents of `{table}` lack `{field}`, and its models have different \
                 defaults for it; store the field in them with a bulk change, or write \
                 _doc ->> '{field}'"
            )
        });
        of_field.or(of_default).or(other_table.as_ref().map(|other| {
            format!("SQL ignores case, so one query cannot use both `{table}` and `{other}`")
        }))
    }

    /// Like [`LayerTable::ambiguity`], for a column that the query has read.
    pub fn column_ambiguity(&self, column: usize) -> Option<String> {
        let NameClashes { table, mixed_id, lacks_id, .. } = &self.clashes;
        (*mixed_id == Some(column) && lacks_id.load(Ordering::Relaxed)).then(|| {
            let (column, _) = &self.columns[column];
            format!(
                "only some documents of `{table}` have a field `{column}`; write _doc ->> '{column}' for the field, or _id for the id"
            )
        })
    }

    /// Notes a row whose id stands in for a field that other rows have.
    pub(super) fn note_missing_id(&self, fields: &[JsonField<'_>]) {
        if let Some(column) = self.clashes.mixed_id
            && !fields.iter().any(|it| it.name.eq_ignore_ascii_case(&self.columns[column].0))
        {
            self.clashes.lacks_id.store(true, Ordering::Relaxed);
        }
    }

    /// Notes the clashes that a lookup may not meet in the rows that it reads.
    pub(super) fn note_listed_clashes(
        &self,
        list: &FieldList,
        names: &BTreeSet<String>,
        read: ReadRange<'_>,
    ) -> Result<(), SqlError> {
        // A name in another case than any field's could mean each of them.
        let is_meant =
            |field: &&String| spellings(names, field).any(|it| it == *field || list.accepts(it));
        for field in self.renamed.keys().filter(is_meant) {
            let Some(&position) = self.positions.get(&field.to_ascii_lowercase()) else { continue };
            let is_clash = if self.is_reserved(position) {
                !self.check_first_row(field, read)?
            } else {
                self.columns[position].0 != *field
            };
            if is_clash {
                self.clashes.note(position, field);
            }
        }
        Ok(())
    }

    /// Notes the clashes of the first row, and returns whether it has a field. A field `_id` that
    /// repeats the id is no clash.
    fn check_first_row(&self, field: &str, read: ReadRange<'_>) -> Result<bool, SqlError> {
        for range in self.ranges() {
            if let Some(entry) = read(range, 1)?.pop() {
                self.row(&entry, read)?;
                let (_, json) = self.rows.decode(&entry, read)?;
                return Ok(field_names(&json).any(|name| name == field));
            }
        }
        Ok(true)
    }
}
