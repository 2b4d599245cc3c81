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

#[tokio::test(flavor = "multi_thread")]
async fn process_a_clean_stop_saves_the_last_write() {
    let destination = tempfile::tempdir().unwrap();
    let flags = format!("--backup-to {} --backup-continuous", destination.path().display());
    let flags = move |_| flags.split(' ').map(str::to_owned).collect();
    let mut cluster = ProcessCluster::start_with(1, flags).await;
    output(&mut aspen(&cluster.ticket(), "kv set k first")).unwrap();
    next_restore_point(&cluster.ticket());
    output(&mut aspen(&cluster.ticket(), "kv set k last")).unwrap();
    cluster.terminate(1).await;

    let new = ProcessCluster::start(1).await;
    let run = |arguments: &str| output(&mut aspen(&new.ticket(), arguments)).unwrap();
    run(&format!("restore {}", destination.path().display()));
    with("last", run("kv get k")).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_clean_stop_tries_again_if_the_job_is_not_running() {
    for has_failed in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let to = directory.path().join("backups");
        if has_failed {
            std::fs::write(&to, "not a directory").unwrap();
        }
        let flags = format!("--backup-to {} --backup-continuous", to.display());
        let flags = move |_| flags.split(' ').map(str::to_owned).collect();
        let mut cluster = ProcessCluster::start_with(1, flags).await;
        output(&mut aspen(&cluster.ticket(), "kv set k v")).unwrap();
        if has_failed {
            eventually(|| with("job has failed", read(&cluster.node_directory(1).join("log"))?));
            std::fs::remove_file(&to).unwrap();
        }
        cluster.terminate(1).await;
        assert!(!aspen_backup::inspect(&to).unwrap().spans_ms.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "restarts a node twice"]
async fn process_a_running_backup_forks_when_its_node_is_rolled_back() {
    let mut cluster = ProcessCluster::start(1).await;
    let (dir, data) = (cluster.directory().to_owned(), cluster.node_directory(1));
    let (live, copy, ticket) = (dir.join("live"), dir.join("copy"), cluster.ticket());
    let set = |key: &str| eventually(|| output(&mut aspen(&ticket, &format!("kv set {key} v"))));
    let catch_up = || {
        let now_ms = Some(runtime::unix_time_ms());
        let has_caught_up = || aspen_backup::last_recorded_ms(&live) > now_ms;
        eventually(|| has_caught_up().then_some(()).ok_or("it is behind".to_owned()));
    };
    set("first");
    cluster.terminate(1).await;
    output(std::process::Command::new("cp").arg("-a").args([&data, &copy])).unwrap();
    cluster.restart(1);
    set("undone-in-base");
    let mut follow = aspen(&ticket, &format!("backup --follow {}", live.display()));
    let _backup = Daemon::start(&mut follow, dir.join("backup.log"));
    catch_up();
    set("undone");
    catch_up();
    cluster.kill(1);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    cluster.restart(1);
    for key in ["a", "b", "c"] {
        set(key);
    }
    catch_up();

    let new = ProcessCluster::start(1).await;
    let run = |arguments: &str| output(&mut aspen(&new.ticket(), arguments));
    with("--branch", run(&format!("restore {}", live.display())).unwrap_err()).unwrap();
    run(&format!("restore {} --branch 2", live.display())).unwrap();
    assert_eq!(run("kv scan --all"), output(&mut aspen(&ticket, "kv scan --all")));
}
