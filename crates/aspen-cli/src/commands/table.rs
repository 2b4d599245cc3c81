//! The command `aspen table`.

use std::sync::Arc;

use aspen_core::{KeyValue, KeyValueStore, Projection, ScanOrder, ScanRequest};
use aspen_layers::Namespace;
use aspen_layers::document::parse;
use aspen_layers::table::{TableKeys, key_to_json, table_names};

use super::kv::scan::next_page;
use crate::args::table::{TableCommand, TableScanArgs};
use crate::exit::CliError;
use crate::output::{Cell, Output};

pub(super) async fn run(
    store: Arc<dyn KeyValueStore>,
    namespace: &Namespace,
    command: TableCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    match command {
        TableCommand::List => list(&*store, namespace, output).await,
        TableCommand::Scan(args) => scan(&*store, namespace, args, output).await,
    }
}

async fn list(
    store: &dyn KeyValueStore,
    namespace: &Namespace,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut rows = Vec::new();
    for name in table_names(store, namespace).await? {
        let all = ScanRequest::new(TableKeys::new(namespace, &name).all());
        let page = store.scan(ScanRequest { projection: Projection::CountOnly, ..all }).await?;
        rows.push(vec![Cell::Name(name.into()), Cell::json(page.count)]);
    }
    output.rows(&["table", "entries"], rows)
}

async fn scan(
    store: &dyn KeyValueStore,
    namespace: &Namespace,
    args: TableScanArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let keys = TableKeys::new(namespace, &args.name);
    let order = if args.reverse { ScanOrder::Reverse } else { ScanOrder::Forward };
    let mut request = ScanRequest { order, ..ScanRequest::new(keys.all()) };
    let mut left = output.limit(args.limit, args.all, 100).unwrap_or(u64::MAX);
    while left > 0 {
        request.limit = request.limit.min(left.try_into().unwrap_or(u32::MAX));
        let page = next_page(store, &request, left).await?;
        if page.entries.is_empty() && request.cursor.is_none() {
            output.remark(format!("table {} has no entries", args.name));
        }
        output.rows(&["key", "value"], page.entries.iter().map(|entry| row(&keys, entry)))?;
        left = left.saturating_sub(page.entries.len() as u64);
        request.cursor = page.cursor;
        if request.cursor.is_none() {
            return Ok(());
        }
    }
    output.remark("there are more entries; use --all or a larger --limit");
    Ok(())
}

/// Anything that cannot be decoded exactly is shown as it is stored.
fn row(keys: &TableKeys, KeyValue { key, value, .. }: &KeyValue) -> Vec<Cell> {
    let decoded = keys.decode(key).map(|key| Cell::Json(key_to_json(&key)));
    vec![
        decoded.unwrap_or_else(|_| Cell::Name(key.as_bytes().into())),
        parse(value.as_bytes()).map_or_else(|_| Cell::Bytes(value.as_bytes().into()), Cell::Json),
    ]
}
