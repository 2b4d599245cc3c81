//! Time series: compressed points by metric and tags, with roll-ups.
//!
//! A [`TimeSeriesLayer`] creates and opens collections. A [`TimeSeries`] collection takes points in
//! batches ([`PointBatch`]), answers [`Query`]s over windows and tags, and deletes old points.
//!
//! * Recent points are written to a journal, in one commit for any number of series. Writers later
//!   fold them into each series' compressed blocks and roll-ups. Queries see both.
//! * If a series gets two points with the same timestamp, the later write wins. Points may arrive
//!   in any order, and late points are accepted as long as their bucket is retained.

mod aggregate;
mod batch;
mod bits;
mod block;
mod blocks;
mod collection;
mod error;
mod fold;
mod head;
mod header;
mod ingest;
mod journal;
mod keys;
mod layer;
mod migration;
mod options;
mod page;
mod parts;
mod point;
mod query;
mod read;
mod registry;
mod removal;
mod retention;
mod rollup;
mod selection;
mod selector;
mod series;
mod sketch;
mod summary;
mod upkeep;

pub use aggregate::Aggregate;
pub use batch::{BATCH_POINTS_MAX, PointBatch};
pub use block::BLOCK_POINTS_MAX;
pub use collection::TimeSeries;
pub use error::TimeSeriesError;
pub use ingest::Ingested;
pub use layer::{TIME_SERIES_PREFIX_BYTES_MAX, TimeSeriesLayer};
pub use options::{BUCKET_NS_MAX, ROLLUPS_MAX, RollupOptions, TimeSeriesOptions};
pub use page::{PointCursor, PointPage};
pub use point::{Point, TIMESTAMP_NS_MAX};
pub use query::{
    Fill, Group, QUERY_AGGREGATES_MAX, QUERY_WINDOWS_MAX, Query, WINDOW_NS_MAX, Window,
};
pub use read::READ_POINTS_MAX;
pub use registry::SELECTED_SERIES_MAX;
pub use retention::Expired;
pub use selector::{Matcher, Selector};
pub use series::{SERIES_BYTES_MAX, Series, TAG_BYTES_MAX, TAGS_MAX};
pub use sketch::SKETCH_ACCURACY;
