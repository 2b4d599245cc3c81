//! What a restore from object storage reads, and what it does when it cannot.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{
    BackupError, FollowOptions, FollowStatus, Location, ObjectStorage, PastMoment, PreparedRestore,
    RestoreRequest, RestoreSource, StorageFailure, Upload, inspect_location,
};
use aspen_core::KeyRange;
use parking_lot::{Condvar, Mutex};

use crate::follow::{followed, keys_at};
use crate::support::Shards;

/// A read-only bucket that counts downloads.
#[derive(Default)]
struct Bucket {
    objects: Mutex<BTreeMap<String, Result<Vec<u8>, StorageFailure>>>,
    downloads: Mutex<BTreeMap<String, usize>>,
    /// No segment is served until so many objects have been asked for.
    overlap: usize,
    asked: Condvar,
}

impl ObjectStorage for Bucket {
    fn list(&self, _: &str) -> io::Result<Vec<String>> {
        Ok(self.objects.lock().keys().cloned().collect())
    }

    fn open(&self, url: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let name = url.rsplit('/').next().unwrap();
        let object = self.objects.lock().get(name).cloned().ok_or(io::ErrorKind::NotFound)?;
        let mut downloads = self.downloads.lock();
        *downloads.entry(name.to_owned()).or_default() += 1;
        self.asked.notify_all();
        while name.starts_with("changes-") && downloads.len() < self.overlap {
            assert!(!self.asked.wait_for(&mut downloads, Duration::from_secs(60)).timed_out());
        }
        let bytes = object.map_err(|failure| failure.error("refused"))?;
        let len_bytes = bytes.len() as u64;
        Ok((Box::new(Cursor::new(bytes)), len_bytes))
    }

    fn create(&self, url: &str, _: bool) -> io::Result<Box<dyn Upload>> {
        panic!("a restore wrote {url}")
    }

    fn remove(&self, url: &str) -> io::Result<()> {
        panic!("a restore removed {url}")
    }
}

impl Bucket {
    fn location(self: &Arc<Self>) -> Location {
        Location::remote("test://bucket/live", self.clone())
    }

    /// Returns a copy, which the abandoned downloads of an earlier restore cannot reach.
    fn copy(&self, overlap: usize) -> Arc<Self> {
        Arc::new(Self { objects: self.objects.lock().clone().into(), overlap, ..Self::default() })
    }

    fn names(&self, prefix: &str) -> Vec<String> {
        self.list_from("", prefix, "", usize::MAX).unwrap()
    }

    /// Gives the bases the names of version 0.1.3, which do not refer to a segment.
    fn use_old_names(&self) {
        for name in self.names("base-") {
            let mut objects = self.objects.lock();
            let base = objects.remove(&name).unwrap();
            objects.insert(format!("{}.aspen", name.rsplit_once('-').unwrap().0), base);
        }
    }

    async fn prepare(
        self: &Arc<Self>,
        moment: PastMoment,
        target: &Shards,
    ) -> Result<PreparedRestore, BackupError> {
        let mut request = RestoreRequest::default();
        (request.moment, request.extract) = (moment, Some(KeyRange::all()));
        request.prepare(RestoreSource::Location(self.location()), &target.shards).await
    }

    async fn restores(self: &Arc<Self>, moment: PastMoment, store: &Shards) {
        let target = Shards::new(3);
        let restore = self.prepare(moment.clone(), &target).await.unwrap();
        if let PastMoment::Position(position) = &moment {
            assert_eq!(restore.state().revisions, *position);
        }
        let expected = keys_at(store, Some(&restore.state().revisions)).await;
        let pairs = expected.iter().map(|entry| (entry.key.clone(), entry.value.clone()));
        assert_eq!(restore.extracted(), pairs.collect::<Vec<_>>());
        restore.run().await.unwrap();
        assert_eq!(keys_at(&target, None).await, expected);
        let leases: BTreeSet<_> = expected.iter().filter_map(|entry| entry.lease).collect();
        assert!(target.leases().keys().eq(&leases));
    }
}

/// Records a backup with one segment for each restore point.
async fn recorded(base_after_bytes: Option<u64>) -> (Shards, Arc<Bucket>, Vec<FollowStatus>) {
    let (store, directory) = (Shards::new(2), tempfile::tempdir().unwrap());
    let options = FollowOptions { base_after_bytes, segment_bytes: Some(1), ..Default::default() };
    let statuses = followed(&store, directory.path(), &options, 9).await.unwrap();
    let files = fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().file_name());
    let names =
        files.map(|name| name.into_string().unwrap()).filter(|name| !name.ends_with(".partial"));
    let objects =
        names.map(|name| (name.clone(), Ok(fs::read(directory.path().join(name)).unwrap())));
    (
        store,
        Arc::new(Bucket { objects: Mutex::new(objects.collect()), ..Bucket::default() }),
        statuses,
    )
}

#[tokio::test(start_paused = true)]
async fn no_object_is_downloaded_more_than_twice() {
    let (store, bucket, statuses) = recorded(Some(3_000)).await;
    let mut moments = vec![PastMoment::Latest];
    for status in &statuses[..statuses.len() - 1] {
        let between = status.revisions.iter().map(|(shard, at)| (*shard, at.next())).collect();
        moments.extend([status.revisions.clone(), between].map(PastMoment::Position));
        moments.push(PastMoment::Time(status.time_ms));
    }
    let old = bucket.copy(0);
    old.use_old_names();
    for moment in moments {
        for bucket in [bucket.copy(0), old.copy(0)] {
            bucket.restores(moment.clone(), &store).await;
            let downloads = bucket.downloads.lock();
            assert_eq!(downloads.values().max(), Some(&2), "{moment:?}: {downloads:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn segments_are_downloaded_in_parallel() {
    let (store, bucket, _) = recorded(None).await;
    bucket.copy(8).restores(PastMoment::Latest, &store).await;
}

#[tokio::test(start_paused = true)]
async fn archived_objects_matter_only_if_they_are_needed() {
    let (store, bucket, statuses) = recorded(Some(3_000)).await;
    for name in [&bucket.names("base-")[0], &bucket.names("changes-")[0]] {
        bucket.objects.lock().insert(name.clone(), Err(StorageFailure::Archived));
    }
    let old = bucket.copy(0);
    old.use_old_names();
    for bucket in [bucket, old] {
        bucket.restores(PastMoment::Latest, &store).await;
        let found = inspect_location(&bucket.location()).unwrap();
        assert!(found.has_archived && found.problems.is_empty(), "{found:?}");
        let first = PastMoment::Position(statuses[0].revisions.clone());
        let error = bucket.prepare(first, &store).await.err().unwrap();
        assert_eq!(error.storage_failure(), Some(StorageFailure::Archived), "{error}");
        assert!(error.to_string().contains(&bucket.names("base-")[0]), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_object_is_named_before_anything_is_written() {
    use StorageFailure::{Archived, Denied, Permanent, Transient};
    let (store, intact, _) = recorded(None).await;
    for name in [&intact.names("base-")[0], &intact.names("changes-")[4]] {
        let mut damaged = intact.objects.lock()[name].clone().unwrap();
        damaged.pop();
        for object in [Ok(damaged), Err(Archived), Err(Denied), Err(Permanent), Err(Transient)] {
            let bucket = intact.copy(0);
            bucket.objects.lock().insert(name.clone(), object.clone());
            let error = bucket.prepare(PastMoment::Latest, &store).await.err().unwrap();
            assert_eq!(error.storage_failure(), object.err(), "{error}");
            assert!(error.to_string().contains(name), "{error}");
            assert_eq!(bucket.downloads.lock()[name], 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_earlier_base_replaces_a_damaged_one() {
    let (store, bucket, _) = recorded(Some(3_000)).await;
    let name = bucket.names("base-").pop().unwrap();
    bucket.objects.lock().get_mut(&name).unwrap().as_mut().unwrap().pop();
    // A base may be later than the last cut, and then nothing replaces it.
    let cuts = inspect_location(&bucket.location()).unwrap().spans_ms;
    bucket.restores(PastMoment::Time(*cuts.last().unwrap().end()), &store).await;
}
