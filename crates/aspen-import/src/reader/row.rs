//! The cells of a table's row.

/// The way in which a table is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableStyle {
    /// What stands between two cells, an ASCII character.
    pub(crate) separator: u8,
    /// Spaces around a cell do not belong to it.
    pub(crate) is_trimmed: bool,
    /// Whether quotes enclose cells. Otherwise they are ordinary characters.
    pub(crate) has_quotes: bool,
    /// Whether an apostrophe before a formula belongs to the cell.
    pub(crate) is_exact: bool,
    /// Whether the first row names the columns.
    pub(crate) has_header: bool,
    /// The first character of lines that are not rows.
    pub(crate) comment: Option<u8>,
    /// The number of lines above the table.
    pub(crate) skipped_lines: u64,
}

impl TableStyle {
    /// The style of RFC 4180.
    pub(crate) const CSV: Self = Self {
        separator: b',',
        is_trimmed: false,
        has_quotes: true,
        is_exact: false,
        has_header: false,
        comment: None,
        skipped_lines: 0,
    };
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
    /// Refuses a row that has exactly the names of a header, in any order and case.
    pub(crate) fn refuse_header<'a>(
        &self,
        header: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<(), &'static str> {
        let has = |name: &str| self.cells().any(|it| it.trim().eq_ignore_ascii_case(name.trim()));
        // Numbers and single letters are names in some headers, and data in any order below them.
        let is_worded = |name: &&str| name.len() > 1 && name.contains(char::is_alphabetic);
        if self.cells().eq(header.clone()) {
            return Err("the header is repeated (--skip-bad N skips such lines)");
        }
        let is_other = header.clone().all(has)
            && header.clone().count() == self.len()
            && header.filter(is_worded).count() > 1;
        (!is_other).ok_or("another header begins here; import the joined files one by one")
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

    /// Returns the width without the cells at the end that hold only white space.
    pub(crate) fn filled_width(&self) -> usize {
        (0..self.len()).rfind(|at| !self.cell(*at).trim().is_empty()).map_or(0, |last| last + 1)
    }

    /// Returns the cells that hold more than white space, trimmed.
    pub(crate) fn filled(&self) -> impl Iterator<Item = &str> {
        self.cells().map(str::trim).filter(|cell| !cell.is_empty())
    }

    /// Returns whether a cell seems to hold other rows, as it does between two stray quotes.
    pub(super) fn holds_rows(&self, separator: u8) -> bool {
        self.cells().any(|cell| {
            let breaks = cell.replace("\r\n", "\n").matches(['\r', '\n']).count();
            let separators = cell.matches(char::from(separator)).count();
            // Commas are common in prose, so they must match the columns.
            breaks > 0
                && (separators == breaks * (self.len() - 1)
                    || (separator != b',' && separators > 0))
        })
    }

    /// A cell; an empty one behind the last.
    pub(crate) fn cell(&self, at: usize) -> &str {
        let start = at.checked_sub(1).map_or(Some(0), |before| self.ends.get(before).copied());
        let end = self.ends.get(at).copied();
        start.zip(end).map_or("", |(start, end)| &self.text[start..end])
    }

    /// The cells.
    pub(crate) fn cells(&self) -> impl Iterator<Item = &str> + Clone {
        (0..self.len()).map(|at| self.cell(at))
    }

    /// Whether it holds nothing: a blank line, or separators alone.
    pub(super) fn is_blank(&self) -> bool {
        self.text.is_empty() || (self.len() == 1 && self.text.trim().is_empty())
    }
}

impl<S: AsRef<str>> FromIterator<S> for Row {
    fn from_iter<I: IntoIterator<Item = S>>(cells: I) -> Self {
        let mut row = Self::default();
        for cell in cells {
            row.text.push_str(cell.as_ref());
            row.ends.push(row.text.len());
        }
        row
    }
}
