//! A continuous backup of three nodes, restored from each S3 server that the manual names.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use aspen_tests::ProcessCluster;

use super::{Minio, SECRET, aspen_at, environment, fill_two_parts};
use crate::backup_job::next_restore_point;
use crate::ports::free_address;
use crate::shell::{Daemon, are_installed, eventually, output, with};

/// Returns a command that sees none of the user's configuration.
fn isolated(program: &str, arguments: &str, dir: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", dir);
    command.current_dir(dir).args(arguments.split(' '));
    command
}

async fn restores_a_continuous_backup(server: SocketAddr) {
    let run = |ticket: &str, arguments: &str| output(&mut aspen_at(server, ticket, arguments));
    eventually(|| with("no such object", run("", "backup inspect s3://backups/none").unwrap_err()));
    let flags = "--shards 2 --backup-to s3://backups/site --backup-continuous";
    let mut source = ProcessCluster::new(move |_| flags.split(' ').map(str::to_owned).collect())
        .with_environment(environment(server));
    source.launch(3).await;
    let ticket = &source.ticket();
    eventually(|| run(ticket, "kv set first key"));
    next_restore_point(ticket);
    fill_two_parts(&source).await;
    run(ticket, "backup s3://backups/in-parts/base-00000000000001-00000000.aspen").unwrap();
    run("", "backup inspect s3://backups/in-parts").unwrap();

    // Another node must find the end of the backup and continue it.
    source.kill(next_restore_point(ticket).node.get());
    eventually(|| run(ticket, "kv del --prefix 1"));
    eventually(|| run(ticket, "kv set last change"));
    next_restore_point(ticket);
    let expected = with("change", run(ticket, "kv scan --all --json").unwrap()).unwrap();
    drop(source);

    with("intact", run("", "backup inspect s3://backups/site").unwrap()).unwrap();
    let target = ProcessCluster::start(1).await;
    run(&target.ticket(), "restore s3://backups/site").unwrap();
    assert!(run(&target.ticket(), "kv scan --all --json").unwrap() == expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MinIO"]
async fn process_a_continuous_backup_is_restored_from_minio() {
    let Some(minio) = Minio::start() else { return };
    restores_a_continuous_backup(minio.address).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs rclone"]
async fn process_a_continuous_backup_is_restored_from_rclone() {
    if !are_installed(&["rclone"]) {
        return;
    }
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    // It lists by time, so these fill the first page although a backup's name sorts before theirs.
    let crowded = dir.path().join("data/backups/in-parts");
    std::fs::create_dir_all(&crowded).unwrap();
    for number in 1_000..2_100 {
        let file = std::fs::File::create(crowded.join(format!("filler-{number}"))).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(number)).unwrap();
    }
    // It has no telemetry, and checks for updates only when asked to.
    let arguments = format!("serve s3 data --addr {address} --auth-key aspen,{SECRET}");
    let _server =
        Daemon::start(&mut isolated("rclone", &arguments, dir.path()), dir.path().join("log"));
    restores_a_continuous_backup(address).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs SeaweedFS"]
async fn process_a_continuous_backup_is_restored_from_seaweedfs() {
    if !are_installed(&["weed", "curl"]) {
        return;
    }
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    let mut arguments = format!(
        "-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false \
         -master.volumeSizeLimitMB=64 -volume.max=32 -filer.localSocket=filer.sock \
         -s3 -s3.localSocket=s3.sock -s3.port.iceberg=0 -s3.port={}",
        address.port()
    );
    for name in ["master", "volume", "filer"] {
        arguments += &format!(" -{name}.port={}", free_address().port());
    }
    for name in ["master", "volume", "filer", "s3"] {
        arguments += &format!(" -{name}.port.grpc={}", free_address().port());
    }
    let mut weed = isolated("weed", &arguments, dir.path());
    weed.env("AWS_ACCESS_KEY_ID", "aspen").env("AWS_SECRET_ACCESS_KEY", SECRET);
    let _server = Daemon::start(&mut weed, dir.path().join("log"));
    let create = format!(
        "-fsS -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -u aspen:{SECRET} http://{address}/backups"
    );
    eventually(|| output(&mut isolated("curl", &create, dir.path())));
    restores_a_continuous_backup(address).await;
}
