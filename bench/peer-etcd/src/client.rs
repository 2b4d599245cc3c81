//! The client of one closed loop.

use crate::drive::Operation;
use crate::keys::{Keys, Random};
use crate::kubernetes::ApiServer;
use crate::watched::Watched;
use crate::workload::Workload;
use etcd_client::{Client, Error, KvClient};

/// A workload, and the state that it keeps between operations.
pub struct LoopClient {
    workload: Workload,
    index: u64,
    kv: KvClient,
    watched: Watched,
    api_server: ApiServer,
}

impl LoopClient {
    /// Creates the client of the loop at `index`.
    pub fn new(client: &Client, index: usize, workload: Workload) -> Self {
        let (kv, watched) = (client.kv_client(), Watched::new(client.watch_client(), index));
        Self { workload, index: index as u64, kv, watched, api_server: ApiServer::default() }
    }
}

impl Operation for LoopClient {
    type Error = Error;

    async fn run(&mut self, keys: &Keys, random: &mut Random) -> Result<Option<u32>, Error> {
        let kv = &mut self.kv;
        match self.workload {
            Workload::Watch => self.watched.run(kv, keys).await.map(|()| None),
            Workload::Update => self.api_server.update(kv, keys, self.index).await.map(|()| None),
            Workload::List => self.api_server.list(kv, keys).await.map(|()| None),
            workload => workload.run(kv, keys, random).await,
        }
    }
}
