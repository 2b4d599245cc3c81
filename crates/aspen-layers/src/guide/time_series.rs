//! Time series: batches, and grouping by tag.
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::time_series::{
//!     Aggregate, Point, PointBatch, Query, Selector, Series, TimeSeriesLayer, TimeSeriesOptions,
//! };
//! use aspen_txn::Database;
//!
//! const SECOND: i64 = 1_000_000_000;
//! const MINUTE: i64 = 60 * SECOND;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let database = Database::new(Arc::new(MemoryStore::new()));
//!     let layer = TimeSeriesLayer::new(&database);
//!     let metrics = layer.create("metrics", TimeSeriesOptions::default()).await?;
//!
//!     let mut batch = PointBatch::new();
//!     for host in ["a", "b"] {
//!         let series = Series::new("cpu", [("host", host), ("core", "0")])?;
//!         for second in 0..120 {
//!             batch.push(&series, Point::new(second * SECOND, (second / 60) as f64))?;
//!         }
//!     }
//!     assert_eq!(metrics.ingest(batch).await?.points, 240);
//!
//!     let query = Query::new(Selector::metric("cpu").with("core", "0"), 0, 2 * MINUTE)
//!         .windows(MINUTE)
//!         .aggregates([Aggregate::Average, Aggregate::Count])
//!         .group_by(["host"]);
//!     let groups = metrics.query(&query).await?;
//!     assert_eq!(groups[0].tags, [("host".to_owned(), "a".to_owned())]);
//!     assert_eq!(groups[0].windows[0].values, [Some(0.0), Some(60.0)]);
//!     assert_eq!(groups[0].windows[1].values, [Some(1.0), Some(60.0)]);
//!     Ok(())
//! }
//! ```
