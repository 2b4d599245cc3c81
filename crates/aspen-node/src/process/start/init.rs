//! The one-time step that tells a waiting node to bootstrap a cluster.
//!
//! The request is a file in the data directory, so it cannot outlive the node's volume as a
//! setting would.

use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_core::{ClusterId, runtime};

use crate::disk::data_dir::{DataDirError, Identity, Stage};
use crate::process::error::StartError;

const REQUEST_FILE: &str = "init";

/// How often both sides look at the data directory.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Tells the node that waits for a cluster in `dir` to bootstrap one, and returns the cluster once
/// the node is a member. As with the `bootstrap` setting, a node that finds a cluster joins it
/// instead. Calling this for a member changes nothing.
///
/// # Errors
/// If `dir` is not writable, or the node is not a member within `timeout`.
pub async fn init_cluster(dir: &Path, timeout: Duration) -> Result<ClusterId, StartError> {
    let (deadline, mut is_requested) = (runtime::now() + timeout, false);
    let request = dir.join(REQUEST_FILE);
    let outcome = loop {
        let path = dir.to_owned();
        match runtime::spawn_blocking(move || Identity::load(&path)).await?? {
            Some(Identity { stage: Stage::Member, cluster: Some(id), .. }) => break Ok(id),
            Some(Identity { stage: Stage::New, .. }) if !is_requested => {
                let path = request.clone();
                let written = runtime::spawn_blocking(move || std::fs::write(path, [])).await?;
                written.map_err(|error| DataDirError::io(&request, &error))?;
                is_requested = true;
            }
            _ if runtime::now() >= deadline => break Err(no_cluster(dir, timeout).into()),
            _ => runtime::sleep(POLL_INTERVAL).await,
        }
    };
    take(request).await;
    outcome
}

fn no_cluster(dir: &Path, timeout: Duration) -> DataDirError {
    let detail = format!(
        "no node has formed a cluster here within {} s; start the node with `discover`, `seeds` \
         or `peer` and without a ticket, check its log, and run this again",
        timeout.as_secs()
    );
    DataDirError::Io { path: dir.to_owned(), detail }
}

/// Waits for a request and consumes it.
pub(crate) async fn requested(dir: &Path) {
    while !take(dir.join(REQUEST_FILE)).await {
        runtime::sleep(POLL_INTERVAL).await;
    }
}

async fn take(request: PathBuf) -> bool {
    matches!(runtime::spawn_blocking(move || std::fs::remove_file(request)).await, Ok(Ok(())))
}
