//! The command `aspen doctor`.

mod backup;
mod cluster;
mod contention;
mod cookies;
mod directory;
mod finding;
mod growth;
mod network;
mod partitions;
mod queues;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::Request;
use aspen_core::request::access::GetCookies;
use aspen_core::request::contention::GetContendedKeys;
use aspen_core::request::etcd::GetEtcdAlarms;
use aspen_core::{ControlError, ErrorKind, KeyRange, runtime};
use serde_json::{Value as Json, json};

use self::finding::{Finding, Severity};
use self::network::Route;
use super::with_probe;
use crate::args::GlobalArgs;
use crate::args::operator::DoctorArgs;
use crate::cluster_sample::{ClusterSample, REPORTS_TIMEOUT};
use crate::exit::CliError;
use crate::key_names::name_contended;
use crate::outage::{self, OutageProbe};
use crate::output::Output;

/// The time between the two looks at a cluster, which tell what lasts from what passes.
const OBSERVATION: Duration = Duration::from_secs(1);

pub(super) async fn run(
    global: &GlobalArgs,
    args: DoctorArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    if let Some(dir) = args.backup {
        let failed = CliError::io(format!("cannot examine {}", dir.display()));
        let finding = runtime::spawn_blocking(move || backup::examine(&dir)).await;
        return report(Vec::from_iter(finding.flatten().map_err(failed)?), output);
    }
    let Some(dir) = args.dir else {
        let examine =
            async |client: Arc<Client>, probe| examine_cluster(&client, &probe, output).await;
        return with_probe(global, examine).await;
    };
    let failed = CliError::io(format!("cannot examine {}", dir.display()));
    let findings = runtime::spawn_blocking(move || directory::examine(&dir)).await;
    report(findings.flatten().map_err(failed)?, output)
}

async fn examine_cluster(
    client: &Client,
    probe: &OutageProbe,
    output: &mut Output,
) -> Result<(), CliError> {
    match observe(client, probe).await {
        Ok((mut findings, sample)) => {
            findings.extend(partitions::examine_keys(client, &sample).await);
            findings.extend(queues::examine(client).await);
            report_with_routes(findings, &network::routes(probe, &sample.status).await?, output)
        }
        Err(error @ ControlError::Unavailable(_)) => {
            let tried = probe.run().await.join("\n    ");
            let problem = format!("no node responds; tried:\n    {tried}");
            let finding = Severity::Critical.of("unreachable", problem, outage::ADVICE);
            // An unreachable cluster has an exit code of its own.
            match report(vec![finding], output) {
                Err(CliError::Negative) => Err(error.into()),
                printed => printed,
            }
        }
        Err(error @ ControlError::Denied(_)) => {
            output.remark("use a current, unscoped ticket, such as `ticket` in a data directory");
            Err(error.into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the findings and the latest sample.
async fn observe(
    client: &Client,
    probe: &OutageProbe,
) -> Result<(Vec<Finding>, ClusterSample), ControlError> {
    let earlier = ClusterSample::take(client, probe).await?;
    let (cookies, alarms) = (ask(client, &GetCookies), ask(client, &GetEtcdAlarms));
    let all_keys = GetContendedKeys { range: KeyRange::all() };
    let (cookies, alarms, contended, ()) =
        tokio::join!(cookies, alarms, ask(client, &all_keys), runtime::sleep(OBSERVATION));
    let later = ClusterSample::take(client, probe).await?;
    let mut findings = cluster::examine(&earlier, &later);
    findings.extend(backup::job(&earlier));
    findings.extend(cookies::examine(&cookies?));
    findings.extend(alarms?.into_iter().map(cluster::etcd_alarm));
    let mut contended = contended.unwrap_or_default();
    contended.retain(contention::is_hot);
    name_contended(client, &mut contended).await;
    findings.extend(contention::examine(&contended));
    Ok((findings, later))
}

pub(super) async fn cluster_json(
    client: &Client,
    probe: &OutageProbe,
) -> Result<Json, ControlError> {
    let (mut findings, sample) = observe(client, probe).await?;
    // The console asks every few seconds, which is too often to read keys.
    findings.extend(partitions::examine_sizes(&sample));
    Ok(summarize(&mut findings).0)
}

/// Older and unreachable nodes report nothing, which other checks notice.
async fn ask<R: Request<Response: Default>>(
    client: &Client,
    request: &R,
) -> Result<R::Response, ControlError> {
    match runtime::timeout(REPORTS_TIMEOUT, client.request(request)).await {
        Ok(Err(error)) if error.kind() == ErrorKind::Denied => {
            Err(ControlError::Denied("`doctor` needs a ticket without prefixes".to_owned()))
        }
        answer => Ok(answer.ok().and_then(Result::ok).unwrap_or_default()),
    }
}

/// Sorts the findings, the worst first. Returns them as JSON, and the command's result.
fn summarize(findings: &mut [Finding]) -> (Json, Result<(), CliError>) {
    findings.sort_by_key(|finding| finding.severity);
    let (status, outcome) = match findings.first().map(|finding| finding.severity) {
        Some(Severity::Critical) => ("critical", Err(CliError::Negative)),
        Some(Severity::Warning) => ("warning", Err(CliError::Warnings)),
        Some(Severity::Note) | None => ("ok", Ok(())),
    };
    (json!({"status": status, "findings": findings}), outcome)
}

/// Like [`report`], but also shows how this machine reaches each node.
fn report_with_routes(
    mut findings: Vec<Finding>,
    routes: &[Route],
    output: &mut Output,
) -> Result<(), CliError> {
    findings.extend(routes.iter().filter_map(Route::finding));
    if output.is_json() {
        let (mut json, outcome) = summarize(&mut findings);
        json["routes"] = routes.iter().map(Route::to_json).collect();
        return output.json(&json).and(outcome);
    }
    routes.iter().try_for_each(|route| output.line(route))?;
    report(findings, output)
}

/// Prints the findings, the worst first, and ends with the exit code of that one.
fn report(mut findings: Vec<Finding>, output: &mut Output) -> Result<(), CliError> {
    let (json, outcome) = summarize(&mut findings);
    if output.is_json() {
        return output.json(&json).and(outcome);
    }
    findings.iter().try_for_each(|finding| output.line(finding))?;
    outcome.and_then(|()| output.line("no problems found"))
}
