//! The command `aspen restore`.

mod past;

use std::sync::Arc;

use aspen_backup::{
    BackupError, PastMoment, RestoreReport, RestoreRequest, RestoreSource, RestoreSummary,
    StoreShards, give_up_restore,
};
use aspen_client::Client;
use aspen_client::txn::Database;
use aspen_core::{KeyRange, KeyValueStore, Revision, ScanRequest};
use aspen_layers::Namespace;
use aspen_layers::document::SavedCollection;
use serde_json::json;

use super::backup::follow::position;
use super::backup::shown::{bar, watched};
use super::backup::{blocking, failed, locate, warn};
use crate::args::backup::RestoreArgs;
use crate::exit::CliError;
use crate::output::Output;

pub(super) async fn run(
    client: Arc<Client>,
    namespace: &Namespace,
    args: RestoreArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let store = StoreShards::of_cluster(&*client).await.map_err(failed)?;
    let Some(from) = &args.from else {
        give_up_restore(&store).await.map_err(failed)?;
        return output.line("the cluster accepts writes again");
    };
    let request = request(&args, namespace)?;
    let (moment, progress) = (request.moment.clone(), request.progress.clone());
    let mut store = if args.etcd { store.restoring_only_etcd() } else { store };
    if args.allow_unprotected_etcd {
        store = store.allowing_unprotected_etcd();
    }
    let source = if from.as_os_str() == "-" {
        RestoreSource::Stream(Box::new(std::io::stdin()))
    } else {
        let from = locate(from)?;
        // Even an empty prefix leaves out the etcd keyspace of a directory.
        if args.prefix.is_some()
            && !args.etcd
            && blocking(&from, |from| from.is_directory()).await?
        {
            store = store.restoring_only_shards();
        }
        RestoreSource::Location(from)
    };
    let mut restore = request.prepare(source, &store).await.map_err(failed)?;
    if let Some(name) = &args.collection {
        let saved = SavedCollection::find(restore.extracted(), namespace, name).await?;
        restore = restore.limit_to(saved.range(), saved.may_be_empty()).await.map_err(failed)?;
        saved.adopt(&Database::new(client)).await?;
    }
    past::announce(&moment, restore.state());
    let bar = bar(restore.state().file_bytes);
    let report = watched(&bar, &progress, restore.run()).await.map_err(restore_failed)?;
    show(&report, &moment, output)
}

fn request(args: &RestoreArgs, namespace: &Namespace) -> Result<RestoreRequest, CliError> {
    let mut request = RestoreRequest::default();
    request.moment = args.at.as_deref().map_or(Ok(PastMoment::Latest), past::parse)?;
    request.branch.clone_from(&args.branch);
    request.options.above = args.above.map(Revision::new);
    if let Some(prefix) = &args.prefix {
        request.options.range = KeyRange::prefix(args.key.bytes(prefix)?);
    }
    request.extract = args.collection.as_ref().map(|_| SavedCollection::directory_keys(namespace));
    request.warn = warn;
    Ok(request)
}

pub(super) async fn has_etcd_keys(client: &Client) -> Result<bool, CliError> {
    let Some(keyspace) = client.etcd_keyspace().await? else { return Ok(false) };
    let first = ScanRequest { limit: 1, ..ScanRequest::new(KeyRange::all()) };
    Ok(!keyspace.scan(first).await?.entries.is_empty())
}

fn restore_failed(error: BackupError) -> CliError {
    if error.is_target_not_empty() {
        eprintln!(
            "aspen: the store is not empty, so nothing was restored. If you meant to resume a \
             restore, it has already finished, unless it was given up or `aspen cluster status` \
             lists it as unfinished"
        );
    }
    failed(error)
}

fn show(report: &RestoreReport, moment: &PastMoment, output: &mut Output) -> Result<(), CliError> {
    let (RestoreSummary { keys, revision, is_continued }, state) = (report.summary, &report.state);
    if output.is_json() {
        let requested_ms =
            if let PastMoment::Time(time_ms) = moment { Some(time_ms) } else { None };
        return output.json(&json!({
            "keys": keys, "revision": revision.get(), "continued": is_continued,
            "time_ms": state.time_ms, "position": position(&state.revisions),
            "requested_ms": requested_ms, "warnings": report.warnings,
            "source": state.source.as_ref().map(|path| path.to_string_lossy()),
        }));
    }
    let continued =
        if is_continued { " (finished a restore that had been interrupted)" } else { "" };
    output.line(format!("restored {keys} keys; new revisions are above {revision}{continued}"))
}
