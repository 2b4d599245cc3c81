#![allow(clippy::unwrap_used, clippy::panic)]

use std::sync::Arc;

use aspen_core::{ClientId, Command, Key, Operation, Revision, Transaction, Value};
use aspen_storage::state::DiskAccount;

use super::cost::{Cost, Effect};
#[cfg(not(madsim))]
use super::{DiskProbe, FileSystemProbe, percent};

const MIB: u64 = 1 << 20;

fn put(bytes: usize) -> Operation {
    Operation::put(Key::try_from("k").unwrap(), Value::new(vec![0; bytes]).unwrap())
}

fn delete() -> Operation {
    Operation::Delete { key: Key::try_from("k").unwrap() }
}

fn cost(success: Vec<Operation>, failure: Vec<Operation>) -> Cost {
    Cost::of(&Command::Transaction(Transaction { success, failure, ..Transaction::default() }))
}

fn measure(account: &DiskAccount, free_mib: u64, owed_mib: u64) {
    account.update(account.begin(), owed_mib * MIB, free_mib * MIB, 512 * MIB);
}

#[test]
fn a_write_grows_unless_it_deletes_and_stores_little() {
    assert_eq!(cost(vec![put(1)], vec![]).effect, Effect::Grows);
    assert_eq!(cost(vec![delete()], vec![put(1)]).effect, Effect::Grows);
    assert_eq!(cost(vec![put(5_000), delete()], vec![]).effect, Effect::Grows);
    assert_eq!(cost(vec![put(1), delete()], vec![]).effect, Effect::Frees);
    let open = Command::OpenSession { client: ClientId::new([1; 16]) };
    for command in [open, Command::Compact { horizon: Revision::new(1) }] {
        assert_eq!(Cost::of(&command).effect, Effect::Negligible);
    }
}

#[test]
fn puts_count_until_the_disk_is_measured_after_their_end() {
    let (account, put) = (Arc::new(DiskAccount::default()), cost(vec![put(1_000_000)], vec![]));
    measure(&account, 128 + 20, 0);
    let charges: Vec<_> = std::iter::from_fn(|| put.charge(&account)).collect();
    assert_eq!(charges.len(), 3);
    measure(&account, 128 + 20, 0);
    drop(charges);
    assert!(put.charge(&account).is_none());
    measure(&account, 128 + 20, 16);
    assert!(put.charge(&account).is_none());
    measure(&account, 128 + 20, 0);
    assert!(put.charge(&account).is_some());
}

#[test]
fn deletes_use_the_reserve_but_leave_a_floor() {
    let account = Arc::new(DiskAccount::default());
    let (small, large) = (cost(vec![delete()], vec![]), cost(vec![delete(); 10_000], vec![]));
    let fits = |cost: &Cost| cost.charge(&account).is_some();
    measure(&account, 100, 0);
    assert!(!fits(&cost(vec![put(1)], vec![])) && fits(&large));
    measure(&account, 10, 0);
    assert!(!fits(&large) && fits(&small));
    measure(&account, 8, 0);
    assert!(!fits(&small));
}

#[cfg(not(madsim))]
#[test]
fn percentages_round_up_and_never_overflow() {
    assert_eq!(percent(0, 0), 0);
    assert_eq!(percent(1, 999), 1);
    assert_eq!(percent(1, 1), 50);
    assert_eq!(percent(u64::MAX, 0), 100);
}

#[cfg(not(madsim))]
#[test]
fn the_file_system_answers() {
    let dir = tempfile::tempdir().unwrap();
    assert!(FileSystemProbe::new(dir.path()).used_percent().unwrap() <= 100);
    assert!(FileSystemProbe::new(&dir.path().join("absent")).used_percent().is_err());
}

#[cfg(not(madsim))]
#[test]
fn the_file_system_has_sizes_and_takes_a_write() {
    let dir = tempfile::tempdir().unwrap();
    let probe = FileSystemProbe::new(dir.path());
    std::fs::write(dir.path().join("log.redb"), [1; 10_000]).unwrap();
    std::fs::create_dir(dir.path().join("shard-0")).unwrap();
    std::fs::write(dir.path().join("shard-0/state"), [1; 20_000]).unwrap();
    // Some file systems give a file its space when it is synced.
    std::fs::File::open(dir.path().join("log.redb")).unwrap().sync_all().unwrap();
    std::fs::File::open(dir.path().join("shard-0/state")).unwrap().sync_all().unwrap();
    let usage = probe.usage().unwrap().unwrap();
    assert!(usage.free_bytes <= usage.size_bytes && usage.size_bytes > 0, "{usage:?}");
    assert!(usage.log_bytes >= 10_000 && usage.state_bytes >= 20_000, "{usage:?}");
    probe.try_write().unwrap();
    probe.try_write().unwrap();
    let absent = FileSystemProbe::new(&dir.path().join("absent"));
    assert!(absent.try_write().is_err() && absent.usage().is_err());
}

#[cfg(not(madsim))]
#[tokio::test]
async fn levels_follow_the_probe_unless_it_fails() {
    use std::time::Duration;

    use aspen_core::{EndpointKey, NodeId};
    use aspen_raft::{RaftHost, RaftOptions};

    use super::DiskLevel::{Full, Normal, Warning};
    use super::{DiskGuard, DiskLimits};

    struct Dial(parking_lot::Mutex<Option<u8>>);

    impl DiskProbe for Dial {
        fn used_percent(&self) -> std::io::Result<u8> {
            self.0.lock().ok_or_else(|| std::io::Error::other("gone"))
        }
    }

    let (node, dial) = (NodeId::new(1), Arc::new(Dial(None.into())));
    let net = crate::process::start::RestrictedNet::offline(node, EndpointKey::new([1; 32]));
    let host = RaftHost::new(node, net, RaftOptions::default());
    let guard =
        DiskGuard::new(dial.clone(), DiskLimits { warn_percent: 80, refuse_percent: 95 }, &host);
    let steps = [
        (Some(79), Normal),
        (Some(80), Warning),
        (Some(95), Full),
        (None, Full),
        (Some(3), Normal),
    ];
    for (percent, level) in steps {
        *dial.0.lock() = percent;
        guard.check(&host, Duration::ZERO).await;
        assert_eq!(guard.level(), level, "{percent:?}");
    }
}
