//! The cells of a table's row.

/// The way in which a table is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableStyle {
    /// What stands between two cells, an ASCII character.
    pub(crate) separator: u8,
    /// Spaces around a cell do not belong to it.
    pub(crate) is_trimmed: bool,
}

/// A row of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Row {
    /// The cells, one behind the other.
    text: String,
    /// The end of each in the text.
    ends: Vec<usize>,
}

impl Row {
    /// Returns a warning if the row begins with a byte order mark, as in concatenated files.
    pub(crate) fn byte_order_mark_warning(&self, line: u64) -> Option<String> {
        let has_mark = self.cell(0).starts_with('\u{feff}');
        has_mark.then(|| {
            format!("line {line} begins with a byte order mark, which stays in its first cell")
        })
    }

    pub(super) fn new(text: String, ends: Vec<usize>) -> Self {
        Self { text, ends }
    }

    /// How many cells there are.
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// How many cells there are without the empty ones at the end, which spreadsheets add and leave
    /// out as they like.
    pub(crate) fn width(&self) -> usize {
        let last = (0..self.len()).rev().find(|at| !self.cell(*at).is_empty());
        last.map_or(0, |last| last + 1)
    }

    /// A cell; an empty one behind the last.
    pub(crate) fn cell(&self, at: usize) -> &str {
        let start = at.checked_sub(1).map_or(Some(0), |before| self.ends.get(before).copied());
        let end = self.ends.get(at).copied();
        start.zip(end).map_or("", |(start, end)| &self.text[start..end])
    }

    /// The cells.
    pub(crate) fn cells(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|at| self.cell(at))
    }

    /// Whether it holds nothing: a blank line, or separators alone.
    pub(super) fn is_blank(&self) -> bool {
        self.text.is_empty() || (self.len() == 1 && self.text.trim().is_empty())
    }
}
