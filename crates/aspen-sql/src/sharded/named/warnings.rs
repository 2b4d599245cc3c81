//! Warnings about results that are valid in SQLite, but probably not what the author meant.
//!
//! The check for mixed types covers a column that is compared directly with a literal, a parameter,
//! another column or simple arithmetic, also after one renaming with `AS`. Of a list or range, it
//! checks the first value. With an index, it samples the entries of the other type. It does not
//! follow other expressions, nor cover `NATURAL JOIN`, `ORDER BY`, `min` or `max`.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::text::{
    NUMBER, NUMERIC_TEXT, QueryText, SimpleComparison, SqlToken, TEXT, type_flags,
};
use super::ValueRange;
use super::open_table::OpenTable;
use crate::run::value_ref;

/// The most warnings in a reply.
const SQL_WARNINGS_MAX: usize = 16;

/// A column that the query compares with something.
struct ComparedColumn<'a> {
    table: &'a str,
    aliases: BTreeSet<&'a SqlToken>,
    /// Whether a subquery may return it under its own name.
    is_passed_on: bool,
    name: String,
    types: u8,
    /// Whether SQLite converts a constant to text before it compares.
    has_text_affinity: bool,
}

pub(super) fn collect(tables: &[Arc<OpenTable>], text: &QueryText) -> Vec<String> {
    // A table's own column takes precedence over an alias.
    let comparisons =
        text.comparisons_of_sources(|alias| !tables.iter().any(|table| table.has_column(alias)));
    let (mut warnings, mut columns) = (BTreeSet::new(), Vec::new());
    for table in tables {
        warnings.extend(table.rows.warnings());
        let is_read = |column: &usize| table.types[*column].load(Ordering::Relaxed) != 0;
        let read = (0..table.types.len()).filter(is_read);
        warnings.extend(read.filter_map(|column| table.rows.column_warning(column)));
        warnings.extend(omitted_field(table, text));
        columns.extend(compared_columns(table, text, &comparisons));
    }
    let names =
        tables.iter().map(|table| table.name.as_str()).chain(["kv", "kv_raw", "kv_history"]);
    let aliases: BTreeSet<_> = names.flat_map(|name| text.aliases(name)).collect();
    warnings.extend(comparisons.iter().filter_map(|pair| mixed_types(pair, &columns, &aliases)));
    warnings.into_iter().take(SQL_WARNINGS_MAX).collect()
}

fn omitted_field(table: &OpenTable, text: &QueryText) -> Option<String> {
    // The name may have resolved to a column in another case, to an alias or to an outer table.
    let is_missed =
        |field: &String| text.has_star() || table.has_column(field) || text.uses_unqualified(field);
    let field = table.omitted_fields().into_iter().find(is_missed)?;
    Some(format!(
        "some rows of `{}` have fields that are not columns in this query, such as `{field}`; \
         read them from _doc or _value with ->>",
        table.name
    ))
}

fn compared_columns<'a>(
    table: &'a OpenTable,
    text: &'a QueryText,
    comparisons: &[SimpleComparison],
) -> Vec<ComparedColumn<'a>> {
    let columns = table.columns().into_iter().zip(&table.types);
    columns
        .filter(|((name, _), _)| comparisons.iter().any(|pair| pair.left.is(&[name.as_str()])))
        .map(|((name, declared), types)| ComparedColumn {
            table: &table.name,
            aliases: text.aliases(&table.name),
            is_passed_on: text.shares_names && !text.defines(&name),
            name,
            types: types.load(Ordering::Relaxed),
            has_text_affinity: declared.starts_with("TEXT"),
        })
        .collect()
}

/// Returns the values that [`mixed_types`] warns about in a column that is searched for a range.
pub(super) fn mismatched_values((low, high): &ValueRange) -> Option<ValueRange> {
    let operand = [low, high].into_iter().find_map(|bound| match bound {
        Included(value) | Excluded(value) => Some(value),
        Unbounded => None,
    })?;
    let (types, is_ordering) = (type_flags(value_ref(operand)), low != high);
    match types {
        NUMBER if is_ordering => Some((Included("".into()), Unbounded)),
        // Signs sort just before the digits, and a colon follows them.
        NUMBER => Some((Included("+".into()), Excluded(":".into()))),
        _ => (types & text_types(is_ordering) != 0).then(|| (Unbounded, Excluded("".into()))),
    }
}

/// Nobody expects a word to equal a number, but it is also greater than every number.
fn text_types(is_ordering: bool) -> u8 {
    if is_ordering { TEXT } else { NUMERIC_TEXT }
}

/// Warns if the left operand is text and the right one is a number.
fn mixed_types(
    pair: &SimpleComparison,
    columns: &[ComparedColumn<'_>],
    all_aliases: &BTreeSet<&SqlToken>,
) -> Option<String> {
    let column = |token: &SqlToken, types: u8| {
        columns
            .iter()
            .find(|column| column.types & types != 0 && column.is_named(token, all_aliases))
    };
    let is_constant = |token: &SqlToken, types: u8| match token {
        SqlToken::Literal(found) | SqlToken::Parameter(found) => found & types != 0,
        SqlToken::Name(..) | SqlToken::Symbol(_) => false,
    };
    let text_types = text_types(pair.is_ordering);
    let numbers = column(&pair.right, NUMBER);
    if is_constant(&pair.left, text_types) {
        let ComparedColumn { table, name, .. } = numbers?;
        return Some(format!(
            "column `{name}` of `{table}` holds numbers, but the query compares it with text; \
             compare it with a number instead"
        ));
    }
    let ComparedColumn { table, name, has_text_affinity, .. } = column(&pair.left, text_types)?;
    let is_converted = *has_text_affinity && !pair.is_ordering;
    (numbers.is_some() || is_constant(&pair.right, NUMBER) && !is_converted).then(|| {
        format!(
            "column `{name}` of `{table}` holds text, but the query compares it with a number; \
             write CAST(\"{name}\" AS NUMERIC) to compare by value"
        )
    })
}

impl ComparedColumn<'_> {
    /// A qualifier that is no alias of any table is taken for a subquery.
    fn is_named(&self, token: &SqlToken, all_aliases: &BTreeSet<&SqlToken>) -> bool {
        let SqlToken::Name(name, qualifier) = token else { return false };
        let is_alias = |word: &str| {
            self.aliases.iter().any(|alias| alias.is(&[word]))
                || self.is_passed_on && !all_aliases.iter().any(|alias| alias.is(&[word]))
        };
        name.eq_ignore_ascii_case(&self.name) && qualifier.as_deref().is_none_or(is_alias)
    }
}
