//! Files with the node's known peers, the clients' ticket and the enabled capabilities.

use std::path::PathBuf;

use aspen_core::capability::Capabilities;
use aspen_core::{NodeRecord, runtime};
use aspen_net::Ticket;
use aspen_storage::own_files::OpenedPath;
use async_trait::async_trait;

use crate::compose::{AcquaintanceSink, Acquaintances, PeerSink};
use crate::disk::data_dir::{DataDir, DataDirError, Identity, write_atomically, write_json};

/// Keeps the peers for the next run, and the ticket for clients.
pub(super) struct PeerFiles {
    dir: PathBuf,
    opened: OpenedPath,
    peers: PathBuf,
    acquaintances: PathBuf,
    ticket: PathBuf,
}

impl PeerFiles {
    /// In a data directory.
    pub(super) fn new(dir: &DataDir) -> Self {
        Self {
            dir: dir.path().to_owned(),
            opened: dir.opened.clone(),
            peers: dir.peers_file(),
            acquaintances: dir.acquaintances_file(),
            ticket: dir.ticket_file(),
        }
    }
}

#[async_trait]
impl PeerSink for PeerFiles {
    async fn save_peers(&self, peers: Vec<NodeRecord>) {
        let path = self.peers.clone();
        save(self.opened.clone(), "peers", move || DataDir::save_peers(&path, &peers)).await;
    }

    async fn save_ticket(&self, ticket: Ticket) -> bool {
        let path = self.ticket.clone();
        save(self.opened.clone(), "ticket", move || {
            write_atomically(&path, format!("{ticket}\n").as_bytes())
        })
        .await
    }

    async fn save_capabilities(&self, enabled: Capabilities) -> bool {
        let dir = self.dir.clone();
        save(self.opened.clone(), "identity", move || Identity::require(&dir, &enabled)).await
    }
}

#[async_trait]
impl AcquaintanceSink for PeerFiles {
    async fn save_acquaintances(&self, acquaintances: Acquaintances) -> bool {
        let (path, ticket) = (self.acquaintances.clone(), self.ticket.clone());
        let write = move || {
            if acquaintances.is_refused() {
                // It leads to the original. The directory may have none.
                let _ = std::fs::remove_file(ticket);
            }
            write_json(&path, &acquaintances)
        };
        save(self.opened.clone(), "peers' starts", write).await
    }
}

async fn save(
    dir: OpenedPath,
    what: &str,
    write: impl FnOnce() -> Result<(), DataDirError> + Send + 'static,
) -> bool {
    let result = runtime::spawn_blocking(move || dir.check().map(|()| write())).await.flatten();
    let failure = match result {
        Ok(Ok(())) => return true,
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::warn!(what, error = failure, "file cannot be written");
    false
}
