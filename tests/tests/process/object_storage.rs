//! Backups in a real S3 server on loopback, directly and through a proxy that misbehaves.

mod mock;
mod quirks;
mod services;
mod settings;

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;

use aspen_core::{Key, KeyValueStore, Value, runtime};
use aspen_tests::ProcessCluster;
use tempfile::TempDir;

use crate::ports::free_address;
use crate::shell::{Daemon, are_installed, aspen, eventually, output, read, with};

pub(crate) const SECRET: &str = "the-secret-key";

/// MinIO with the bucket `backups`.
pub(crate) struct Minio {
    pub(crate) server: Option<Daemon>,
    address: SocketAddr,
    dir: TempDir,
}

impl Minio {
    pub(crate) fn start() -> Option<Self> {
        let dir = are_installed(&["minio"]).then(|| tempfile::tempdir().unwrap())?;
        std::fs::create_dir_all(dir.path().join("data/backups")).unwrap();
        let mut minio = Self { server: None, address: free_address(), dir };
        minio.restart();
        Some(minio)
    }

    pub(crate) fn restart(&mut self) {
        let mut command = Command::new("minio");
        command.args([
            "server",
            "data",
            "--certs-dir=certs",
            "--address",
            &self.address.to_string(),
        ]);
        command.current_dir(self.dir.path()).envs([
            ("MINIO_ROOT_USER", "aspen"),
            ("MINIO_ROOT_PASSWORD", SECRET),
            ("MINIO_BROWSER", "off"),
            ("MINIO_UPDATE", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
            ("MINIO_KMS_SECRET_KEY", &format!("test:{}=", "A".repeat(43))),
        ]);
        self.server = Some(Daemon::start(&mut command, self.dir.path().join("log")));
        eventually(|| {
            with(
                "no such object",
                output(&mut self.aspen("", "backup inspect s3://backups/none")).unwrap_err(),
            )
        });
    }

    pub(crate) fn environment(&self) -> Vec<(&'static str, String)> {
        environment(self.address)
    }

    pub(crate) fn aspen(&self, ticket: &str, arguments: &str) -> Command {
        aspen_at(self.address, ticket, arguments)
    }
}

/// Even without the keys, no request goes anywhere but to `server`.
fn environment(server: SocketAddr) -> Vec<(&'static str, String)> {
    vec![
        ("AWS_ENDPOINT_URL_S3", format!("http://{server}")),
        ("AWS_METADATA_ENDPOINT", format!("http://{server}")),
        ("AWS_ENDPOINT_URL_STS", format!("https://{server}")),
        ("AWS_ACCESS_KEY_ID", "aspen".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
        ("NO_PROXY", "127.0.0.1".to_owned()),
    ]
}

/// Returns an `aspen` command that inherits none of this machine's AWS settings.
fn aspen_at(server: SocketAddr, ticket: &str, arguments: &str) -> Command {
    let mut command = aspen(ticket, arguments);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("AWS_") {
            command.env_remove(name);
        }
    }
    command.envs(environment(server));
    command
}

/// Writes 200 keys, whose backup needs two parts.
async fn fill_two_parts(cluster: &ProcessCluster) {
    let client = cluster.client().await;
    for number in 0..200 {
        let value = Value::new(runtime::random_bytes::<100_000>().to_vec()).unwrap();
        client.set(Key::try_from(&*number.to_string()).unwrap(), value).await.unwrap();
    }
}

/// Throttles the first connection, and cuts the next ones after a megabyte in either direction.
fn faulty_proxy(server: SocketAddr, cuts: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut clients = listener.incoming().flatten();
        let mut first = clients.next().unwrap();
        let _ = first.read(&mut [0; 8_192]);
        let body = format!("<Error><Code>SlowDown</Code><Echo>{SECRET}</Echo></Error>");
        let head = "HTTP/1.1 503 -\r\nconnection: close\r\ncontent-length";
        write!(first, "{head}: {}\r\n\r\n{body}", body.len()).unwrap();
        for (number, client) in clients.enumerate() {
            let server = TcpStream::connect(server).unwrap();
            let limit = if number < cuts { 1_000_000 } else { u64::MAX };
            for pair in [[&client, &server], [&server, &client]] {
                let [from, mut to] = pair.map(|stream| stream.try_clone().unwrap());
                std::thread::spawn(move || {
                    let _ = std::io::copy(&mut from.take(limit), &mut to);
                    let _ = to.shutdown(Shutdown::Both);
                });
            }
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MinIO"]
async fn process_a_backup_in_parts_survives_a_bad_network_and_is_never_partial() {
    let Some(minio) = Minio::start() else { return };
    let (source, target) = (ProcessCluster::start(1).await, ProcessCluster::start(1).await);
    let (client, ticket) = (source.client().await, &source.ticket());
    let key = |number: u32| Key::try_from(&*number.to_string()).unwrap();
    fill_two_parts(&source).await;
    let proxied = |ticket: &str, arguments: &str, cuts| {
        let mut command = minio.aspen(ticket, arguments);
        command
            .env("AWS_ENDPOINT_URL_S3", faulty_proxy(minio.address, cuts))
            .env("AWS_SERVER_SIDE_ENCRYPTION", "AES256");
        command
    };
    let log = source.directory().join("backup.log");
    let stuck =
        Daemon::start(&mut proxied(ticket, "backup s3://backups/b", usize::MAX), log.clone());
    let warnings = eventually(|| with("no valid response", read(&log)?));
    assert!(warnings.contains("SlowDown") && !warnings.contains(SECRET), "{warnings}");
    drop(stuck);
    with(
        "no such object",
        output(&mut minio.aspen("", "backup inspect s3://backups/b")).unwrap_err(),
    )
    .unwrap();

    output(&mut proxied(ticket, "backup s3://backups/b", 3)).unwrap();
    let metadata = std::fs::read(minio.dir.path().join("data/backups/b/xl.meta")).unwrap();
    with("Server-Side-Encryption", String::from_utf8_lossy(&metadata).into()).unwrap();
    with(
        "restored 200 keys",
        output(&mut proxied(&target.ticket(), "restore s3://backups/b", 3)).unwrap(),
    )
    .unwrap();
    assert!(
        target.client().await.get(key(199)).await.unwrap() == client.get(key(199)).await.unwrap()
    );

    for (url, secret, reason) in [
        ("backups/", "the-secret-typo", "check AWS_ACCESS_KEY_ID"),
        ("missing/", SECRET, "the bucket does not exist"),
        ("aspen:the-secret-key@backups/b", SECRET, "expected s3://BUCKET/PREFIX"),
    ] {
        for command in ["backup", "backup --follow", "backup inspect", "restore"] {
            let mut command = minio.aspen(ticket, &format!("{command} s3://{url}"));
            let done = command.env("AWS_SECRET_ACCESS_KEY", secret).output().unwrap();
            let said = with(reason, String::from_utf8(done.stderr).unwrap()).unwrap();
            assert!(!done.status.success() && !said.contains("the-secret"), "{said}");
        }
    }
}

/// Runs itself again, because the variables must be set before a process starts.
#[tokio::test]
#[ignore = "needs MinIO"]
async fn process_the_facade_uses_object_storage() {
    if std::env::var("AWS_SECRET_ACCESS_KEY").as_deref() != Ok(SECRET) {
        let Some(minio) = Minio::start() else { return };
        let mut again = Command::new(std::env::current_exe().unwrap());
        again
            .args(["--ignored", "process_the_facade_uses_object_storage"])
            .envs(minio.environment());
        with("1 passed", output(&mut again).unwrap()).unwrap();
        return;
    }
    let (db, copy) =
        (aspen_db::Aspen::memory().await.unwrap(), aspen_db::Aspen::memory().await.unwrap());
    db.client().set(Key::try_from("k").unwrap(), Value::default()).await.unwrap();
    assert_eq!(db.backup("s3://backups/db").await.unwrap(), 1);
    assert_eq!(copy.restore("s3://backups/db").await.unwrap(), 1);
}
