//! The console's files, and the checks that keep other users out.
//!
//! A link's secret ends up in terminals and browser histories, so it works once, and is exchanged
//! for a session token. That token is not a cookie, which browsers would send to every local port.

use std::io;
use std::net::SocketAddr;

use aspen_core::runtime;
use aspen_text::text::hex;
use parking_lot::Mutex;
use serde_json::json;

use crate::problem::{Code, Result};
use crate::reply::Reply;

macro_rules! files {
    ($($name:literal),+ $(,)?) => {
        &[$((concat!("/", $name), include_str!(concat!("../console/", $name)))),+]
    };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "icon.svg",
    "style.css",
    "api.js",
    "bytes.js",
    "chart.js",
    "dom.js",
    "format.js",
    "live.js",
    "main.js",
    "pages.js",
    "route.js",
    "views/activity.js",
    "views/cluster.js",
    "views/documents.js",
    "views/key-detail.js",
    "views/key-edit.js",
    "views/keys.js",
    "views/locks.js",
    "views/queues.js",
    "views/series.js",
    "views/shard-map.js",
    "views/sql.js",
    "views/tables.js",
];

pub(crate) struct Console {
    address: SocketAddr,
    announce: Box<dyn Fn(&str) + Send + Sync>,
    secret: Mutex<String>,
    session: String,
}

impl Console {
    pub(crate) fn new(
        address: SocketAddr,
        announce: Box<dyn Fn(&str) + Send + Sync>,
    ) -> io::Result<Self> {
        if !address.ip().is_loopback() {
            return Err(io::Error::other("the console listens only on loopback"));
        }
        let console = Self { address, announce, secret: Mutex::default(), session: new_secret() };
        console.replace_link(&mut console.secret.lock());
        Ok(console)
    }

    fn replace_link(&self, secret: &mut String) {
        *secret = new_secret();
        (self.announce)(&format!("http://{}/#secret={secret}", self.address));
    }

    pub(crate) fn sign_in(&self, bearer: &str) -> Result<Reply> {
        let mut secret = self.secret.lock();
        check_secret(bearer, &secret)?;
        self.replace_link(&mut secret);
        Ok(json!({"session": self.session}).into())
    }

    pub(crate) fn check_session(&self, bearer: &str) -> Result<()> {
        check_secret(bearer, &self.session)
    }
}

pub(crate) fn file(path: &str) -> Option<Reply> {
    let path = if path == "/" { "/index.html" } else { path };
    let (_, text) = FILES.iter().find(|(name, _)| *name == path)?;
    let content_type = match path.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some(Reply::new(content_type, *text))
}

fn new_secret() -> String {
    hex(&runtime::random_bytes::<16>())
}

fn check_secret(given: &str, expected: &str) -> Result<()> {
    // Hashes are compared in constant time.
    if blake3::hash(given.as_bytes()) == blake3::hash(expected.as_bytes()) {
        return Ok(());
    }
    Err(Code::Unauthorized.because("open the latest link that `aspen ui` has printed"))
}
