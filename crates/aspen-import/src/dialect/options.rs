//! The settings for reading a file, which all kinds of imports share.

use encoding_rs::Encoding;

use crate::{Format, ImportError};

/// Settings for files whose form is ambiguous. All but `encoding` apply only to tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadOptions {
    /// A label of the WHATWG Encoding Standard, such as `windows-1252`. A byte order mark overrides
    /// it. The default is UTF-8.
    pub encoding: Option<String>,
    /// The number of lines above the table. By default, titles above a header are detected.
    pub skip_lines: Option<u64>,
    /// The first character of lines to ignore.
    pub comment: Option<u8>,
    /// Whether quotes are ordinary characters.
    pub no_quotes: bool,
    /// Whether to keep an apostrophe before a formula, which an export adds.
    pub exact: bool,
    /// Whether the first row is data. The columns are named `column1`, `column2` and so on.
    pub no_header: bool,
    /// The names of the columns, for a table without a header.
    pub columns: Vec<String>,
    /// Whether each row begins with a cell that the header omits.
    pub row_names: bool,
    /// Whether rows may end in cells that the header omits.
    pub extra_columns: bool,
}

impl ReadOptions {
    /// Returns the settings that differ from the default, as flags of the `aspen` command.
    #[doc(hidden)]
    pub fn flags(&self) -> Vec<String> {
        let switch = |is_set: bool, flag: &str| is_set.then(|| flag.to_owned());
        let flags = [
            self.encoding.as_ref().map(|label| format!("--encoding {label}")),
            self.skip_lines.map(|lines| format!("--skip-lines {lines}")),
            self.comment.map(|start| format!("--comment {}", char::from(start))),
            switch(self.no_quotes, "--no-quotes"),
            switch(self.exact, "--exact"),
            switch(self.no_header, "--no-header"),
            (!self.columns.is_empty()).then(|| format!("--columns {}", self.columns.join(","))),
            switch(self.row_names, "--row-names"),
            switch(self.extra_columns, "--extra-columns"),
        ];
        flags.into_iter().flatten().collect()
    }

    pub(crate) fn denies_header(&self) -> bool {
        self.no_header || !self.columns.is_empty()
    }

    pub(crate) fn chosen_encoding(&self) -> Result<Option<&'static Encoding>, ImportError> {
        let Some(label) = &self.encoding else { return Ok(None) };
        Encoding::for_label_no_replacement(label.as_bytes()).map(Some).ok_or_else(|| {
            ImportError::Invalid(format!(
                "--encoding {label:?} is unknown; use a name such as windows-1252, iso-8859-2, \
                 macintosh, shift_jis, gbk or euc-kr, or convert the file with iconv"
            ))
        })
    }

    /// Refuses settings that would be ignored.
    pub(super) fn validate(&self, format: Format, is_named: bool) -> Result<(), String> {
        let encoding = self.encoding.clone().filter(|_| format.is_raw());
        let for_tables = Self { encoding, ..self.clone() }.flags();
        if let Some(flag) = for_tables.first().filter(|_| !format.is_table()) {
            return Err(format!("{flag} requires --format csv or tsv"));
        }
        if (self.row_names || self.extra_columns) && !is_named {
            return Err("--row-names and --extra-columns require --header".to_owned());
        }
        Ok(())
    }
}
