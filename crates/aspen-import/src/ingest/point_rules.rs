//! Decides how the records of an input become points.

use super::point_columns::{INFLUX_ANNOTATIONS, PointColumns, is_annotation};
use super::{column_choice, line_protocol};
use crate::dialect::{DialectRequest, is_value};
use crate::nulls::NullMarkers;
use crate::reader::{Input, Layout};
use crate::{FileFormat, Format, ImportError, IngestSettings};

pub(super) struct PointRules {
    pub(super) layout: Layout,
    pub(super) is_line_protocol: bool,
    has_header: bool,
    /// The columns of a table, unless they follow from its headers.
    pub(super) columns: Option<PointColumns>,
    pub(super) metric: Option<String>,
    pub(super) nulls: NullMarkers,
    pub(super) has_extra_columns: bool,
}

impl PointRules {
    /// Opens the input. Also returns warnings.
    pub(super) fn open(
        settings: &IngestSettings,
    ) -> Result<(Input, Self, Vec<String>), ImportError> {
        let (format, input) = settings.format.open(&settings.file, &settings.reading)?;
        let is_unknown = settings.format.or_named(&settings.file) == FileFormat::Auto;
        let is_line_protocol = is_unknown && line_protocol::is_line_protocol(&input.start);
        let is_table = format.records()?.is_table() && !is_line_protocol;
        if !is_table && !settings.nulls.is_empty() {
            return Err(ImportError::Invalid("--null requires --format csv".to_owned()));
        }
        let (mut options, start) = (settings.reading.clone(), input.start.trim_ascii_start());
        if is_table && INFLUX_ANNOTATIONS.iter().any(|name| start.starts_with(name.as_bytes())) {
            options.skip_lines.get_or_insert(0);
        }
        let request = DialectRequest {
            file: &settings.file,
            format: if is_table { Format::Csv } else { Format::Jsonl },
            options: &options,
            separator: settings.separator,
            is_trimmed: true,
            is_named: true,
            is_for_documents: false,
            is_lenient: settings.skip_bad > 0 || !settings.value_column.is_empty(),
        };
        let (mut input, mut dialect) = request.detect(input)?;
        let unclear =
            |what: String| ImportError::Invalid(format!("{}: {what}", settings.file.display()));
        let names = dialect.names.take().transpose().map_err(unclear)?;
        let cells: Vec<&str> = names.iter().flat_map(|names| names.cells()).collect();
        let mut warnings = std::mem::take(&mut dialect.warnings);
        let nulls = NullMarkers::new(&settings.nulls, &cells, &mut warnings);
        let columns = if column_choice::is_standard(names.as_ref(), settings) {
            let is_renamed = options.denies_header() || options.row_names || options.extra_columns;
            let names = names.as_ref().filter(|names| is_renamed && !is_annotation(names));
            names.map(PointColumns::of).transpose().map_err(unclear)?
        } else {
            input = input.with_full_sample()?;
            let doubt =
                dialect.header_doubt(&input).filter(|_| cells.iter().copied().any(is_value));
            // Choosing the column of times confirms the header.
            let is_confirmed = settings.time_column.is_some();
            if let Some(doubt) =
                doubt.as_ref().filter(|_| !is_confirmed && dialect.has_record_as_header(&input))
            {
                return Err(unclear(format!("{doubt}, or else --time-column")));
            }
            let chosen = column_choice::choose(&input, &dialect, names.as_ref(), &nulls, settings);
            let (columns, note) = chosen.map_err(|problem| match &doubt {
                Some(doubt) => unclear(format!("{problem}; {doubt}")),
                None => unclear(problem),
            })?;
            warnings.extend(doubt.into_iter().chain([note]));
            Some(columns)
        };
        let rules = Self {
            layout: dialect.layout,
            is_line_protocol,
            has_header: dialect.has_header,
            columns,
            metric: settings.metric.clone(),
            nulls,
            has_extra_columns: options.extra_columns,
        };
        Ok((input, rules, warnings))
    }

    /// Returns the columns of the first record, unless that is a header.
    pub(super) fn first_columns(&self) -> Option<PointColumns> {
        self.columns.clone().filter(|_| !self.has_header)
    }
}
