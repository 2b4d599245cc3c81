//! Object storage in memory, with the rules and failures of real buckets.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{
    BackupError, BackupPlan, FollowStatus, Location, ObjectStorage, PastMoment, PastState,
    StorageFailure, Upload, restore_past,
};
use aspen_core::{KeyValue, runtime};
use parking_lot::{Mutex, MutexGuard};

use crate::follow::keys_at;
use crate::support::{Shards, slow_clock_while};

pub(crate) const URL: &str = "test://bucket/live";

#[derive(Default)]
pub(crate) struct Server {
    pub(crate) objects: BTreeMap<String, Vec<u8>>,
    /// A listing counts once for each page.
    pub(crate) requests: u64,
    pub(crate) is_down: bool,
    pub(crate) lists_nothing: bool,
    pub(crate) is_write_once: bool,
    pub(crate) read_failure: Option<StorageFailure>,
    pub(crate) remove_failure: Option<StorageFailure>,
    pub(crate) archived: BTreeSet<String>,
    /// One bit for each of the next writes and removals: whether it takes effect but fails.
    pub(crate) lost_replies: u64,
    /// Shared with every unfinished upload of a base.
    base_uploads: Arc<()>,
}

impl Server {
    fn reply(&mut self) -> io::Result<()> {
        let is_lost = self.lost_replies & 1 == 1;
        self.lost_replies >>= 1;
        if is_lost { Err(io::Error::other("no reply")) } else { Ok(()) }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Storage(pub(crate) Arc<Mutex<Server>>);

struct NewObject {
    storage: Storage,
    url: String,
    is_exclusive: bool,
    bytes: Vec<u8>,
    _base_upload: Option<Arc<()>>,
}

impl Storage {
    fn request(&self) -> io::Result<MutexGuard<'_, Server>> {
        let mut server = self.0.lock();
        server.requests += 1;
        if server.is_down { Err(io::Error::other("down")) } else { Ok(server) }
    }

    pub(crate) fn location(&self) -> Location {
        Location::remote(URL, Arc::new(self.clone()))
    }

    pub(crate) fn plan(&self) -> BackupPlan {
        BackupPlan::new(self.location(), Default::default())
    }

    /// Returns the URLs that contain `part`.
    pub(crate) fn find(&self, part: &str) -> Vec<String> {
        self.0.lock().objects.keys().filter(|url| url.contains(part)).cloned().collect()
    }

    /// Returns a bucket with only the objects directly below a URL.
    pub(crate) fn only(&self, directory: &str) -> Self {
        let copy = Self::default();
        for (url, bytes) in &self.0.lock().objects {
            if let Some((_, name)) = url.rsplit_once('/').filter(|parts| parts.0 == directory) {
                copy.0.lock().objects.insert(format!("{URL}/{name}"), bytes.clone());
            }
        }
        copy
    }

    /// Returns the URL of the last branch that has a base.
    pub(crate) fn newest_branch(&self) -> String {
        self.find("base-").last().unwrap().rsplit_once('/').unwrap().0.to_owned()
    }

    /// Runs work that writes bases on a paused clock.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let is_writing = || Arc::strong_count(&self.0.lock().base_uploads) > 1;
        let done = tokio::select! {
            biased;
            done = runtime::timeout(Duration::from_secs(5_000), Box::pin(work)) => done.unwrap(),
            never = slow_clock_while(is_writing) => match never {},
        };
        // Paused time advances only once the last request has ended.
        runtime::sleep(Duration::from_millis(1)).await;
        done
    }

    /// Keeps a continuous backup during `work`, and then drops it as a crash would.
    pub(crate) async fn following(
        &self,
        plan: &BackupPlan,
        store: &Shards,
        work: impl Future<Output = ()>,
    ) {
        let mut observe = |_: &FollowStatus| ();
        let both = async {
            tokio::select! {
                biased;
                failed = plan.follow(&store.shards, &mut observe) => panic!("{failed:?}"),
                () = work => {}
            }
        };
        self.run(both).await;
    }

    pub(crate) async fn restore(&self, moment: &PastMoment) -> Result<Vec<KeyValue>, BackupError> {
        let restored = Shards::new(1);
        let state = PastState::locate(&self.location(), moment, &restored.shards)?;
        restore_past(&restored.shards, &state, &Default::default(), &Arc::default()).await?;
        Ok(keys_at(&restored, None).await)
    }

    pub(crate) async fn assert_restores(&self, store: &Shards) {
        assert_eq!(self.restore(&PastMoment::Latest).await.unwrap(), keys_at(store, None).await);
    }
}

impl ObjectStorage for Storage {
    fn list(&self, url: &str) -> io::Result<Vec<String>> {
        self.list_from(url, "", "", usize::MAX)
    }

    fn list_from(
        &self,
        url: &str,
        prefix: &str,
        after: &str,
        count_max: usize,
    ) -> io::Result<Vec<String>> {
        let (mut server, start) = (self.request()?, format!("{url}/{prefix}"));
        let below = server.objects.range(start.clone()..).map(|(name, _)| name);
        let below = below.take_while(|name| name.starts_with(&start) && !server.lists_nothing);
        let names = below.filter_map(|name| name[url.len() + 1..].split('/').next());
        let mut names: Vec<_> = names.filter(|name| *name > after).map(str::to_owned).collect();
        names.dedup();
        names.truncate(count_max);
        server.requests += names.len() as u64 / 1_000;
        Ok(names)
    }

    fn open(&self, url: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let server = self.request()?;
        let bytes = server.objects.get(url).cloned().ok_or(io::ErrorKind::NotFound)?;
        let archived = server.archived.contains(url).then_some(StorageFailure::Archived);
        if let Some(failure) = archived.or(server.read_failure) {
            return Err(failure.error("unreadable"));
        }
        let len_bytes = bytes.len() as u64;
        Ok((Box::new(Cursor::new(bytes)), len_bytes))
    }

    fn create(&self, url: &str, is_exclusive: bool) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(NewObject {
            storage: self.clone(),
            url: url.to_owned(),
            is_exclusive,
            bytes: Vec::new(),
            _base_upload: url.contains("base-").then(|| self.0.lock().base_uploads.clone()),
        }))
    }

    fn remove(&self, url: &str) -> io::Result<()> {
        let mut server = self.request()?;
        if let Some(failure) = server.remove_failure {
            return Err(failure.error("refused"));
        }
        server.objects.remove(url);
        server.reply()
    }
}

impl Write for NewObject {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for NewObject {
    fn publish(self: Box<Self>) -> io::Result<()> {
        let mut server = self.storage.request()?;
        let exists = server.objects.contains_key(&self.url);
        if exists && self.is_exclusive {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if exists && server.is_write_once {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        server.objects.insert(self.url, self.bytes);
        server.reply()
    }
}
