//! Backups that nobody attends: the cluster's own job, and commands that run as services.

use aspen_core::request::backup::BackupJob;
use aspen_core::runtime;
use aspen_tests::ProcessCluster;

use crate::shell::{Daemon, aspen, eventually, output, read, with};

/// Waits until the job reports a restore point after the call.
pub(crate) fn next_restore_point(ticket: &str) -> BackupJob {
    let now_ms = runtime::unix_time_ms();
    eventually(|| {
        let status: serde_json::Value =
            output(&mut aspen(ticket, "cluster status --json"))?.parse().unwrap();
        let job: Option<BackupJob> = serde_json::from_value(status["backup"].clone()).unwrap();
        job.filter(|job| job.restorable_ms > Some(now_ms)).ok_or(status["backup"].to_string())
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for a takeover"]
async fn process_the_job_leaves_a_stalled_node_and_keeps_the_last_backup() {
    let destination = tempfile::tempdir().unwrap();
    let to = destination.path().display();
    let flags = format!("--backup-to {to} --backup-every-ms 1000 --backup-keep-ms 1");
    let flags = move |_| flags.split(' ').map(str::to_owned).collect();
    let mut cluster = ProcessCluster::start_with(3, flags.clone()).await;
    let ticket = &cluster.ticket();
    output(&mut aspen(ticket, "kv set k first")).unwrap();
    let first = next_restore_point(ticket);
    let logs = [1, 2, 3].map(|id| read(&cluster.node_directory(id).join("log")).unwrap());
    assert_eq!(logs.concat().matches("runs the backup job").count(), 1);
    cluster.pause(first.node.get());
    eventually(|| output(&mut aspen(ticket, "kv set k second")));
    assert_ne!(next_restore_point(ticket).node, first.node);
    cluster.resume(first.node.get());
    let spans = || aspen_backup::inspect(destination.path()).unwrap().spans_ms;
    next_restore_point(ticket);
    eventually(|| (spans().len() == 1).then_some(()).ok_or(format!("{:?}", spans())));
    let kept = spans();
    next_restore_point(ticket);
    assert_eq!(spans(), kept, "an idle cluster writes no backup");
    drop(cluster);

    let new = ProcessCluster::start_with(1, flags).await;
    let run = |arguments: &str| output(&mut aspen(&new.ticket(), arguments));
    run(&format!("restore {to}")).unwrap();
    with("second", run("kv get k").unwrap()).unwrap();
    next_restore_point(&new.ticket());
    with("latest restore point is", run("doctor").unwrap_or_else(|warned| warned)).unwrap();
    with("several clusters", run(&format!("restore {to}")).unwrap_err()).unwrap();
    run(&format!("backup inspect {}", first.destination)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_backup_and_a_watch_continue_with_a_replaced_ticket_file() {
    let mut cluster = ProcessCluster::start(1).await;
    let dir = cluster.directory().to_owned();
    let (file, live, events) = (dir.join("ticket"), dir.join("live"), dir.join("watch"));
    std::fs::write(&file, cluster.ticket()).unwrap();
    let start = |name: &str, arguments: &str| {
        let mut command =
            aspen("", &format!("{name} {arguments} --ticket-file {}", file.display()));
        command.env_remove("ASPEN_TICKET").stdout(std::fs::File::create(dir.join(name)).unwrap());
        Daemon::start(&mut command, dir.join(format!("{name}.log")))
    };
    let _services =
        [start("backup", &format!("--follow {}", live.display())), start("watch", "k --rev 1")];
    let both_see = |cluster: &ProcessCluster, value: &str| {
        eventually(|| output(&mut aspen(&cluster.ticket(), &format!("kv set k {value}"))));
        let now_ms = runtime::unix_time_ms();
        eventually(|| with(value, read(&events)?));
        eventually(|| {
            aspen_backup::last_recorded_ms(&live)
                .filter(|at| *at > now_ms)
                .ok_or("it is behind".to_owned())
        });
    };
    both_see(&cluster, "before");
    cluster.restart_with(1, &["--cookie=new", "--secondary-cookie=process-test"]).await;
    std::fs::write(&file, eventually(|| output(&mut aspen(&cluster.ticket(), "ticket")))).unwrap();
    cluster.restart_with(1, &["--cookie=new"]).await;
    both_see(&cluster, "after");
}

#[tokio::test(flavor = "multi_thread")]
async fn process_the_job_reports_the_size_of_a_running_backup() {
    let Some(mut cluster) = ProcessCluster::start(1).await.with_sync_delays() else { return };
    let to = cluster.directory().join("backups").display().to_string();
    cluster.upgrade_with(1, &["--backup-to", &to, "--backup-every-ms", "1000"]).await;
    let run = |arguments: &str| output(&mut aspen(&cluster.ticket(), arguments));
    let written = || {
        let status: serde_json::Value = run("cluster status --json")?.parse().unwrap();
        Ok::<_, String>(status["backup"]["written_bytes"].as_u64())
    };
    cluster.delay_syncs(1, std::time::Duration::from_millis(500));
    eventually(|| {
        run("kv set k v")?;
        written()?.filter(|bytes| *bytes > 0).ok_or("no backup is running".to_owned())
    });
    eventually(|| written()?.map_or(Ok(()), |bytes| Err(format!("{bytes} bytes"))));
}
