//! The command `aspen top` in a real terminal, which tmux provides.

use std::path::PathBuf;
use std::process::Command;

use aspen_tests::{ProcessCluster, program, shard_flags};

use crate::shell::{are_installed, aspen, eventually, output, with};

/// A server of tmux with a socket of its own.
struct Terminal(PathBuf);

impl Terminal {
    fn tmux(&self, arguments: &[&str]) -> Result<String, String> {
        output(
            Command::new("tmux").args(["-u", "-f", "/dev/null", "-S"]).arg(&self.0).args(arguments),
        )
    }

    fn press(&self, keys: &[&str], expected: &str) -> String {
        self.tmux(&[&["send-keys", ""], keys].concat()).unwrap();
        eventually(|| with(expected, self.tmux(&["capture-pane", "-p"])?))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.tmux(&["kill-server"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_top_follows_a_cluster_and_leaves_the_terminal_as_it_was() {
    if !are_installed(&["tmux"]) {
        return;
    }
    let mut cluster = ProcessCluster::start_with(1, |id| shard_flags(id, 2)).await;
    let (ticket, terminal) = (cluster.ticket(), Terminal(cluster.directory().join("tmux")));
    let run = |command| output(&mut aspen(&ticket, command)).unwrap();
    run("kv set users/alice first");
    let top = format!("{} top --write --timeout 2s --ticket {ticket}", program("aspen").display());
    let script = format!("was=$(stty -g); {top} && [ $was = $(stty -g) ] && echo restored; cat");
    terminal.tmux(&["new-session", "-d", "-x", "100", "-y", "30", "sh", "-c", &script]).unwrap();
    terminal.press(&[], "online");
    terminal.press(&["3"], "shard-1");
    terminal.press(&[":users/", "Enter"], "first");
    eventually(|| {
        run("kv set users/alice second");
        with("put users/alice second", terminal.press(&[], ""))
    });
    run("kv set users/alice third");
    terminal.press(&[], ": third");
    terminal.press(&["e!", "Enter"], ": third!");
    // The screen shows that text while it is edited too.
    assert_eq!(eventually(|| with("!", run("kv get users/alice"))), "third!\n");
    cluster.kill(1);
    assert!(!terminal.press(&["1"], "check that the nodes are running").contains("online"));
    assert!(!terminal.press(&["q"], "restored").contains("online"));
}
