//! Arguments of `aspen doc`, `aspen index` and `aspen explain`.

use std::ffi::OsString;

use aspen_layers::FieldKind;
use aspen_layers::index::Placement;
use aspen_text::documents::{parse_kind, parse_placement};
use clap::{ArgGroup, Args, Subcommand};

pub(crate) const TEXTS: &str = "\
A collection is named by a slash-separated path.
Documents, patches and schemas are JSON, given inline, as @FILE, or as `-` for standard input.
Field paths: author.name, labels[*] (each element), ['odd name'], @id (the document id).
Filters:
  FIELD = VALUE    also !=, <, <=, >, >=; a value is a JSON string, number, true, false or null
  FIELD in [VALUE, …]     FIELD starts with \"text\"     FIELD is null     FIELD is not null
  and, or, not, ( ): state = \"open\" and (priority >= 3 or labels[*] = \"urgent\")";

/// Store and query collections of JSON documents.
#[derive(Debug, Subcommand)]
pub(crate) enum DocCommand {
    /// Create a collection.
    Create(CollectionArgs),
    /// Insert a document and print its id. Exits with 3 if the id already exists.
    Insert {
        /// The collection.
        collection: String,
        /// The document, a JSON object.
        document: OsString,
        /// The document id (default: a generated id).
        #[arg(long, allow_negative_numbers = true)]
        id: Option<String>,
    },
    /// Print documents. Exits with 3 if one does not exist.
    Get {
        /// The collection.
        collection: String,
        /// The document ids.
        #[arg(required = true, allow_negative_numbers = true)]
        ids: Vec<String>,
    },
    /// Insert or replace a document.
    Put {
        /// The collection.
        collection: String,
        /// The document id.
        #[arg(allow_negative_numbers = true)]
        id: String,
        /// The document, a JSON object.
        document: OsString,
        /// Only replace an existing document. Exits with 3 if there is none.
        #[arg(long)]
        replace: bool,
    },
    /// Patch a document and print the result. Exits with 3 if the document does not exist or a test
    /// in the patch fails.
    ///
    /// An array is applied as a JSON Patch (RFC 6902), and an object as a JSON Merge Patch (RFC
    /// 7386).
    Patch {
        /// The collection.
        collection: String,
        /// The document id.
        #[arg(allow_negative_numbers = true)]
        id: String,
        /// The patch.
        patch: OsString,
    },
    /// Patch all documents that match a filter, in short transactions.
    Update {
        /// The collection.
        collection: String,
        /// The patch, as for `aspen doc patch`.
        patch: OsString,
        #[command(flatten)]
        bulk: BulkArgs,
    },
    /// Delete documents and print the number deleted. A filter deletes in short transactions.
    #[command(mut_group("matching", |group| group.arg("ids")))]
    Delete {
        /// The collection.
        collection: String,
        /// The document ids.
        #[arg(allow_negative_numbers = true, conflicts_with = "name")]
        ids: Vec<String>,
        #[command(flatten)]
        bulk: BulkArgs,
    },
    /// Print the documents that match a filter, one per line.
    Find(FindArgs),
    /// Run a JSONPath query (RFC 9535) on documents and print the matching values.
    Path(PathArgs),
    /// List collections.
    List {
        /// List only collections under this path.
        #[arg(default_value = "")]
        below: String,
    },
    /// Show or replace a collection's JSON Schema. Existing documents are not validated.
    Schema {
        /// The collection.
        collection: String,
        /// The new schema.
        schema: Option<OsString>,
        /// Remove the schema and stop validating documents.
        #[arg(long, conflicts_with = "schema")]
        remove: bool,
    },
    /// Show or declare the kinds of a collection's fields, by which queries compare them. Indexes
    /// on them are rebuilt.
    Kinds {
        /// The collection.
        collection: String,
        /// The kinds are timestamp, local-datetime, datetime (either), date, time, duration,
        /// decimal, float32, uuid and list.
        #[arg(value_name = "FIELD=KIND", value_parser = parse_kind)]
        kinds: Vec<(String, FieldKind)>,
        /// Forget the kind of this field first. Can be repeated.
        #[arg(long, value_name = "FIELD")]
        forget: Vec<String>,
    },
    /// Rebuild a collection's SQL columns from the fields of its current documents.
    RebuildColumns {
        /// The collection.
        collection: String,
    },
    /// Drop a collection with all its documents and indexes. Exits with 3 if it has nested
    /// collections.
    Drop {
        /// The collection.
        #[arg(value_parser = parse_whole_path)]
        collection: String,
        /// Also drop nested collections.
        #[arg(long)]
        recursive: bool,
    },
}

/// The documents of a bulk change.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("matching").required(true).args(["filter", "all"])))]
pub(crate) struct BulkArgs {
    /// Change the documents that match this filter.
    #[arg(long = "where", value_name = "FILTER")]
    pub(crate) filter: Option<String>,
    /// Change all documents.
    #[arg(long)]
    pub(crate) all: bool,
    /// Store the progress under this name. A command with the same name continues there, and does
    /// nothing once the change is finished.
    #[arg(long)]
    pub(crate) name: Option<String>,
}

/// `doc create`
#[derive(Debug, Args)]
pub(crate) struct CollectionArgs {
    /// The collection.
    pub(crate) collection: String,
    /// A JSON Schema that all documents must satisfy.
    #[arg(long)]
    pub(crate) schema: Option<OsString>,
    /// How documents and index entries are partitioned: `local` (all in one partition), `local:N`
    /// (documents spread over N partitions, with index entries next to their documents) or `global`
    /// (each document and index entry is partitioned by its own value).
    #[arg(long, default_value = "local", value_parser = parse_placement)]
    pub(crate) placement: Placement,
}

/// A query of a collection.
#[derive(Clone, Debug, Args)]
pub(crate) struct DocQueryArgs {
    /// The collection.
    pub(crate) collection: String,
    /// The filter (default: all documents).
    pub(crate) filter: Option<String>,
    /// Sort by this field, or use `FIELD:desc` or `--order-by=-FIELD` for descending order. Can be
    /// repeated.
    #[arg(long, value_name = "FIELD")]
    pub(crate) order_by: Vec<String>,
    /// Use this index, and fail if it cannot serve the query.
    #[arg(long, value_name = "NAME")]
    pub(crate) index: Option<String>,
    /// Return only these fields instead of whole documents, such as a,b.c
    #[arg(long, value_name = "FIELDS", value_delimiter = ',')]
    pub(crate) fields: Vec<String>,
}

/// `doc find`
#[derive(Debug, Args)]
pub(crate) struct FindArgs {
    #[command(flatten)]
    pub(crate) query: DocQueryArgs,
    /// Maximum number of documents (default: all, or 100 on a terminal).
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
    /// Print all matching documents.
    #[arg(long, conflicts_with = "limit")]
    pub(crate) all: bool,
    /// Print only the number of matching documents.
    #[arg(long, conflicts_with_all = ["limit", "ids_only", "order_by", "fields"])]
    pub(crate) count: bool,
    /// Print only ids.
    #[arg(long, conflicts_with = "fields")]
    pub(crate) ids_only: bool,
}

/// `doc path`
#[derive(Debug, Args)]
pub(crate) struct PathArgs {
    /// The collection.
    pub(crate) collection: String,
    /// The JSONPath query, such as `$.labels[*]`.
    pub(crate) path: String,
    /// Search only this document. Exits with 3 if it does not exist.
    #[arg(long, conflicts_with = "filter")]
    pub(crate) id: Option<String>,
    /// Search only documents that match this filter.
    #[arg(long, value_name = "FILTER")]
    pub(crate) filter: Option<String>,
}

/// `explain`
#[derive(Debug, Args)]
pub(crate) struct ExplainArgs {
    #[command(flatten)]
    pub(crate) query: DocQueryArgs,
    /// Plan the query with this result limit.
    #[arg(long)]
    pub(crate) limit: Option<u64>,
}

/// Create, build and check indexes on a document collection.
#[derive(Debug, Subcommand)]
pub(crate) enum IndexCommand {
    /// Create an index and build it without blocking writes.
    Create(IndexCreateArgs),
    /// List the indexes of a collection.
    List {
        /// The collection.
        collection: String,
    },
    /// Show an index's definition, state and statistics.
    Show(IndexArgs),
    /// Drop an index.
    Drop(IndexArgs),
    /// Resume an interrupted index build.
    Build {
        #[command(flatten)]
        index: IndexArgs,
        /// Rebuild the index from scratch.
        #[arg(long)]
        again: bool,
    },
    /// Recompute and show an index's statistics for the query planner.
    Analyze(IndexArgs),
    /// Check an index against the documents. Exits with 3 if they differ.
    Check {
        #[command(flatten)]
        index: IndexArgs,
        /// Repair the index to match the documents.
        #[arg(long)]
        repair: bool,
    },
}

/// An index of a collection.
#[derive(Debug, Args)]
pub(crate) struct IndexArgs {
    /// The collection.
    pub(crate) collection: String,
    /// The index name.
    pub(crate) name: String,
}

/// `index create`
#[derive(Debug, Args)]
#[command(after_help = TEXTS)]
pub(crate) struct IndexCreateArgs {
    #[command(flatten)]
    pub(crate) index: IndexArgs,
    /// The fields to index, in sort order.
    #[arg(required = true)]
    pub(crate) fields: Vec<String>,
    /// Also store this field in the index, so that queries whose `--fields` are covered do not read
    /// the documents. Can be repeated.
    #[arg(long, value_name = "FIELD")]
    pub(crate) covering: Vec<String>,
    /// Require the indexed values to be unique across documents.
    #[arg(long)]
    pub(crate) unique: bool,
    /// Index only documents that match this filter.
    #[arg(long, value_name = "FILTER")]
    pub(crate) only: Option<String>,
    /// Create the index without building it. Run `aspen index build` later.
    #[arg(long)]
    pub(crate) no_build: bool,
}

/// Refuses a path with an empty name: `tracker/$NAME` without a name is `tracker`, which has much
/// more to lose.
fn parse_whole_path(text: &str) -> Result<String, &'static str> {
    match text.split('/').any(str::is_empty) {
        true => Err("the path has an empty segment, perhaps from an unset variable"),
        false => Ok(text.to_owned()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    #[test]
    fn a_collection_is_not_dropped_for_a_name_that_is_missing() {
        assert_eq!(parse_whole_path("tracker/issues").as_deref(), Ok("tracker/issues"));
        for unset in ["", "tracker/", "/tracker", "tracker//archive"] {
            assert!(parse_whole_path(unset).is_err(), "{unset}");
        }
    }

    #[test]
    fn placements_have_names() {
        assert_eq!(parse_placement("global"), Ok(Placement::Global));
        assert_eq!(parse_placement("local"), Ok(Placement::Local { partitions: 1 }));
        assert_eq!(parse_placement("local:8"), Ok(Placement::Local { partitions: 8 }));
        for wrong in ["", "local:", "local:x", "local:256", "global:2"] {
            assert!(parse_placement(wrong).is_err(), "{wrong}");
        }
    }
}
