//! A small S3 server on loopback whose responses a test can change.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

const PAGE_NAMES: usize = 2;

pub(super) struct S3Request {
    pub(super) method: String,
    pub(super) key: String,
    /// Headers and query parameters.
    fields: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl S3Request {
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    fn read(mut stream: impl BufRead) -> Option<Self> {
        let lines = stream.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let mut words = head.first()?.split(' ');
        let (method, target) = (words.next()?.to_owned(), words.next()?.replace("%2F", "/"));
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let fields: BTreeMap<_, _> = (head.iter().filter_map(|line| line.split_once(": ")))
            .chain(query.split('&').filter_map(|pair| pair.split_once('=')))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let mut body = vec![0; fields.get("content-length").map_or(0, |len| len.parse().unwrap())];
        stream.read_exact(&mut body).ok()?;
        Some(Self { method, key: path.trim_start_matches("/backups/").to_owned(), fields, body })
    }
}

pub(super) struct S3Response {
    pub(super) status: u16,
    pub(super) headers: String,
    pub(super) body: Vec<u8>,
}

pub(super) fn ok(body: impl Into<Vec<u8>>) -> S3Response {
    S3Response { status: 200, headers: String::new(), body: body.into() }
}

/// Returns an error that echoes the secret key.
pub(super) fn refusal(status: u16, code: &str) -> S3Response {
    let body = format!("<Error><Code>{code}</Code><Message>{}</Message></Error>", super::SECRET);
    S3Response { status, ..ok(body) }
}

#[derive(Default)]
pub(super) struct MockBucket {
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    /// Includes the current one.
    pub(super) requests: usize,
    pub(super) uploads_begun: usize,
    uploads: BTreeMap<String, BTreeMap<usize, Vec<u8>>>,
}

impl MockBucket {
    /// Responds as S3 does, but has no bulk deletes.
    pub(super) fn respond(&mut self, request: &S3Request) -> S3Response {
        if let Some(id) = request.field("uploadId") {
            return self.continue_upload(id, request).unwrap_or(refusal(404, "NoSuchUpload"));
        }
        let exists = self.objects.contains_key(&request.key);
        match request.method.as_str() {
            "GET" if request.field("list-type").is_some() => self.list(request),
            "POST" if request.field("uploads").is_some() => {
                self.uploads_begun += 1;
                self.uploads.insert(self.uploads_begun.to_string(), BTreeMap::new());
                ok(format!("<Result><UploadId>{}</UploadId></Result>", self.uploads_begun))
            }
            "POST" => refusal(501, "NotImplemented"),
            "PUT" if exists && request.field("if-none-match").is_some() => {
                refusal(412, "PreconditionFailed")
            }
            "PUT" => {
                self.objects.insert(request.key.clone(), request.body.clone());
                ok("")
            }
            _ if !exists => refusal(404, "NoSuchKey"),
            "DELETE" => {
                self.objects.remove(&request.key);
                ok("")
            }
            _ => self.get(request),
        }
    }

    fn continue_upload(&mut self, id: &str, request: &S3Request) -> Option<S3Response> {
        if let Some(number) = request.field("partNumber") {
            self.uploads.get_mut(id)?.insert(number.parse().unwrap(), request.body.clone());
            return Some(ok(""));
        }
        let parts: Vec<_> = self.uploads.remove(id)?.into_values().collect();
        if request.method == "POST" {
            self.objects.insert(request.key.clone(), parts.concat());
        }
        Some(ok("<Result><ETag>1</ETag></Result>"))
    }

    fn get(&self, request: &S3Request) -> S3Response {
        let bytes = &self.objects[&request.key];
        let Some(range) = request.field("range") else { return ok(bytes.clone()) };
        let (first, last) = range.trim_start_matches("bytes=").split_once('-').unwrap();
        let [first, last] = [first, last].map(|number| number.parse::<usize>().unwrap());
        if first >= bytes.len() {
            return refusal(416, "InvalidRange");
        }
        let last = last.min(bytes.len() - 1);
        let headers = format!("content-range: bytes {first}-{last}/{}\r\n", bytes.len());
        S3Response { status: 206, headers, body: bytes[first..=last].to_vec() }
    }

    fn list(&self, request: &S3Request) -> S3Response {
        let prefix = request.field("prefix").unwrap_or_default();
        let after = request.field("continuation-token").or(request.field("start-after"));
        let names: BTreeSet<_> = (self.objects.keys().filter_map(|key| key.strip_prefix(prefix)))
            .map(|rest| format!("{prefix}{}", rest.split_inclusive('/').next().unwrap_or_default()))
            .filter(|name| Some(name.as_str()) > after)
            .collect();
        let entry = |name: &String| {
            if name.ends_with('/') {
                return format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>");
            }
            let details = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
            format!("<Contents><Key>{name}</Key>{details}</Contents>")
        };
        let mut page: String = names.iter().take(PAGE_NAMES).map(entry).collect();
        if let Some(last) = names.iter().nth(PAGE_NAMES - 1) {
            page += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
        }
        ok(format!("<Result>{page}</Result>"))
    }
}

trait Socket: Read + Write {}
impl<S: Read + Write> Socket for S {}

pub(super) struct MockS3 {
    pub(super) address: SocketAddr,
    pub(super) bucket: Arc<Mutex<MockBucket>>,
}

impl MockS3 {
    pub(super) fn start(
        respond: impl FnMut(&mut MockBucket, &S3Request) -> S3Response + Send + 'static,
    ) -> Self {
        Self::start_with(None, respond)
    }

    pub(super) fn start_with(
        tls: Option<Arc<ServerConfig>>,
        mut respond: impl FnMut(&mut MockBucket, &S3Request) -> S3Response + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { address: listener.local_addr().unwrap(), bucket: Arc::default() };
        let bucket = mock.bucket.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mut socket: Box<dyn Socket> = match tls.clone() {
                    Some(tls) => {
                        Box::new(StreamOwned::new(ServerConnection::new(tls).unwrap(), stream))
                    }
                    None => Box::new(stream),
                };
                let Some(request) = S3Request::read(BufReader::new(&mut socket)) else { continue };
                bucket.lock().requests += 1;
                let S3Response { status, headers, body } = respond(&mut bucket.lock(), &request);
                let head = format!(
                    "HTTP/1.1 {status} -\r\nconnection: close\r\netag: 1\r\n{headers}\
                     content-length: {}\r\n\r\n",
                    body.len()
                );
                let body = if request.method == "HEAD" { Vec::new() } else { body };
                let _ = socket.write_all(&[head.into_bytes(), body].concat());
            }
        });
        mock
    }

    pub(super) fn aspen(&self, ticket: &str, arguments: &str) -> Command {
        super::aspen_at(self.address, ticket, arguments)
    }
}

/// Returns the messages of a command that must fail without showing the secret key.
pub(super) fn failure(command: &mut Command) -> String {
    let done = command.output().unwrap();
    let said = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
    assert!(!done.status.success() && !said.contains(super::SECRET), "{said}");
    said
}
