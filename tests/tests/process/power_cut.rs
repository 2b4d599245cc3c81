//! Power cuts under a real file system, which lose whatever was not synced.

use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_core::{Key, KeyValueStore, Value};
use aspen_tests::{ProcessCluster, skip};
use futures_util::future::join_all;

use crate::isolation::run;

const WRITERS: u64 = 16;

/// An ext4 file system in a file that this test has created.
struct ImageDisk {
    image: PathBuf,
    path: PathBuf,
}

impl ImageDisk {
    fn create(image: PathBuf, path: &Path) -> Option<Self> {
        std::fs::File::create_new(&image).unwrap().set_len(1 << 30).unwrap();
        std::fs::create_dir_all(path).unwrap();
        let succeeds = |command: &mut Command| command.output().is_ok_and(|it| it.status.success());
        let is_mounted = succeeds(Command::new("xfs_io").arg("-V"))
            && succeeds(Command::new("mkfs.ext4").arg("-q").arg(&image))
            && succeeds(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(path));
        is_mounted.then(|| Self { image, path: path.to_owned() })
    }

    /// Stops the file system without writing its journal or its cache.
    fn cut_power(&self) {
        run("xfs_io", &format!("-x -c shutdown {}", self.path.display()));
    }

    fn power_on(&self) {
        run("umount", &self.path.display().to_string());
        run("mount", &format!("-o loop {} {}", self.image.display(), self.path.display()));
    }
}

impl Drop for ImageDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
    }
}

fn key(number: u64) -> Key {
    Key::try_from(format!("key/{}", number.wrapping_mul(0x9e37_79b9) % 1_000_003).as_str()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system, and xfs_io"]
async fn process_acknowledged_writes_survive_power_cuts() {
    let small = ["--head-bytes-max", "1048576", "--log-bytes-kept", "1048576"].map(str::to_owned);
    let mut cluster = ProcessCluster::new(move |_| small.to_vec());
    let image = cluster.directory().join("image");
    let Some(disk) = ImageDisk::create(image, &cluster.node_directory(1)) else {
        return skip("loop-devices", "an ext4 image cannot be mounted, or xfs_io is missing");
    };
    cluster.launch(1).await;
    let (acknowledged, value) =
        (std::sync::Mutex::new(Vec::new()), Value::new(vec![7; 500]).unwrap());
    for round in 1..=5 {
        let client = cluster.client().await;
        let write = |writer| {
            let (client, value, acknowledged) = (&client, &value, &acknowledged);
            async move {
                for number in (round * 100_000 + writer..).step_by(WRITERS as usize) {
                    client.set(key(number), value.clone()).await.unwrap();
                    let mut acknowledged = acknowledged.lock().unwrap();
                    acknowledged.push(number);
                    if acknowledged.len() as u64 >= round * 5_000 {
                        return;
                    }
                }
            }
        };
        // The first writer to finish cuts the power under the others.
        futures_util::future::select_all((0..WRITERS).map(|it| Box::pin(write(it)))).await;
        disk.cut_power();
        cluster.kill(1);
        disk.power_on();
        cluster.restart(1);
        cluster.wait_converged().await;
        let numbers = acknowledged.lock().unwrap().clone();
        for part in numbers.chunks(500) {
            let found = join_all(part.iter().map(|number| client.get(key(*number)))).await;
            assert!(found.into_iter().all(|it| it.unwrap().is_some()), "in round {round}");
        }
        client.close().await;
    }
    assert!(!cluster.logs().contains("damaged"), "{}", cluster.logs());
}
