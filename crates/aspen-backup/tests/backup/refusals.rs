//! Restores that are refused, interrupted or partial.

use aspen_backup::{
    BackupError, BackupReader, FollowOptions, FollowStatus, RestoreOptions, follow,
    give_up_restore, restore,
};
use aspen_core::{
    ErrorKind, KeyRange, KeyValueStore, Leases, LoadStep, Participant, Pins, Revision,
};

use crate::round_trip::{Step, run};
use crate::shaky_shard::shaky;
use crate::support::{Shards, key, value};

async fn filled(shards: usize) -> Shards {
    let store = Shards::new(shards);
    for number in 0..40 {
        store.whole.set(key(&format!("a/{number}")), value("a")).await.unwrap();
        store.whole.set(key(&format!("b/{number}")), value("b")).await.unwrap();
    }
    store
}

#[tokio::test]
async fn a_store_that_is_not_empty_is_left_alone() {
    let (from, to) = (filled(1).await, Shards::new(3));
    to.whole.set(key("theirs"), value("1")).await.unwrap();
    let refused = to.restore(&from.backup().await, &RestoreOptions::default()).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Invalid);
    assert!(refused.to_string().contains("theirs"), "{refused}");
    assert_eq!(to.keys().await.len(), 1);
    // No shard is left closed, nor has any moved on.
    for number in 0..20 {
        let written = to.whole.set(key(&format!("{number}")), value("2")).await.unwrap();
        assert!(written.revision < Revision::new(100));
    }
}

#[tokio::test]
async fn a_part_is_restored_beside_other_keys() {
    let (from, to) = (filled(3).await, Shards::new(2));
    to.whole.set(key("b/theirs"), value("1")).await.unwrap();
    let options = RestoreOptions { range: KeyRange::prefix("a/"), ..RestoreOptions::default() };
    let restored = to.restore(&from.backup().await, &options).await.unwrap();
    assert_eq!(restored.keys, 40);
    assert_eq!(to.keys().await.len(), 41);
}

#[tokio::test]
async fn a_part_brings_only_the_leases_of_its_keys() {
    let (from, to) = (Shards::new(3), Shards::new(2));
    run(&from, Step::SetLeased(1, 1)).await;
    let range =
        KeyRange::prefix(crate::follow::keys_at(&from, None).await[0].key.as_bytes().to_vec());
    run(&from, Step::SetLeased(2, 2)).await;
    run(&from, Step::Grant(3)).await;
    let options = RestoreOptions { range, ..RestoreOptions::default() };
    assert_eq!(to.restore(&from.backup().await, &options).await.unwrap().keys, 1);
    assert_eq!(Vec::from_iter(to.leases()), [(aspen_core::LeaseId::new(1), 200_001)]);
}

#[tokio::test(start_paused = true)]
async fn a_continuous_backup_waits_for_a_restore() {
    let (from, to, directory) = (filled(3).await, Shards::new(2), tempfile::tempdir().unwrap());
    let backup = from.backup().await;
    let cut = Interrupted(std::io::Cursor::new(backup[..backup.len() - 40].to_vec()));
    let (reader, options) = (BackupReader::open(cut).unwrap(), RestoreOptions::default());
    restore(&to.shards, reader, &options, &Default::default()).await.unwrap_err();

    let (seen, mut statuses) = tokio::sync::mpsc::unbounded_channel();
    let mut observe = move |status: &FollowStatus| drop(seen.send(status.clone()));
    let restored = async {
        aspen_core::runtime::sleep(std::time::Duration::from_secs(5)).await;
        assert!(statuses.is_empty(), "a part of the keys was recorded as a state");
        to.restore(&backup, &options).await.unwrap();
        statuses.recv().await.unwrap()
    };
    let defaults = FollowOptions::default();
    let status = tokio::select! {
        ended = follow(&to.shards, directory.path(), &defaults, &mut observe) => {
            panic!("{ended:?}")
        }
        status = restored => status,
    };
    crate::follow::check(&to, directory.path(), &[status]).await;
}

#[tokio::test]
async fn revisions_go_on_where_they_are_told_to() {
    let (from, to) = (filled(1).await, Shards::new(1));
    let options = RestoreOptions { above: Some(Revision::new(5_000)), ..RestoreOptions::default() };
    let restored = to.restore(&from.backup().await, &options).await.unwrap();
    assert_eq!(restored.revision, Revision::new(5_001));
    let written = to.whole.set(key("new"), value("1")).await.unwrap();
    assert!(written.revision > Revision::new(5_001));
}

/// Gives out the beginning of a backup, and then fails.
struct Interrupted(std::io::Cursor<Vec<u8>>);

impl std::io::Read for Interrupted {
    fn read(&mut self, target: &mut [u8]) -> std::io::Result<usize> {
        match self.0.read(target)? {
            0 => Err(std::io::Error::other("the cable was pulled")),
            read => Ok(read),
        }
    }
}

#[tokio::test]
async fn an_interrupted_restore_is_continued_with_the_same_backup_only() {
    let (from, to) = (filled(3).await, Shards::new(2));
    let backup = from.backup().await;
    let cut = Interrupted(std::io::Cursor::new(backup[..backup.len() - 40].to_vec()));
    let reader = BackupReader::open(cut).unwrap();
    let failed = restore(&to.shards, reader, &RestoreOptions::default(), &Default::default()).await;
    assert!(matches!(failed, Err(BackupError::Io { .. })), "{failed:?}");

    // Nobody takes the part for the whole.
    let refused = to.whole.set(key("new"), value("1")).await.unwrap_err();
    assert!(refused.to_string().contains("being restored"), "{refused}");
    let other = filled(3).await.backup().await;
    let refused = to.restore(&other, &RestoreOptions::default()).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Invalid, "{refused}");

    let restored = to.restore(&backup, &RestoreOptions::default()).await.unwrap();
    assert!(restored.is_continued);
    assert_eq!(to.keys().await, from.keys().await);
    to.whole.set(key("new"), value("1")).await.unwrap();
}

#[tokio::test]
async fn a_restore_that_is_given_up_leaves_the_store_open() {
    let (from, to) = (filled(1).await, Shards::new(1));
    let backup = from.backup().await;
    let reader = BackupReader::open(std::io::Cursor::new(backup[..backup.len() - 1].to_vec()));
    let options = RestoreOptions::default();
    let failed = restore(&to.shards, reader.unwrap(), &options, &Default::default()).await;
    assert!(matches!(failed, Err(BackupError::Damaged(_))), "{failed:?}");
    give_up_restore(&to.shards).await.unwrap();
    to.whole.set(key("new"), value("1")).await.unwrap();
}

/// Lost messages interrupt it at every step, also between the opening of two shards.
#[tokio::test(start_paused = true)]
async fn a_restore_that_is_run_again_always_ends_with_every_shard_open() {
    let from = filled(1).await;
    let (backup, options) = (from.backup().await, RestoreOptions::default());
    for seed in 0..40 {
        let to = Shards::new(3);
        let shards = shaky(&to, seed);
        for _ in 0..1_000 {
            let reader = BackupReader::open(std::io::Cursor::new(backup.clone())).unwrap();
            match restore(&shards, reader, &options, &Default::default()).await {
                // The store is not empty if only the last response was lost.
                Err(error) if error.kind() != ErrorKind::Invalid => {}
                _ => break,
            }
        }
        assert_eq!(to.keys().await, from.keys().await, "seed {seed}");
        for shard in &to.stores {
            assert!(shard.load(LoadStep::End { load: None }).await.unwrap(), "seed {seed}");
        }
    }
}

/// The lease of the pin may have its home in the closed shard, where it would never end.
#[tokio::test]
async fn a_refused_restore_opens_the_shards_that_an_earlier_attempt_has_closed() {
    let (from, to) = (Shards::new(1), Shards::new(2));
    let (backup, options) = (from.backup().await, RestoreOptions::default());
    let cut = Interrupted(std::io::Cursor::new(backup[..backup.len() - 1].to_vec()));
    let reader = BackupReader::open(cut).unwrap();
    restore(&to.shards, reader, &options, &Default::default()).await.unwrap_err();
    // As if that attempt had not reached the second shard.
    assert!(!to.stores[1].load(LoadStep::End { load: None }).await.unwrap());
    let lease = to.stores[1].grant(None, 60_000).await.unwrap().lease;
    to.stores[1].pin(lease, None).await.unwrap();

    let refused = to.restore(&backup, &options).await.unwrap_err();
    assert!(refused.to_string().contains("is pinned"), "{refused}");
    to.stores[0].grant(None, 60_000).await.unwrap();
}
