//! Finds the titles and comments above a table's header.

use super::names::{is_common_name, is_header, is_value};
use super::{DialectRequest, SAMPLED_ROWS, table};
use crate::reader::{Content, Input, Row, TableStyle};
use crate::text::excerpt;

/// A row below the first that seems to be the header.
struct LaterHeader {
    line: u64,
    row: Row,
    /// Whether it has words above a column of values.
    has_names: bool,
    /// Whether the lines above it clearly are titles or comments.
    is_certain: bool,
}

/// Returns the number of lines above the header.
///
/// # Errors
/// If it is unclear which row is the header.
pub(super) fn lines_to_skip(
    request: &DialectRequest<'_>,
    input: &Input,
    warnings: &mut Vec<String>,
) -> Result<u64, String> {
    let Some(LaterHeader { line, row, has_names, is_certain }) = later_header(request, input)
    else {
        return Ok(0);
    };
    let (numbers, rows) = numbered_rows(input, request.with_separator(input, request.style()));
    let first = rows.first().cloned().unwrap_or_default();
    let is_comment = first.cell(0).starts_with("# ");
    // A first row that has a name for every cell stays the header.
    let fits = !rows.is_empty()
        && below_wide_titles(&numbers, &rows).is_none()
        && rows.iter().chain([&row]).all(|row| row.filled_width() <= first.width());
    let lines = line - 1;
    let names = excerpt(row.filled().collect::<Vec<_>>().join(", ").as_bytes(), 60);
    if is_certain && (!fits || (is_comment && has_names)) {
        warnings.push(format!(
            "the header is line {line} ({names}), and the lines above it are skipped; \
             --skip-lines N changes that"
        ));
        return Ok(lines);
    }
    let advice = format!(
        "there may be lines above the header; pass --skip-lines {lines} if the table begins at \
         line {line} ({names})"
    );
    if fits || request.is_lenient || request.options.extra_columns || request.options.row_names {
        warnings.extend((has_names || is_comment || !fits).then_some(advice));
        return Ok(0);
    }
    let is_single = first.len() == 1 && request.is_for_documents;
    let single = if is_single { " --separator none if it has one column," } else { "" };
    Err(format!("{advice},{single} or --extra-columns if the first row names only some columns"))
}

fn later_header(request: &DialectRequest<'_>, input: &Input) -> Option<LaterHeader> {
    let style = request.style();
    let commented = TableStyle { comment: style.comment.or(Some(b'#')), ..style };
    let start = input.sample(table(input, commented)).next()?.line;
    let style = request.with_separator(input, TableStyle { skipped_lines: start - 1, ..style });
    let (lines, rows) = numbered_rows(input, style);
    let (index, is_certain) = below_titles(&lines, &rows)?;
    let has_names = is_header(&rows[index], &rows[index + 1..]);

    let (above_lines, above) =
        numbered_rows(input, TableStyle { skipped_lines: 0, has_quotes: false, ..style });
    let comments = above_lines.iter().take_while(|line| **line < start).count();
    // Some programs write the header as the last comment, and some columns are named `#`.
    let is_as_wide = |row: &&Row| !has_names && row.width() >= rows[index].width();
    let header = comments - above[..comments].iter().rev().take_while(is_as_wide).count();
    if header < comments {
        let (line, row) = (above_lines[header], above[header].clone());
        let is_certain = header + 1 == comments
            && row.len() == rows[index].len()
            && rows[index].filled().any(is_value);
        return (header > 0).then_some(LaterHeader { line, row, has_names, is_certain });
    }
    let (line, row) = (lines[index], rows[index].clone());
    (comments + index > 0).then_some(LaterHeader { line, row, has_names, is_certain })
}

/// Returns the index of the first row that is not a title, and whether that is certain.
fn below_titles(lines: &[u64], rows: &[Row]) -> Option<(usize, bool)> {
    let first = rows.first()?;
    if let Some(found) = below_wide_titles(lines, rows) {
        return Some(found);
    }
    let mut counts: Vec<usize> = rows.iter().map(|row| row.filled().count()).collect();
    counts.sort_unstable();
    let usual = counts[counts.len() * 3 / 4];
    let dense = rows.iter().position(|row| 2 * row.filled().count() > usual).unwrap_or(0);
    let has_names = |index: usize| is_header(&rows[index], &rows[index + 1..]);
    if dense == 0 {
        // A title can have separators of its own. A few wide rows rather have unquoted ones.
        let is_wider = |row: &Row| row.filled_width() > first.width();
        let wider = rows.iter().position(is_wider).filter(|_| usual > first.width());
        return Some(
            wider.filter(|index| has_names(*index)).map_or((0, true), |index| (index, false)),
        );
    }
    if first.width() > 1 && has_names(0) && !has_names(dense) {
        return Some((0, true));
    }
    let row = &rows[dense];
    let is_set_apart = lines[dense] > lines[dense - 1] + 1 && !row.filled().any(is_value);
    // Other rows may be the second row of a header, or a single column with commas.
    let is_complete = row.filled().count() == row.width();
    let is_prose = row.cell(1).starts_with(' ');
    Some((dense, (has_names(dense) || is_set_apart) && is_complete && !is_prose))
}

/// Like [`below_titles`], for titles such as `Sales, March 2026` that have as many cells as the
/// table. Only a single one above an empty line is certain.
fn below_wide_titles(lines: &[u64], rows: &[Row]) -> Option<(usize, bool)> {
    let gap = lines.windows(2).position(|pair| pair[1] > pair[0] + 1);
    let index = gap.unwrap_or(0) + 1;
    let (first, header, below) = (rows.first()?, rows.get(index)?, &rows[index + 1..]);
    let is_prose = |row: &Row| row.cell(1).starts_with(' ');
    let is_title =
        is_prose(first) && !is_prose(header) || gap.is_some() && first.filled().any(is_value);
    (is_title
        && header.filled().count() == header.width()
        && below.iter().all(|row| row.filled_width() <= header.width())
        && (is_header(header, below) || header.filled().all(is_common_name)))
    .then_some((index, gap == Some(0)))
}

/// Returns the lines and cells of the rows before the first invalid one, which may be the header.
fn numbered_rows(input: &Input, style: TableStyle) -> (Vec<u64>, Vec<Row>) {
    let records = input.sample(table(input, style)).take(SAMPLED_ROWS);
    let rows = records.map_while(|record| match record.content {
        Ok(Content::Row(row)) => Some((record.line, row)),
        _ => None,
    });
    rows.unzip()
}
