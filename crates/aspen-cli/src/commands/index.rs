//! The commands `aspen index` and `aspen explain`.

use std::sync::Arc;

use aspen_client::txn::Database;
use aspen_core::{ErrorKind, KeyValueStore};
use aspen_layers::Namespace;
use aspen_layers::document::{Collection, DocumentIndex};
use aspen_layers::index::{CheckReport, Finding, IndexState, IndexStatistics, Progress};
use aspen_text::documents::explanation_json;
use serde_json::{Value as Json, json};

use super::doc::find::{open_queried, query};
use super::doc::open;
use super::operations::with_progress;
use crate::args::document::{ExplainArgs, IndexCommand, IndexCreateArgs};
use crate::exit::CliError;
use crate::output::Output;
use crate::progress_bar::spinner;

pub(super) async fn run(
    store: Arc<dyn KeyValueStore>,
    namespace: &Namespace,
    command: IndexCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    let database = Database::new(store);
    match command {
        IndexCommand::Create(args) => create(&database, namespace, args, output).await,
        IndexCommand::List { collection } => {
            let documents = open(&database, namespace, &collection).await?;
            list(&documents.indexes().await?, output)
        }
        IndexCommand::Show(index) => {
            let documents = open(&database, namespace, &index.collection).await?;
            show(&documents, &index.name, output).await
        }
        IndexCommand::Drop(index) => {
            let documents = open(&database, namespace, &index.collection).await?;
            with_progress(async |progress| {
                documents.drop_index_with_progress(&index.name, &progress).await
            })
            .await?;
            match output.is_json() {
                true => output.json(&json!({"dropped": index.name})),
                false => output.line(format!("dropped {}", index.name)),
            }
        }
        IndexCommand::Build { index, again } => {
            let documents = open(&database, namespace, &index.collection).await?;
            let how = if again { BuildMode::Again } else { BuildMode::Resume };
            build(&documents, &index.name, how, output).await
        }
        IndexCommand::Analyze(index) => {
            let documents = open(&database, namespace, &index.collection).await?;
            documents.analyze_index(&index.name).await?;
            show(&documents, &index.name, output).await
        }
        IndexCommand::Check { index, repair } => {
            let documents = open(&database, namespace, &index.collection).await?;
            let report = match repair {
                true => documents.repair_index(&index.name).await?,
                false => documents.check_index(&index.name).await?,
            };
            print_report(&report, output)
        }
    }
}

async fn create(
    database: &Database,
    namespace: &Namespace,
    args: IndexCreateArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let IndexCreateArgs { index, fields, covering, unique, only, no_build } = args;
    let documents = open(database, namespace, &index.collection).await?;
    let name = index.name.clone();
    let index = DocumentIndex { name: index.name, fields, covering, unique, only };
    let existing = documents.indexes().await?.into_iter().find(|(other, _)| other.name == name);
    // The same command resumes an interrupted build.
    if existing
        .is_some_and(|(other, state)| no_build || other != index || state == IndexState::Readable)
    {
        return Err(CliError::Invalid(format!("index {name} already exists")));
    }
    if !no_build {
        return build(&documents, &name, BuildMode::Create(index), output).await;
    }
    documents.add_index(index).await?;
    match output.is_json() {
        true => output.json(&json!({"created": name})),
        false => output.line(format!("created {name}")),
    }
}

enum BuildMode {
    Create(DocumentIndex),
    Resume,
    Again,
}

async fn build_with_progress(
    documents: &Collection,
    name: &str,
    mode: BuildMode,
) -> Result<Progress, CliError> {
    let bar = spinner("{msg} ({elapsed})");
    let observe = |progress: Progress| {
        let Progress { records, records_estimate: all, .. } = progress;
        bar.set_message(match all > records {
            true => format!("{records} of about {all} documents"),
            false => format!("{records} documents"),
        });
        bar.tick();
    };
    let built = match mode {
        BuildMode::Create(index) => documents.create_index(index, observe).await,
        BuildMode::Resume => documents.build_index(name, observe).await,
        BuildMode::Again => documents.rebuild_index(name, observe).await,
    };
    bar.finish_and_clear();
    if built.as_ref().is_err_and(|error| error.kind() == ErrorKind::Denied) {
        return Ok(built?);
    }
    let exists = documents.options().indexes.iter().any(|index| index.name == name);
    let state = if exists { "is unfinished (see `aspen operations`)" } else { "was not created" };
    built.map_err(|error| CliError::from(error).at(format!("index {name} {state}")))
}

async fn build(
    documents: &Collection,
    name: &str,
    mode: BuildMode,
    output: &mut Output,
) -> Result<(), CliError> {
    let Progress { records, entries, .. } =
        Box::pin(build_with_progress(documents, name, mode)).await?;
    match output.is_json() {
        true => output.json(&json!({"built": name, "documents": records, "entries": entries})),
        false => output.line(format!("built {name}: {entries} entries of {records} documents")),
    }
}

fn list(indexes: &[(DocumentIndex, IndexState)], output: &mut Output) -> Result<(), CliError> {
    if output.is_json() {
        return indexes
            .iter()
            .try_for_each(|(index, state)| output.json(&index_json(index, *state)));
    }
    let rows = indexes.iter().map(|(index, state)| {
        let unique = if index.unique { "yes" } else { "no" };
        let only = index.only.clone().unwrap_or_default();
        let (fields, covering) = (index.fields.join(", "), index.covering.join(", "));
        vec![index.name.clone(), fields, covering, unique.to_owned(), only, state.to_string()]
    });
    output.table(&["index", "fields", "covering", "unique", "only", "state"], rows)
}

fn index_json(index: &DocumentIndex, state: IndexState) -> Json {
    let DocumentIndex { name, fields, covering, unique, only } = index;
    let state = state.to_string();
    json!({
        "index": name, "fields": fields, "covering": covering, "unique": unique, "only": only,
        "state": state,
    })
}

async fn show(documents: &Collection, name: &str, output: &mut Output) -> Result<(), CliError> {
    let indexes = documents.indexes().await?;
    let Some((index, state)) = indexes.iter().find(|(index, _)| index.name == name) else {
        output.remark(format!("no index {name}"));
        return Err(CliError::Negative);
    };
    let statistics = documents.index_statistics(name).await?;
    if output.is_json() {
        let mut shown = index_json(index, *state);
        shown["statistics"] = statistics.iter().map(statistics_json).collect();
        return output.json(&shown);
    }
    list(std::slice::from_ref(&(index.clone(), *state)), output)?;
    let rows = statistics.iter().enumerate().map(|(partition, it)| {
        let distinct: Vec<String> = it.distinct.iter().map(ToString::to_string).collect();
        let (records, entries) = (it.records.to_string(), it.entries.to_string());
        vec![(partition + 1).to_string(), records, entries, distinct.join(", ")]
    });
    output.table(&["partition", "documents", "entries", "different values"], rows)
}

fn statistics_json(statistics: &IndexStatistics) -> Json {
    let IndexStatistics { records, entries, distinct, .. } = statistics;
    json!({"documents": records, "entries": entries, "distinct": distinct})
}

fn print_report(report: &CheckReport, output: &mut Output) -> Result<(), CliError> {
    let CheckReport { records, entries, differences, repaired, findings } = report;
    if output.is_json() {
        let findings: Vec<String> = findings.iter().map(finding_text).collect();
        output.json(&json!({
            "documents": records, "entries": entries, "differences": differences,
            "repaired": repaired, "findings": findings,
        }))?;
    } else {
        let compared = format!("{records} documents and {entries} entries compared");
        output.line(format!("{compared}, {differences} differences, {repaired} repaired"))?;
        findings.iter().try_for_each(|finding| output.line(finding_text(finding)))?;
        match differences - findings.len() as u64 {
            0 => {}
            more => output.line(format!("… and {more} more"))?,
        }
    }
    if repaired < differences { Err(CliError::Negative) } else { Ok(()) }
}

fn finding_text(finding: &Finding) -> String {
    match finding {
        Finding::Missing { record, entry } => {
            format!("document {record} is missing the entry {entry}")
        }
        Finding::Dangling { entry } => format!("the entry {entry} has no document"),
        Finding::NotUnique { record, entry } => {
            format!("document {record} duplicates the values of another document: {entry}")
        }
    }
}

pub(super) async fn explain(
    store: Arc<dyn KeyValueStore>,
    namespace: &Namespace,
    args: ExplainArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let database = Database::new(store);
    let documents = open_queried(&database, namespace, &args.query).await?;
    let mut query = query(&args.query)?;
    query.limit = args.limit;
    let snapshot = documents.snapshot().await?;
    let explanation = match args.query.fields.is_empty() {
        true => documents.explain(&snapshot, query).await?,
        false => documents.explain_select(&snapshot, query, &args.query.fields).await?,
    };
    match output.is_json() {
        true => output.json(&explanation_json(&explanation)),
        false => output.line(explanation),
    }
}
