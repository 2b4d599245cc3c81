//! File formats, and their detection.

use std::path::Path;

use crate::format::Format;
use crate::reader::Input;
use crate::{ImportError, ReadOptions};

/// The format of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileFormat {
    /// Detected from the file's name or content.
    #[default]
    Auto,
    /// Rows or lines.
    Records(Format),
    /// One JSON array of records.
    JsonArray,
    /// A snapshot of etcd. This crate refuses it; `aspen-etcd` reads it.
    EtcdSnapshot,
}

impl FileFormat {
    /// Resolves `auto` by a file's extension, if that is unambiguous.
    pub fn or_named(self, path: &Path) -> Self {
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        match (self, extension.to_str()) {
            (Self::Auto, Some("csv")) => Self::Records(Format::Csv),
            (Self::Auto, Some("tsv" | "tab")) => Self::Records(Format::Tsv),
            (Self::Auto, Some("jsonl" | "ndjson")) => Self::Records(Format::Jsonl),
            _ => self,
        }
    }

    /// Opens an input, and resolves `auto` by its name or else its content.
    pub(crate) fn open(
        self,
        path: &Path,
        options: &ReadOptions,
    ) -> Result<(Self, Input), ImportError> {
        if self.records().is_ok_and(Format::is_raw) {
            return Ok((self, Input::bytes(path)?));
        }
        let input = Input::text(path, options.chosen_encoding()?)?;
        let is_gzip = path.extension().is_some_and(|extension| extension == "gz");
        let name = if is_gzip { &path.with_extension("") } else { path };
        let format = match (self.or_named(name), input.start.trim_ascii_start().first()) {
            (Self::Auto, Some(b'[')) => Self::JsonArray,
            (Self::Auto, Some(b'{')) => Self::Records(Format::Jsonl),
            (Self::Auto, _) => Self::Records(Format::Csv),
            (known, _) => known,
        };
        Ok((format, if format == Self::JsonArray { input.array_elements()? } else { input }))
    }

    /// Returns the format of each record.
    ///
    /// # Errors
    /// If it is not known yet, or the file has no records.
    pub fn records(self) -> Result<Format, ImportError> {
        match self {
            Self::Records(format) => Ok(format),
            Self::JsonArray => Ok(Format::Jsonl),
            Self::Auto => Err(ImportError::Invalid(
                "specify --format, or a file that ends in .csv, .tsv or .jsonl".to_owned(),
            )),
            Self::EtcdSnapshot => Err(ImportError::Invalid(
                "the etcd-snapshot format is not a record format".to_owned(),
            )),
        }
    }
}

#[cfg(feature = "clap")]
impl clap::ValueEnum for FileFormat {
    fn value_variants<'a>() -> &'a [Self] {
        use std::sync::LazyLock;

        static ALL: LazyLock<Vec<FileFormat>> = LazyLock::new(|| {
            let records = Format::value_variants().iter().copied().map(FileFormat::Records);
            records
                .chain([FileFormat::JsonArray, FileFormat::EtcdSnapshot, FileFormat::Auto])
                .collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<clap::builder::PossibleValue> {
        use clap::builder::PossibleValue;

        let help = "The etcd keyspace, as `etcdctl snapshot save` writes it. An import also takes \
                    the URL of a running etcd, and needs an empty keyspace";
        match self {
            Self::Records(format) => format.to_possible_value(),
            Self::JsonArray => Some(PossibleValue::new("json").help("A JSON array (import only)")),
            Self::Auto => Some(PossibleValue::new("auto").help("By the file's name or content")),
            Self::EtcdSnapshot => Some(PossibleValue::new("etcd-snapshot").help(help)),
        }
    }
}
