//! The flags that `aspen import` and `aspen ts ingest` share.

use aspen_import::ReadOptions;
use clap::Args;

/// The flags that say how a file is written.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReadingArgs {
    /// The input's encoding, such as windows-1252 or shift_jis (default: UTF-8). A byte order mark
    /// overrides it.
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Skip this many lines above the table (default: titles and comments above a header).
    #[arg(long, value_name = "N")]
    skip_lines: Option<u64>,
    /// Skip the lines of a table that start with this character.
    #[arg(long, value_name = "CHARACTER", value_parser = parse_comment)]
    comment: Option<u8>,
    /// Treat quotes in a table as ordinary characters.
    #[arg(long)]
    no_quotes: bool,
    /// Keep the apostrophe in cells like '=A1, which an export adds so that they do not run.
    #[arg(long)]
    exact: bool,
    /// The first row is data. The columns are named column1, column2 and so on.
    #[arg(long)]
    no_header: bool,
    /// The column names of a table without a header, such as day,total. To replace a header, add
    /// --skip-lines 1.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Vec<String>,
    /// Each row starts with a cell that the header omits, as R writes it. It is named column1.
    #[arg(long)]
    row_names: bool,
    /// Keep cells beyond the header's last name, in columns that are named by their position.
    #[arg(long)]
    extra_columns: bool,
}

impl ReadingArgs {
    pub(crate) fn options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.encoding.clone_from(&self.encoding);
        options.skip_lines = self.skip_lines;
        options.comment = self.comment;
        options.no_quotes = self.no_quotes;
        options.exact = self.exact;
        options.no_header = self.no_header;
        options.columns.clone_from(&self.columns);
        options.row_names = self.row_names;
        options.extra_columns = self.extra_columns;
        options
    }
}

fn parse_comment(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        [byte] if byte.is_ascii_punctuation() => Ok(*byte),
        _ => Err("expected one character, such as # or %".to_owned()),
    }
}
