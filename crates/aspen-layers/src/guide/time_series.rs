//! Time series: batches, grouping by tag and retention.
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
//!
//! # Retention
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::time_series::{
//!     Point, PointBatch, Selector, Series, TimeSeriesLayer, TimeSeriesOptions,
//! };
//! use aspen_txn::Database;
//!
//! const HOUR: i64 = 3_600_000_000_000;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let layer = TimeSeriesLayer::new(&Database::new(Arc::new(MemoryStore::new())));
//!     let options =
//!         TimeSeriesOptions { retention_ns: Some(48 * HOUR), ..TimeSeriesOptions::default() };
//!     let metrics = layer.create("metrics", options).await?;
//!     let load = Series::new("load", [("host", "a")])?;
//!
//!     let mut batch = PointBatch::new();
//!     for hour in 0..240 {
//!         batch.push(&load, Point::new(hour * HOUR, 1.0))?;
//!     }
//!     metrics.ingest(batch).await?;
//!     assert_eq!(metrics.expire(240 * HOUR).await?.series, 1);
//!
//!     let mut late = PointBatch::new();
//!     late.push(&load, Point::new(HOUR, 1.0))?;
//!     assert_eq!(metrics.ingest(late).await?.too_old, 1);
//!     assert_eq!(metrics.drop_series(&Selector::metric("load")).await?, 1);
//!     Ok(())
//! }
//! ```
