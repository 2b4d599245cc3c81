//! Continuous backups in object storage, on simulated time.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{
    BackupPlan, FollowStatus, Location, ObjectStorage, PastMoment, PastState, Upload,
    inspect_location, restore_past,
};
use aspen_core::runtime;
use parking_lot::{Mutex, MutexGuard};

use crate::follow::keys_at;
use crate::round_trip::{Step, run};
use crate::support::{Shards, slow_clock_while};

#[derive(Default)]
struct Server {
    objects: BTreeMap<String, Vec<u8>>,
    requests: u64,
    is_down: bool,
    /// Shared with every unfinished upload of a base.
    base_uploads: Arc<()>,
}

#[derive(Clone, Default)]
struct Storage(Arc<Mutex<Server>>);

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

    fn location(&self) -> Location {
        Location::remote("test://bucket/live", Arc::new(self.clone()))
    }

    async fn follow(&self, store: &Shards) {
        let plan = BackupPlan::new(self.location(), Default::default());
        let mut observe = |_: &FollowStatus| ();
        let is_writing = || Arc::strong_count(&self.0.lock().base_uploads) > 1;
        tokio::select! {
            failed = plan.follow(&store.shards, &mut observe) => panic!("{failed:?}"),
            never = slow_clock_while(is_writing) => match never {},
        }
    }

    async fn has_everything_after(&self, seconds: u64, store: &Shards) {
        runtime::sleep(Duration::from_secs(seconds)).await;
        let restored = Shards::new(1);
        let state =
            PastState::locate(&self.location(), &PastMoment::Latest, &restored.shards).unwrap();
        restore_past(&restored.shards, &state, &Default::default(), &Arc::default()).await.unwrap();
        assert_eq!(keys_at(&restored, None).await, keys_at(store, None).await);
        assert_eq!(inspect_location(&self.location()).unwrap().problems, [""; 0]);
    }
}

impl ObjectStorage for Storage {
    fn list(&self, url: &str) -> io::Result<Vec<String>> {
        Ok(self.request()?.objects.keys().map(|name| name[url.len() + 1..].to_owned()).collect())
    }

    fn open(&self, url: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let bytes = self.request()?.objects.get(url).cloned().ok_or(io::ErrorKind::NotFound)?;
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
        self.request().map(|mut server| drop(server.objects.remove(url)))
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
        if self.is_exclusive && server.objects.contains_key(&self.url) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        server.objects.insert(self.url, self.bytes);
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn changes_arrive_in_time_and_an_idle_store_causes_no_requests() {
    let (store, storage) = (Shards::new(2), Storage::default());
    let scenario = async {
        while !storage.0.lock().objects.keys().any(|name| name.ends_with(".prom")) {
            runtime::sleep(Duration::from_millis(1)).await;
        }
        for round in 0..3 {
            run(&store, Step::SetMany(round)).await;
            storage.has_everything_after(12, &store).await;
        }
        // The last uploads are checked once.
        runtime::sleep(Duration::from_secs(300)).await;
        let before = storage.0.lock().requests;
        runtime::sleep(Duration::from_secs(600)).await;
        assert_eq!(storage.0.lock().requests, before);

        storage.0.lock().is_down = true;
        run(&store, Step::SetMany(7)).await;
        runtime::sleep(Duration::from_secs(300)).await;
        storage.0.lock().is_down = false;
        storage.has_everything_after(12, &store).await;

        let with_a_second_writer = async {
            for round in 10..16 {
                run(&store, Step::SetMany(round)).await;
                storage.has_everything_after(15, &store).await;
            }
        };
        tokio::select! { () = storage.follow(&store) => {}, () = with_a_second_writer => {} }
        assert_eq!(
            storage.0.lock().objects.keys().filter(|name| name.contains("base-")).count(),
            1
        );
    };
    tokio::select! {
        () = storage.follow(&store) => {}
        done = runtime::timeout(Duration::from_secs(3_000), scenario) => done.unwrap(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_continuous_backup_starts_again_after_its_objects_have_disappeared() {
    let (store, storage) = (Shards::new(2), Storage::default());
    let scenario = async {
        for round in 0..2 {
            run(&store, Step::SetMany(round)).await;
            while !storage.0.lock().objects.keys().any(|name| name.contains("base-")) {
                runtime::sleep(Duration::from_millis(10)).await;
            }
            runtime::sleep(Duration::from_secs(12)).await;
            let state = PastState::locate(&storage.location(), &PastMoment::Latest, &store.shards);
            state.unwrap().verify().unwrap();
            storage.0.lock().objects.clear();
        }
    };
    tokio::select! {
        () = storage.follow(&store) => {}
        done = runtime::timeout(Duration::from_secs(3_000), scenario) => done.unwrap(),
    }
}

#[tokio::test]
async fn an_unchanged_store_is_backed_up_again_only_if_its_last_backup_is_damaged() {
    let (store, storage) = (Shards::new(1), Storage::default());
    run(&store, Step::SetMany(1)).await;
    let plan = BackupPlan::new(storage.location(), Default::default());
    for (is_damaged, backups) in [(false, 1), (false, 1), (true, 2)] {
        if is_damaged {
            storage.0.lock().objects.values_mut().for_each(|bytes| bytes.truncate(bytes.len() - 1));
        }
        plan.back_up_once(&store.shards).await.unwrap();
        assert_eq!(storage.0.lock().objects.len(), backups);
    }
}
