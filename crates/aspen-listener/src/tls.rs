//! TLS with optional client certificates. Renewed files take effect without a restart.

mod certificate;
#[cfg(test)]
mod tests;
mod trust;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use aspen_core::runtime::trace::LogLimit;
use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::NoClientAuth;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ServerConfig, crypto};

use certificate::{Certificate, Validity};
use trust::Trust;

/// A new connection reads the files again if they were last read this long ago.
const RELOAD_AFTER: Duration = Duration::from_secs(1);

/// Expiry is announced this early, but only in the last tenth of a certificate's life.
const EXPIRY_NOTICE: Duration = Duration::from_hours(14 * 24);

/// What ring and webpki accept.
const SUPPORTED: &str = "X.509 version 3 without critical policies, with RSA of 2048 \
    bits or more, Ed25519, or ECDSA on P-256 or P-384 with SHA-256 or SHA-384";

/// A socket with or without TLS, so that the code above it is compiled once.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The TLS settings of a listener.
pub struct Tls {
    files: Arc<Files>,
    names_users: bool,
    loaded: Mutex<(Instant, Loaded)>,
    failures: LogLimit,
}

/// When a listener's certificates stop working.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Expiry {
    /// The Unix time at which the server's certificate or the last trusted one expires.
    pub unix_time_s: u64,
    /// Describes a certificate that is not valid, or expires soon.
    pub problem: Option<String>,
}

struct Files {
    cert: PathBuf,
    key: PathBuf,
    client_ca: Option<PathBuf>,
    reload_failures: LogLimit,
}

#[derive(Clone)]
struct Identity {
    key: Arc<CertifiedKey>,
    validity: Validity,
}

#[derive(Clone)]
struct Loaded {
    identity: Identity,
    trust: Option<Arc<Trust>>,
    config: ServerConfig,
}

/// Runs the handshake, which offers `protocols`, if there is TLS. Returns the decrypted stream and
/// the certified user.
///
/// # Errors
/// If the handshake fails.
pub async fn open(
    socket: TcpStream,
    tls: Option<&Tls>,
    protocols: &[&str],
) -> io::Result<(Box<dyn Stream>, Option<Arc<str>>)> {
    socket.set_nodelay(true)?;
    let Some(tls) = tls else { return Ok((Box::new(socket), None)) };
    let (client, mut config) = (socket.peer_addr()?, tls.current().await.config);
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    let stream = TlsAcceptor::from(Arc::new(config)).accept(socket).await.inspect_err(|error| {
        if error.kind() == io::ErrorKind::InvalidData
            && let Some(suppressed) = tls.failures.admit()
        {
            let supported = SUPPORTED;
            tracing::warn!(%client, %error, suppressed, supported, "a TLS handshake failed");
        }
    })?;
    let user = tls.user(stream.get_ref().1.peer_certificates());
    Ok((Box::new(stream), user))
}

impl Tls {
    /// Reads PEM files. With `client_ca`, every client needs a certificate that is in that file, or
    /// that an authority in it has issued.
    ///
    /// # Errors
    /// If a file cannot be used; the error names it.
    pub async fn load(cert: PathBuf, key: PathBuf, client_ca: Option<PathBuf>) -> io::Result<Self> {
        let files = Arc::new(Files { cert, key, client_ca, reload_failures: LogLimit::default() });
        let read = files.clone();
        let loaded = runtime::spawn_blocking(move || Loaded::new(read.identity()?, read.trust()?));
        let loaded = Mutex::new((runtime::now(), loaded.await??));
        Ok(Self { files, names_users: false, loaded, failures: LogLimit::default() })
    }

    /// Sets whether the common name of a client's certificate is its user.
    #[must_use]
    pub fn names_users(self, names_users: bool) -> Self {
        Self { names_users, ..self }
    }

    /// Returns the expiry of the certificates that a new connection would use.
    pub async fn expiry(&self) -> Expiry {
        let Loaded { identity, trust, .. } = self.current().await;
        let trusted = trust.and_then(|trust| Some(trust.longest_lived()?.validity));
        let trusted_problem = || problem(self.files.client_ca.as_ref()?, trusted?);
        let trusted_until_s = trusted.map_or(u64::MAX, |validity| validity.until_s);
        Expiry {
            unix_time_s: identity.validity.until_s.min(trusted_until_s),
            problem: problem(&self.files.cert, identity.validity).or_else(trusted_problem),
        }
    }

    fn user(&self, chain: Option<&[CertificateDer<'_>]>) -> Option<Arc<str>> {
        Certificate::parse(chain.filter(|_| self.names_users)?.first()?)?.common_name.map(Arc::from)
    }

    async fn current(&self) -> Loaded {
        let (files, previous) = {
            let (read, loaded) = &mut *self.loaded.lock();
            if runtime::elapsed(*read) < RELOAD_AFTER {
                return loaded.clone();
            }
            *read = runtime::now();
            (self.files.clone(), loaded.clone())
        };
        match runtime::spawn_blocking(move || files.reload(previous)).await.flatten() {
            Ok(loaded) => self.loaded.lock().1 = loaded,
            Err(error) => self.files.log_kept(&error),
        }
        self.loaded.lock().1.clone()
    }
}

impl Files {
    /// A bad server certificate must not keep former clients trusted: each part falls back alone.
    fn reload(&self, previous: Loaded) -> io::Result<Loaded> {
        let identity = self.identity().and_then(|new| {
            if previous.identity.validity.contains(now_s()) && !new.validity.contains(now_s()) {
                return Err(unusable(&self.cert)(
                    "the certificate has expired or is not valid yet",
                ));
            }
            Ok(new)
        });
        Loaded::new(
            identity.inspect_err(|error| self.log_kept(error)).unwrap_or(previous.identity),
            self.trust().inspect_err(|error| self.log_kept(error)).unwrap_or(previous.trust),
        )
    }

    fn log_kept(&self, error: &io::Error) {
        if let Some(suppressed) = self.reload_failures.admit() {
            tracing::warn!(%error, suppressed, "the previous certificate stays in use");
        }
    }

    fn identity(&self) -> io::Result<Identity> {
        let chain = read_pem::<CertificateDer<'_>>(&self.cert, "certificate")?;
        let key = read_pem::<PrivateKeyDer<'_>>(&self.key, "unencrypted private key")?.remove(0);
        let own = chain.first().and_then(|own| Certificate::parse(own));
        let issuers: Vec<_> =
            chain.iter().skip(1).filter_map(|der| Certificate::parse(der)).collect();
        #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
        let key = CertifiedKey::from_der(chain, key, &crypto::ring::default_provider())
            .map_err(|error| {
                let key = self.key.display();
                format!("not a valid certificate for {key} ({error}); supported: {SUPPORTED}")
            })
            .map_err(unusable(&self.cert))?;
        let own = own.ok_or("the certificate is malformed").map_err(unusable(&self.cert))?;
        let validity = issuers.iter().fold(own.validity, |all, issuer| Validity {
            from_s: all.from_s.max(issuer.validity.from_s),
            until_s: all.until_s.min(issuer.validity.until_s),
        });
        Ok(Identity { key: key.into(), validity })
    }

    fn trust(&self) -> io::Result<Option<Arc<Trust>>> {
        let Some(path) = &self.client_ca else { return Ok(None) };
        Ok(Some(Trust::new(read_pem(path, "certificate")?).map_err(unusable(path))?.into()))
    }
}

impl Loaded {
    /// Starts without sessions, so a client that is no longer trusted cannot resume one.
    fn new(identity: Identity, trust: Option<Arc<Trust>>) -> io::Result<Self> {
        let verifier: Arc<dyn ClientCertVerifier> = match &trust {
            Some(trust) => trust.clone(),
            None => Arc::new(NoClientAuth),
        };
        #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
        let config = ServerConfig::builder_with_provider(crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity.key.clone())));
        Ok(Self { identity, trust, config })
    }
}

fn now_s() -> u64 {
    runtime::unix_time_ms() / 1_000
}

fn problem(path: &Path, Validity { from_s, until_s }: Validity) -> Option<String> {
    let notice_s = EXPIRY_NOTICE.as_secs().min(until_s.saturating_sub(from_s) / 10);
    let (event, time_s) = match now_s() {
        now_s if now_s > until_s => ("expired at", until_s),
        now_s if now_s < from_s => ("is not valid before", from_s),
        now_s if now_s + notice_s > until_s => ("expires at", until_s),
        _ => return None,
    };
    let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(time_s));
    Some(format!("certificate {} {event} {time}", path.display()))
}

/// Returns at least one item.
fn read_pem<T: PemObject>(path: &Path, what: &str) -> io::Result<Vec<T>> {
    let text = std::fs::read(path).map_err(unusable(path))?;
    match T::pem_slice_iter(text.trim_prefix("\u{feff}".as_bytes())).collect::<Result<Vec<_>, _>>()
    {
        Ok(items) if !items.is_empty() => Ok(items),
        Ok(_) => Err(unusable(path)(format!("no {what} in PEM format found"))),
        Err(_) => Err(unusable(path)(format!("the {what} is truncated or is not valid PEM"))),
    }
}

fn unusable<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> io::Error {
    move |error| io::Error::other(format!("{}: {error}", path.display()))
}
