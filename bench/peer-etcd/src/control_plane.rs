//! Kubernetes' whole write path: updates of any object, which three API servers watch.

use crate::drive::Operation;
use crate::keys::{Keys, Random};
use crate::kubernetes::update;
use etcd_client::{Client, Error, GetOptions, KvClient, WatchOptions, WatchStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use tokio::sync::watch;

const API_SERVERS: usize = 3;

/// What the API servers know.
#[derive(Clone)]
pub struct Caches {
    /// The revision of each object.
    objects: Arc<[AtomicI64]>,
    /// The revision of the last event of each watch.
    watches: Vec<watch::Receiver<i64>>,
}

impl Caches {
    /// Lists all objects, and watches them with their previous values, through one member each.
    pub async fn open(endpoints: &[String], keys: &Keys) -> Result<Self, Error> {
        let (first, end) = (keys.key(0), keys.key(keys.count()));
        let kv = Client::connect(endpoints, None).await?.kv_client();
        let all = GetOptions::new().with_range(end.clone()).with_keys_only();
        let listed = kv.max_decoding_message_size(usize::MAX).get(first.clone(), Some(all)).await?;
        if listed.kvs().len() as u64 != keys.count() {
            return Err(Error::InvalidArgs("load the keys first".to_owned()));
        }
        let next = listed.header().map_or(0, |header| header.revision()) + 1;
        let all = WatchOptions::new().with_range(end).with_prev_key().with_start_revision(next);
        let mut watches = Vec::new();
        for endpoint in endpoints.iter().cycle().take(API_SERVERS) {
            let client = Client::connect([endpoint], None).await?.watch_client();
            let mut client = client.max_decoding_message_size(usize::MAX);
            let (seen, receiver) = watch::channel(next - 1);
            tokio::spawn(follow(client.watch(first.clone(), Some(all.clone())).await?, seen));
            watches.push(receiver);
        }
        Ok(Self {
            objects: listed.kvs().iter().map(|kv| kv.mod_revision().into()).collect(),
            watches,
        })
    }
}

/// Ends at a missing event or previous value, so that all further operations fail.
async fn follow(mut stream: WatchStream, seen: watch::Sender<i64>) -> Option<()> {
    let mut revision = *seen.borrow();
    loop {
        let response = stream.message().await.ok()?.filter(|response| !response.canceled())?;
        for event in response.events() {
            revision += 1;
            event.prev_kv().and(event.kv()).filter(|kv| kv.mod_revision() == revision)?;
        }
        seen.send_replace(revision);
    }
}

/// Updates an object, and waits until every API server has the event.
pub struct Controller {
    pub kv: KvClient,
    pub caches: Caches,
}

impl Operation for Controller {
    type Error = Error;

    async fn run(&mut self, keys: &Keys, random: &mut Random) -> Result<Option<u32>, Error> {
        let index = keys.pick(random);
        let cached = &self.caches.objects[index as usize];
        let revision = update(&mut self.kv, keys, index, cached.load(Relaxed)).await?;
        cached.fetch_max(revision, Relaxed);
        for watch in &mut self.caches.watches {
            let failed = |_| Error::WatchError("a watch has failed".to_owned());
            watch.wait_for(|seen| *seen >= revision).await.map_err(failed)?;
        }
        Ok(None)
    }
}
