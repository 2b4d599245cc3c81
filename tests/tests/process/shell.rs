//! Commands and waits of tests that use the programs as people do.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use aspen_tests::{program, skip};

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// What a command prints; all that it has said if it fails.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    match command.output() {
        Ok(done) if done.status.success() => Ok(String::from_utf8_lossy(&done.stdout).into()),
        failed => Err(format!("{command:?}: {failed:?}")),
    }
}

/// The command `aspen` with arguments that are separated by spaces.
pub(crate) fn aspen(ticket: &str, arguments: &str) -> Command {
    let mut command = Command::new(program("aspen"));
    command.env("ASPEN_TICKET", ticket).args(arguments.split(' '));
    command
}

/// Whether these programs are there; says that something is skipped if not.
pub(crate) fn are_installed(programs: &[&str]) -> bool {
    let missing = programs.iter().find(|it| Command::new(it).arg("--version").output().is_err());
    missing.inspect(|missing| skip("program", &format!("{missing} is not installed"))).is_none()
}

/// Tries until it succeeds.
#[track_caller]
pub(crate) fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match attempt() {
            Ok(done) => return done,
            Err(last) => assert!(Instant::now() < deadline, "it stays so: {last}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// A text, if it has a part.
pub(crate) fn with(part: &str, text: String) -> Result<String, String> {
    if text.contains(part) { Ok(text) } else { Err(format!("no {part:?} in:\n{text}")) }
}

pub(crate) fn read(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// A node's process, which is killed when this is dropped.
pub(crate) struct Daemon {
    child: Child,
    log: PathBuf,
}

impl Daemon {
    pub(crate) fn start(command: &mut Command, log: PathBuf) -> Self {
        Self { child: command.stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap(), log }
    }

    /// A node with a directory below `dir`, and more flags.
    pub(crate) fn node(mut program: Command, dir: &Path, id: u64, flags: &str) -> Self {
        program
            .args(["--cookie", "secret", "--id", &id.to_string()])
            .arg("--dir")
            .arg(dir.join(id.to_string()));
        Self::start(program.args(flags.split_whitespace()), dir.join(format!("{id}.log")))
    }

    /// The `ID@KEY@ADDRESS` that it logs when it is up.
    pub(crate) fn peer(&self) -> String {
        let log = eventually(|| with("node is up", read(&self.log)?));
        let line = log.lines().find(|line| line.contains("node is up")).unwrap();
        line.split_once("peer=").unwrap().1.to_owned()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.log.display(), read(&self.log).unwrap_or_default());
        }
    }
}

/// Waits until every group of a ticket's cluster has these voters.
pub(crate) fn wait_for_voters(ticket: &str, voters: &[u64]) {
    eventually(|| {
        let text = output(&mut aspen(ticket, "cluster status --json"))?;
        let status: serde_json::Value = serde_json::from_str(&text).unwrap();
        let is_done = |group: &serde_json::Value| {
            group["voters"] == serde_json::json!(voters) && group["applied"] == group["last_log"]
        };
        status["groups"].as_array().unwrap().iter().all(is_done).then_some(()).ok_or(text)
    });
}

pub(crate) fn scrape(address: &str) -> Result<String, String> {
    let answer = TcpStream::connect(address).and_then(|mut stream| {
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: node\r\n\r\n")?;
        std::io::read_to_string(stream)
    });
    Ok(answer.map_err(|error| error.to_string())?.split_once("\r\n\r\n").unwrap().1.to_owned())
}

/// Serves HTTP on loopback. `answer` gets the path and the body; `None` is 404.
pub(crate) fn serve_http(
    mut answer: impl FnMut(&str, Vec<u8>) -> Option<Vec<u8>> + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut exchange = move |mut stream: TcpStream| {
        let mut request = BufReader::new(&stream);
        let lines = request.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let len = head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; len.unwrap_or(0)];
        request.read_exact(&mut body).ok()?;
        let (status, body) =
            answer(head.first()?.split(' ').nth(1)?, body).map_or((404, vec![]), |it| (200, it));
        let len = body.len();
        write!(stream, "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {len}\r\n\r\n")
            .ok()?;
        stream.write_all(&body).ok()
    };
    std::thread::spawn(move || listener.incoming().flatten().filter_map(&mut exchange).count());
    address
}
