//! Arguments of `aspen sql`.

use aspen_core::{SQL_ROWS_MAX, ShardId, SqlValue};
use clap::Args;
use serde_json::Value as Json;

use super::shard::parse_shard;

/// The views that a query can read, as `--help` shows them.
pub(crate) const VIEWS: &str = "\
Views (each query reads one consistent snapshot):
  kv          key, value, version, create_revision, mod_revision, lease
  kv_history  key, revision, value (NULL: deleted), version (0: deleted), create_revision, lease,
              superseded_at (NULL: newest); all versions readable since the compaction revision
  kv_raw      like kv, with key and value as blobs; WHERE key = CAST('k' AS BLOB) is a point lookup
  kv_state    revision, horizon (the compaction revision: the oldest readable one); one row
Collections and typed tables, by name (quote a path: \"shop/orders\"):
  COLLECTION  id, the top-level fields, and doc (the whole document; SELECT * omits it)
  TABLE       key, the top-level fields, and value
With multiple shards, kv_history and kv_state end with a shard column, and kv_state has one row per
shard. Only SELECT and SQLite's built-in functions are allowed. --timeout limits the query's run
time, up to 30s.

  aspen sql \"SELECT count(*), sum(octet_length(value)) FROM kv WHERE key LIKE 'user/%'\"
  aspen sql \"SELECT substr(key, 1, instr(key, '/')) AS dir, count(*) FROM kv GROUP BY dir\"";

/// `sql`
#[derive(Debug, Args)]
pub(crate) struct SqlArgs {
    /// A single SELECT statement, or `-` to read it from standard input.
    pub(crate) query: String,
    /// The value of the next `?`. It is JSON if it can be: 7 is a number; 07 and '"7"' are text.
    #[arg(long, value_name = "VALUE", value_parser = parse_value, allow_hyphen_values = true)]
    pub(crate) param: Vec<SqlValue>,
    /// The value of `:NAME`, read like that of --param.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_named, conflicts_with = "param")]
    pub(crate) bind: Vec<(String, SqlValue)>,
    /// Print all rows, page by page, from one snapshot. --timeout applies to each page.
    #[arg(long, conflicts_with = "limit")]
    pub(crate) all: bool,
    /// Query only this shard, numbered from 0 (default: all shards).
    #[arg(long, value_name = "N", value_parser = parse_shard)]
    pub(crate) shard: Option<ShardId>,
    /// Maximum number of rows (default: all, or 1,000 on a terminal).
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(SQL_ROWS_MAX)))]
    pub(crate) limit: Option<u32>,
    /// Query any node's on-disk state. Works without a quorum, but can be a few seconds behind
    /// while keys are changing.
    #[arg(long)]
    pub(crate) stale: bool,
}

fn parse_value(text: &str) -> Result<SqlValue, String> {
    // A float would drop some digits of a long code.
    let is_long_code = text.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit())
        && text.parse::<i64>().is_err();
    match serde_json::from_str::<Json>(text) {
        Ok(json) if !is_long_code => {
            aspen_text::sql::parameter("VALUE", &json).map_err(|error| error.to_string())
        }
        _ => Ok(text.into()),
    }
}

fn parse_named(text: &str) -> Result<(String, SqlValue), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.trim_start_matches(':').to_owned(), parse_value(value)?))
}
