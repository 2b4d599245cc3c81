//! What the machine's other users can read, under the usual umask.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_tests::program;

use crate::shell::{Daemon, eventually, output, read};

/// Files that hold neither data nor secrets.
const HARMLESS: [&str; 4] = ["node.log", "log.reserve", "log.synced", "aspen_backup.prom"];

fn shell(dir: &Path, script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.current_dir(dir).env("ASPEN", program("aspen")).env("NODE", program("aspen-node"));
    shell.args(["-ec", &format!("umask 022; {script}")]);
    shell
}

fn start(dir: &Path) -> Daemon {
    let node = "exec $NODE --id 1 --dir data --cookie-file cookie --bootstrap";
    let node = Daemon::start(&mut shell(dir, node), dir.join("node.log"));
    node.peer();
    eventually(|| output(&mut shell(dir, "$ASPEN --ticket-file data/ticket kv set key value")));
    node
}

/// Returns the files below a directory that others can reach and read.
fn exposed(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    let entries = entries.filter(|entry| !HARMLESS.iter().any(|name| entry.file_name() == *name));
    let open = entries.filter(|entry| entry.metadata().is_ok_and(|it| it.mode() & 0o077 != 0));
    let paths = open.map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { exposed(&path) } else { vec![path] }).collect()
}

#[test]
fn process_data_and_secrets_are_private_in_new_and_existing_directories() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, nothing) = (dir.path(), Vec::<PathBuf>::new());
    output(&mut shell(dir, "mkdir data backups live; echo secret > cookie")).unwrap();
    let node = start(dir);
    let copies = "export ASPEN_TICKET=$(cat data/ticket)
        $ASPEN ticket --name app > app.ticket; $ASPEN ticket reissue --all > all.tickets
        $ASPEN backup backups; $ASPEN backup - > piped.backup
        $ASPEN export keys.jsonl; $ASPEN export --format jsonl - > piped.jsonl";
    output(&mut shell(dir, copies)).unwrap();
    let follow = "exec $ASPEN --ticket-file data/ticket backup --follow live 2> /dev/null";
    let following = Daemon::start(&mut shell(dir, follow), dir.join("live/node.log"));
    eventually(|| read(&dir.join("live/aspen_backup.prom")));
    drop((following, node));
    assert_eq!(exposed(dir), nothing);

    // As earlier versions left it. A cookie that is shared with a group stays so.
    output(&mut shell(dir, "chmod -R go+rX data/log.redb data/meta data/shard-0")).unwrap();
    fs::set_permissions(dir.join("cookie"), Permissions::from_mode(0o640)).unwrap();
    drop(start(dir));
    assert_eq!(exposed(dir), [dir.join("cookie")]);
    assert_eq!(fs::metadata(dir.join("data")).unwrap().mode() & 0o777, 0o755);
}
