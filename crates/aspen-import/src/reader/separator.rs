//! The character between the cells of a table, found by its first rows.

use super::input::Input;
use super::line_reader::LineEnds;
use super::record_reader::{Content, Layout, RecordReader};
use super::row::TableStyle;
use super::row_parser::TextError;

/// The separators that spreadsheets write, with their names.
const SEPARATORS: [(u8, &str); 3] = [(b',', "commas"), (b';', "semicolons"), (b'\t', "tabs")];

/// How many rows are looked at.
const ROWS: usize = 1_000;

/// Whether the first line tells spreadsheets the separator (`sep=;`).
pub(super) fn is_hint(line: &[u8]) -> bool {
    hint(line).is_some()
}

fn hint(line: &[u8]) -> Option<u8> {
    match line.strip_prefix(b"sep=")? {
        [separator] => Some(*separator),
        _ => None,
    }
}

/// How the rows look with one of the separators.
struct Candidate {
    separator: u8,
    name: &'static str,
    /// Whether it separates cells of the first row, which often names the columns.
    is_in_first: bool,
    /// How many of a thousand rows it separates.
    per_mille: usize,
    /// Whether these all have the same number of cells.
    is_regular: bool,
}

/// Finds the separator: the one in the first row. If there are several, it is the one by which all
/// rows have the same number of cells.
///
/// # Errors
/// Says what was seen when that does not decide.
pub(crate) fn find_separator(input: &Input, style: TableStyle) -> Result<u8, String> {
    let ends = LineEnds::of(&input.start);
    let first = input.start.split(|byte| matches!(byte, b'\n' | b'\r')).next();
    if let Some(separator) = first.and_then(hint) {
        return Ok(separator);
    }
    let candidates = |is_strict| {
        SEPARATORS.map(|(separator, name)| {
            let layout = Layout::Table(ends, TableStyle { separator, ..style });
            candidate(separator, name, &widths(input, layout, is_strict))
        })
    };
    // Quotes in the middle of a cell are a sign that it is none, if there is another separator.
    let strict = candidates(true);
    let is_found = strict.iter().any(|it| it.is_in_first);
    let candidates = if is_found { strict } else { candidates(false) };
    let in_first: Vec<_> = candidates.iter().filter(|it| it.is_in_first).collect();
    let regular: Vec<_> = in_first.iter().copied().filter(|it| it.is_regular).collect();
    let found = match (&in_first[..], &regular[..]) {
        ([], _) if is_piped(input, TableStyle { separator: b'|', ..style }) => return Ok(b'|'),
        // There is one column only, and the first record says so.
        ([], _) => return Ok(SEPARATORS[0].0),
        ([one], _) | (_, [one]) => one,
        _ => {
            let names: Vec<_> = in_first.iter().map(|it| it.name).collect();
            return Err(format!("its first row has {}: {SAY_WHICH}", names.join(" and ")));
        }
    };
    match candidates.iter().find(|it| it.per_mille > found.per_mille) {
        None => Ok(found.separator),
        Some(other) => Err(format!(
            "its first row has {}, but more rows have {}: {SAY_WHICH}; --skip-lines N skips \
             lines above the table",
            found.name, other.name
        )),
    }
}

/// Returns whether a header and all rows have the same number of `|`. Markdown begins with one.
fn is_piped(input: &Input, style: TableStyle) -> bool {
    if !style.has_header || input.start.starts_with(b"|") {
        return false;
    }
    let widths = widths(input, Layout::Table(LineEnds::of(&input.start), style), false);
    widths.len() > 1 && widths.iter().all(|it| *it > 1 && *it == widths[0])
}

/// Returns the separator of most rows, unless the first two rows agree on one.
pub(crate) fn likely_separator(input: &Input, style: TableStyle) -> u8 {
    let ends = LineEnds::of(&input.start);
    let widths =
        |separator| widths(input, Layout::Table(ends, TableStyle { separator, ..style }), false);
    let found = find_separator(input, style).ok();
    let agreed = found.filter(|found| widths(*found).iter().take(2).all(|width| *width > 1));
    let commonest = || {
        // Ties go to the last, because commas also occur in numbers.
        let all = found.into_iter().chain(SEPARATORS.map(|(separator, _)| separator));
        all.max_by_key(|separator| candidate(*separator, "", &widths(*separator)).per_mille)
    };
    agreed.or_else(commonest).unwrap_or(style.separator)
}

/// Whether every cell behind a separator begins with a space: a habit of writing, not a part of the
/// cells, if the names of the columns have it too.
pub(crate) fn is_spaced(input: &Input, layout: Layout) -> bool {
    let mut reader = RecordReader::new(&input.start[..], layout, input.start.len(), (0, 0));
    let (mut rows, mut is_spaced) = (0, true);
    while is_spaced
        && rows < ROWS
        && let Ok(Some(record)) = reader.next()
    {
        rows += 1;
        is_spaced = match record.content {
            Ok(Content::Row(row)) if rows == 1 && row.width() == 1 => false,
            Ok(Content::Row(row)) => row.cells().skip(1).all(|cell| cell.starts_with(' ')),
            Err(TextError::SpaceBeforeQuote) => true,
            _ => !input.is_whole,
        };
    }
    is_spaced && rows > 1
}

const SAY_WHICH: &str = "specify the column separator: --separator , or ';' or tab";

fn candidate(separator: u8, name: &'static str, widths: &[usize]) -> Candidate {
    let separated: Vec<usize> = widths.iter().copied().filter(|width| *width > 1).collect();
    Candidate {
        separator,
        name,
        is_in_first: widths.first().is_some_and(|width| *width > 1),
        per_mille: separated.len() * 1_000 / widths.len().max(1),
        is_regular: separated.windows(2).all(|pair| pair[0] == pair[1]),
    }
}

/// How many cells each of the first rows has: none where it is no row.
fn widths(input: &Input, layout: Layout, is_strict: bool) -> Vec<usize> {
    let mut reader = RecordReader::new(&input.start[..], layout, input.start.len(), (0, 0));
    if is_strict {
        reader = reader.strict();
    }
    let mut widths = Vec::new();
    while widths.len() < ROWS
        && let Ok(Some(record)) = reader.next()
    {
        let is_cut = !input.is_whole && reader.bytes() == input.start.len() as u64;
        match record.content {
            _ if is_cut && !widths.is_empty() => {}
            Err(TextError::UnclosedQuote { .. }) if !input.is_whole => break,
            Ok(Content::Row(row)) => widths.push(row.len()),
            _ => widths.push(0),
        }
    }
    widths
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    fn found(text: &str) -> Result<u8, String> {
        let start = text.as_bytes().to_vec();
        let source = Box::new(std::io::empty());
        find_separator(&Input { source, start, is_whole: true, file_bytes: None }, TableStyle::CSV)
    }

    #[test]
    fn the_first_row_tells_the_separator() {
        for (text, separator) in [
            ("key,value\na,1;2\nb,3;4\n", b','),
            ("Artikel;Preis\nSchraube, verzinkt;0,05\nDichtung;1,20\n", b';'),
            ("\"a, b; c\"\t1\n", b'\t'),
            ("a;\"b, c\"\n", b';'),
            ("a;5\" disk\n", b';'),
            ("sep=;\r\na,b;1\r\n", b';'),
            ("key;value\na;\"{\n1,2,\n3,4\n}\"\n", b';'),
            // Without names, by the number of cells.
            ("M4;Schraube, verzinkt;0,05\nM5;Dichtung;1,20\n", b';'),
            ("one\n", b','),
            ("", b','),
        ] {
            assert_eq!(found(text), Ok(separator), "{text}");
        }
    }

    #[test]
    fn spaces_behind_every_separator_are_a_habit() {
        let is_spaced = |text: &str| {
            let (start, source) = (text.as_bytes().to_vec(), Box::new(std::io::empty()));
            let style = TableStyle::CSV;
            let input = Input { source, start, is_whole: true, file_bytes: None };
            is_spaced(&input, Layout::Table(LineEnds::Feed, style))
        };
        assert!(is_spaced("key, value\na, 1\nb, \"x, y\"\n"));
        assert!(!is_spaced("key,value\na, 1\n") && !is_spaced("key, value\n"));
        assert!(!is_spaced("only\n a \nb\n"));
    }

    #[test]
    fn what_does_not_decide_is_named() {
        let both = found("M4;0,05\nM5;0,08\n").unwrap_err();
        assert!(both.contains("commas and semicolons") && both.contains("--separator"), "{both}");
        let title = found("Stock, March\nArticle;Price\nM4;5\nM5;8\n").unwrap_err();
        assert!(title.contains("has commas, but more rows have semicolons"), "{title}");
    }
}
