//! Finds why a result that is valid in SQLite would be wrong, so that the query fails instead.
//!
//! The check for mixed types covers a column that is compared directly with a literal, a parameter,
//! another column or simple arithmetic, also after one renaming with `AS`. Of a list or range, it
//! checks the first value. With an index, it samples the entries of the other type. It does not
//! follow other expressions, nor cover `NATURAL JOIN`.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use aspen_core::SqlValue;

use super::super::text::{
    DECIMAL_TEXT, ISO_TIME, NESTED, NO_NUMBER, NUMBER, NUMERIC_TEXT, QueryText, SQLITE_TIME,
    SimpleComparison, SqlToken, TEXT, WORD, is_one_of, type_flags,
};
use super::ValueRange;
use super::open_table::OpenTable;
use crate::run::value_ref;

/// A column that the query compares with something.
struct ComparedColumn<'a> {
    table: &'a str,
    aliases: BTreeSet<&'a SqlToken>,
    /// Whether a subquery may return it under its own name.
    is_passed_on: bool,
    name: String,
    types: u16,
    /// Whether SQLite converts a constant to text before it compares.
    has_text_affinity: bool,
    holds_times: bool,
}

pub(super) fn find(tables: &[Arc<OpenTable>], text: &QueryText) -> Option<String> {
    // A table's own column takes precedence over an alias.
    let comparisons =
        text.comparisons_of_sources(|alias| !tables.iter().any(|table| table.has_column(alias)));
    let mut columns = Vec::new();
    for table in tables {
        let is_read = |column: &usize| table.types[*column].load(Ordering::Relaxed) != 0;
        let mut read = (0..table.types.len()).filter(is_read);
        let of_column = || read.find_map(|column| table.rows.column_ambiguity(column));
        if let Some(found) =
            table.rows.ambiguity().or_else(of_column).or_else(|| omitted_field(table))
        {
            return Some(found);
        }
        columns.extend(compared_columns(table, text, &comparisons));
    }
    // Such a query knows that a column has several types.
    if text.names.iter().any(|name| is_one_of(name, &["typeof", "json_type"])) {
        return None;
    }
    if let Some(digits) = text.rounded_integer.as_ref().filter(|_| !tables.is_empty()) {
        return Some(format!(
            "SQLite would round the integer {digits}; write '{digits}' to test a column for \
             equality, or {digits}.0 for a float"
        ));
    }
    let of_values = |table: &Arc<OpenTable>| {
        let sorted = sorted_as_text(table, text).or_else(|| word_as_maximum(table, text));
        sorted.or_else(|| table.path_mismatch.get().cloned())
    };
    if let Some(found) = tables.iter().find_map(of_values) {
        return Some(found);
    }
    let names =
        tables.iter().map(|table| table.name.as_str()).chain(["kv", "kv_raw", "kv_history"]);
    let aliases: BTreeSet<_> = names.flat_map(|name| text.aliases(name)).collect();
    comparisons.iter().find_map(|pair| {
        mixed_types(pair, &columns, &aliases).or_else(|| nested_as_text(pair, &columns, &aliases))
    })
}

/// Refuses to compare a single value with the text of a whole array or object. `tags != 'keep'`
/// would select `["keep"]`.
fn nested_as_text(
    pair: &SimpleComparison,
    columns: &[ComparedColumn<'_>],
    all_aliases: &BTreeSet<&SqlToken>,
) -> Option<String> {
    let (SqlToken::Literal(flags) | SqlToken::Parameter(flags)) = pair.right else { return None };
    (flags != 0 && flags & NESTED == 0).then_some(())?;
    let ComparedColumn { table, name, .. } =
        columns.iter().find(|it| it.types & NESTED != 0 && it.is_named(&pair.left, all_aliases))?;
    Some(format!(
        "column `{name}` of `{table}` holds arrays or objects, but the query compares it with a \
         single value; search an array with … IN (SELECT value FROM json_each(\"{name}\")), or \
         take a field with ->>"
    ))
}

/// Refuses to sort decimals or times by their text.
fn sorted_as_text(table: &OpenTable, text: &QueryText) -> Option<String> {
    if let Some(path) = text.sorted.paths.iter().find(|path| table.rows.has_kind_at(path)) {
        return Some(format!(
            "`->>` returns `{path}` of `{}` as it is stored, which may not compare by value; pass \
             it to CAST(… AS NUMERIC) or unixepoch(…, 'subsec'), or name its column if it has one",
            table.name
        ));
    }
    let flags = |types: &AtomicU16| types.load(Ordering::Relaxed);
    if table.types.iter().all(|types| flags(types) & DECIMAL_TEXT == 0) {
        return None;
    }
    let mut columns = table.columns().into_iter().zip(&table.types);
    let ((name, _), _) = columns.find(|((name, declared), types)| {
        // Beside numbers, such text is a long decimal. Alone, it may be a version.
        let is_mixed = flags(types) & NUMBER != 0;
        let terms = if is_mixed { &text.sorted.used } else { &text.sorted.sorted };
        flags(types) & DECIMAL_TEXT != 0
            && !declared.starts_with("TEXT")
            && terms.contains(&name.to_lowercase())
            && !text.defines(name)
    })?;
    Some(decimals_as_text(&table.name, &name))
}

/// Refuses a maximum of numbers that meets a word, which is above every number.
fn word_as_maximum(table: &OpenTable, text: &QueryText) -> Option<String> {
    let has_text = |types: &AtomicU16| types.load(Ordering::Relaxed) & NO_NUMBER != 0;
    if text.sorted.maximized.is_empty() || !table.types.iter().any(has_text) {
        return None;
    }
    let mut columns = table.columns().into_iter().zip(&table.types).enumerate();
    let (_, ((name, _), _)) = columns.find(|(at, ((name, _), types))| {
        let is_numeric = types.load(Ordering::Relaxed) & NUMBER != 0
            || table.rows.has_kind_at(name) && table.rows.collation(*at).is_none();
        has_text(types)
            && is_numeric
            && text.sorted.maximized.contains(&name.to_lowercase())
            // Such a comparison may leave the text out.
            && !text.comparisons.iter().any(|it| it.left.is(&[name]))
            && !text.defines(name)
    })?;
    Some(format!(
        "column `{name}` of `{}` holds text that is no number, which would be its \
         maximum; add WHERE typeof(\"{name}\") != 'text' to leave it out",
        table.name
    ))
}

fn decimals_as_text(table: &str, name: &str) -> String {
    format!(
        "column `{name}` of `{table}` holds large integers or decimals as text, which does not \
         sort by value; write CAST(\"{name}\" AS NUMERIC), which keeps 15 digits, or \
         CAST(\"{name}\" AS TEXT)"
    )
}

fn omitted_field(table: &OpenTable) -> Option<String> {
    let field = table.missed_fields().into_iter().next()?;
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
    let columns = table.columns().into_iter().zip(&table.types).enumerate();
    columns
        .filter(|(_, ((name, _), _))| comparisons.iter().any(|it| it.left.is(&[name.as_str()])))
        .map(|(at, ((name, declared), types))| ComparedColumn {
            table: &table.name,
            aliases: text.aliases(&table.name),
            is_passed_on: text.shares_names && !text.defines(&name),
            name,
            types: types.load(Ordering::Relaxed)
                & table.rows.collation(at).map_or(!0, |_| !ISO_TIME)
                & if table.rows.is_id(at) { !NESTED } else { !0 },
            holds_times: table.rows.collation(at).is_some_and(|(name, _)| name.ends_with("time")),
            has_text_affinity: declared.starts_with("TEXT"),
        })
        .collect()
}

/// Returns the values that [`mixed_types`] refuses in a column that is searched for a range.
pub(super) fn mismatched_values((low, high): &ValueRange) -> Option<ValueRange> {
    let operand = [low, high].into_iter().find_map(|bound| match bound {
        Included(value) | Excluded(value) => Some(value),
        Unbounded => None,
    })?;
    let (types, is_ordering) = (type_flags(value_ref(operand)), low != high);
    match types {
        _ if let SqlValue::Text(time) = operand
            && types & SQLITE_TIME != 0 =>
        {
            let (day, _) = time.split_once(' ')?;
            Some((Included(format!("{day}T").into()), Excluded(format!("{day}U").into())))
        }
        NUMBER if is_ordering => Some((Included("".into()), Unbounded)),
        // Signs sort just before the digits, and a colon follows them.
        NUMBER => Some((Included("+".into()), Excluded(":".into()))),
        _ => {
            is_mistaken_beside_numbers(types, is_ordering).then(|| (Unbounded, Excluded("".into())))
        }
    }
}

/// Nobody expects a word to equal a number, but it is also greater than every number.
pub(super) fn text_types(is_ordering: bool) -> u16 {
    if is_ordering { TEXT } else { NUMERIC_TEXT }
}

/// Returns whether a constant with these type flags must not be compared with numbers.
pub(super) fn is_mistaken_beside_numbers(types: u16, is_ordering: bool) -> bool {
    types & (text_types(is_ordering) | ISO_TIME) != 0
}

/// Refuses text on the left and a number on the right, and two times of different formats.
fn mixed_types(
    pair: &SimpleComparison,
    columns: &[ComparedColumn<'_>],
    all_aliases: &BTreeSet<&SqlToken>,
) -> Option<String> {
    let column = |token: &SqlToken, types: u16| {
        columns
            .iter()
            .find(|column| column.types & types != 0 && column.is_named(token, all_aliases))
    };
    let is_constant = |token: &SqlToken, types: u16| match token {
        SqlToken::Literal(found) | SqlToken::Parameter(found) => found & types != 0,
        SqlToken::Name(..) | SqlToken::Symbol(_) => false,
    };
    if let Some(ComparedColumn { table, name, .. }) = column(&pair.left, ISO_TIME)
        && (is_constant(&pair.right, SQLITE_TIME) || column(&pair.right, SQLITE_TIME).is_some())
    {
        return Some(format!(
            "column `{name}` of `{table}` holds times as text, but the query compares it with a \
             time in SQLite's format; declare the field's kind, or write datetime(\"{name}\")"
        ));
    }
    if let Some(ComparedColumn { table, name, .. }) =
        column(&pair.left, !0).filter(|it| it.holds_times)
        && is_constant(&pair.right, WORD)
    {
        return Some(format!(
            "column `{name}` of `{table}` holds times, but the query compares it with other text; \
             write a time such as '2030-01-01T12:00:00Z'"
        ));
    }
    if let Some(found) = column(&pair.left, DECIMAL_TEXT).filter(|it| !it.has_text_affinity)
        && pair.is_ordering
        && is_constant(&pair.right, NUMERIC_TEXT | DECIMAL_TEXT)
    {
        return Some(decimals_as_text(found.table, &found.name));
    }
    let text_types = text_types(pair.is_ordering);
    let numbers = column(&pair.right, NUMBER);
    if let SqlToken::Literal(types) | SqlToken::Parameter(types) = pair.left
        && is_mistaken_beside_numbers(types, pair.is_ordering)
    {
        let ComparedColumn { table, name, .. } = numbers?;
        return Some(format!(
            "column `{name}` of `{table}` holds numbers, but the query compares it with text; \
             compare it with a number instead"
        ));
    }
    let ComparedColumn { table, name, has_text_affinity, types, .. } =
        column(&pair.left, text_types)?;
    let is_converted = *has_text_affinity && !pair.is_ordering;
    (numbers.is_some() || is_constant(&pair.right, NUMBER) && !is_converted).then(|| {
        format!(
            "column `{name}` of `{table}` holds text, but the query compares it with a number; \
             {}",
            advice(&format!("\"{name}\""), *types)
        )
    })
}

/// Says how to compare a term that has these type flags with a number.
pub(super) fn advice(term: &str, types: u16) -> String {
    match types & NO_NUMBER {
        0 => format!("write CAST({term} AS NUMERIC) to compare by value"),
        _ => format!(
            "add typeof({term}) != 'text' to leave the text out, or write CAST({term} AS NUMERIC), \
             which reads a word as 0"
        ),
    }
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
