//! Metric families in Prometheus' text format, version 0.0.4.

use std::fmt;
use std::time::Duration;

use aspen_core::DurationCounts;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// The `Content-Type` of [`text`].
pub(crate) const CONTENT_TYPE: &str = prometheus_text::CONTENT_TYPE;

/// The labels of one value.
pub(crate) type Labels = Vec<(&'static str, String)>;

/// A metric with a value for each set of labels.
#[derive(Debug)]
pub(crate) struct Family {
    name: &'static str,
    help: String,
    values: Values,
}

#[derive(Debug)]
enum Values {
    Gauges(Vec<(Labels, Number)>),
    Counters(Vec<(Labels, u64)>),
    /// A counter of time.
    Seconds(Vec<(Labels, Duration)>),
    Histograms(Vec<(Labels, DurationCounts)>),
}

/// The value of a gauge.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Whole(u64),
    Real(f64),
}

impl From<u64> for Number {
    fn from(value: u64) -> Self {
        Self::Whole(value)
    }
}

impl From<usize> for Number {
    fn from(value: usize) -> Self {
        Self::Whole(value as u64)
    }
}

impl From<f64> for Number {
    fn from(value: f64) -> Self {
        Self::Real(value)
    }
}

impl Family {
    /// A number that goes up and down.
    pub(crate) fn gauge(name: &'static str, help: &str, value: impl Into<Number>) -> Self {
        Self::gauges(name, help, [(Labels::new(), value)])
    }

    /// The same with labels.
    pub(crate) fn gauges<N: Into<Number>>(
        name: &'static str,
        help: &str,
        values: impl IntoIterator<Item = (Labels, N)>,
    ) -> Self {
        let values = values.into_iter().map(|(labels, value)| (labels, value.into())).collect();
        Self { name, help: help.to_owned(), values: Values::Gauges(values) }
    }

    /// A number that only grows while the process lives. `_total` is added to the name.
    pub(crate) fn counter(name: &'static str, help: &str, value: u64) -> Self {
        Self::counters(name, help, [(Labels::new(), value)])
    }

    /// The same with labels.
    pub(crate) fn counters(
        name: &'static str,
        help: &str,
        values: impl IntoIterator<Item = (Labels, u64)>,
    ) -> Self {
        let values = Values::Counters(values.into_iter().collect());
        Self { name, help: help.to_owned(), values }
    }

    /// A counter of time, in seconds.
    pub(crate) fn seconds(name: &'static str, help: &str, total: Duration) -> Self {
        Self::labelled_seconds(name, help, [(Labels::new(), total)])
    }

    /// The same with labels.
    pub(crate) fn labelled_seconds(
        name: &'static str,
        help: &str,
        values: impl IntoIterator<Item = (Labels, Duration)>,
    ) -> Self {
        Self { name, help: help.to_owned(), values: Values::Seconds(values.into_iter().collect()) }
    }

    /// Durations in seconds.
    pub(crate) fn histogram(name: &'static str, help: &str, value: DurationCounts) -> Self {
        Self::histograms(name, help, [(Labels::new(), value)])
    }

    /// The same with labels.
    pub(crate) fn histograms(
        name: &'static str,
        help: &str,
        values: impl IntoIterator<Item = (Labels, DurationCounts)>,
    ) -> Self {
        let values = Values::Histograms(values.into_iter().collect());
        Self { name, help: help.to_owned(), values }
    }

    fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let kind = match self.values {
            Values::Gauges(_) => MetricType::Gauge,
            Values::Counters(_) | Values::Seconds(_) => MetricType::Counter,
            Values::Histograms(_) => MetricType::Histogram,
        };
        let mut metric = encoder.encode_descriptor(self.name, &self.help, None, kind)?;
        match &self.values {
            Values::Gauges(values) => values.iter().try_for_each(|(labels, value)| match value {
                Number::Whole(value) => metric.encode_family(labels)?.encode_gauge(value),
                Number::Real(value) => metric.encode_family(labels)?.encode_gauge(value),
            }),
            Values::Counters(values) => values.iter().try_for_each(|(labels, value)| {
                metric.encode_family(labels)?.encode_counter::<NoLabelSet, _, f64>(value, None)
            }),
            Values::Seconds(values) => values.iter().try_for_each(|(labels, total)| {
                let seconds = total.as_secs_f64();
                metric.encode_family(labels)?.encode_counter::<NoLabelSet, _, f64>(&seconds, None)
            }),
            Values::Histograms(values) => values.iter().try_for_each(|(labels, value)| {
                let (sum, count) = (value.sum_seconds, value.count());
                let mut metric = metric.encode_family(labels)?;
                metric.encode_histogram::<NoLabelSet>(sum, count, &value.buckets, None)
            }),
        }
    }
}

/// What the library asks for the metrics.
#[derive(Debug)]
struct Families(Vec<Family>);

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|family| family.encode(&mut encoder))
    }
}

/// The metrics as text.
pub(crate) fn text(families: Vec<Family>) -> String {
    let (mut text, mut registry) = (String::new(), Registry::default());
    registry.register_collector(Box::new(Families(families)));
    // Writing to a string cannot fail.
    let _ = prometheus_text::encode(&mut text, &registry);
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::DurationHistogram;

    use super::*;

    #[test]
    fn metrics_have_help_type_and_escaped_labels() {
        let odd = vec![("group", "a\"b\\c".to_owned()), ("node", "1".to_owned())];
        let families = vec![
            Family::gauge("aspen_w", "W.", 7_u64),
            Family::counters("aspen_x", "X.", [(odd, u64::from(u32::MAX))]),
        ];
        assert_eq!(
            text(families),
            "# HELP aspen_w W.\n\
             # TYPE aspen_w gauge\n\
             aspen_w 7\n\
             # HELP aspen_x_total X.\n\
             # TYPE aspen_x_total counter\n\
             aspen_x_total{group=\"a\\\"b\\\\c\",node=\"1\"} 4294967295\n"
        );
    }

    #[test]
    fn buckets_of_a_histogram_are_cumulative() {
        let histogram = DurationHistogram::default();
        histogram.record(Duration::from_millis(1));
        histogram.record(Duration::from_millis(500));
        let text = text(vec![Family::histogram("aspen_y_seconds", "Y.", histogram.snapshot())]);
        for line in [
            "# TYPE aspen_y_seconds histogram",
            "aspen_y_seconds_bucket{le=\"0.0005\"} 0",
            "aspen_y_seconds_bucket{le=\"0.001\"} 1",
            "aspen_y_seconds_bucket{le=\"0.5\"} 2",
            "aspen_y_seconds_bucket{le=\"+Inf\"} 2",
            "aspen_y_seconds_sum 0.501",
            "aspen_y_seconds_count 2",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }
}
