//! The command `aspen doctor`.

mod backup;
mod cluster;
mod directory;
mod finding;
#[cfg(test)]
mod tests;

use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime;
use serde_json::json;

use self::finding::{Finding, Severity};
use super::with_client;
use crate::args::GlobalArgs;
use crate::args::operator::DoctorArgs;
use crate::cluster_sample::ClusterSample;
use crate::exit::CliError;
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
        return with_client(global, async |client| examine_cluster(&client, output).await).await;
    };
    let failed = CliError::io(format!("cannot examine {}", dir.display()));
    let findings = runtime::spawn_blocking(move || directory::examine(&dir)).await;
    report(findings.flatten().map_err(failed)?, output)
}

async fn examine_cluster(client: &Client, output: &mut Output) -> Result<(), CliError> {
    let earlier = ClusterSample::take(client).await?;
    runtime::sleep(OBSERVATION).await;
    report(cluster::examine(&earlier, &ClusterSample::take(client).await?), output)
}

/// Prints the findings, the worst first, and ends with the exit code of that one.
fn report(mut findings: Vec<Finding>, output: &mut Output) -> Result<(), CliError> {
    findings.sort_by_key(|finding| finding.severity);
    let (status, outcome) = match findings.first().map(|finding| finding.severity) {
        Some(Severity::Critical) => ("critical", Err(CliError::Negative)),
        Some(Severity::Warning) => ("warning", Err(CliError::Warnings)),
        Some(Severity::Note) | None => ("ok", Ok(())),
    };
    if output.is_json() {
        return output.json(&json!({"status": status, "findings": findings})).and(outcome);
    }
    findings.iter().try_for_each(|finding| output.line(finding))?;
    outcome.and_then(|()| output.line("no problems found"))
}
