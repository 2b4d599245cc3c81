//! TLS with optional client certificates. Renewed files take effect without a restart.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use der::{AnyRef, Decode, SliceReader};
use parking_lot::Mutex;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig, crypto};

/// A new connection reads the files again if they were last read this long ago.
const RELOAD_AFTER: Duration = Duration::from_secs(1);

/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// The TLS settings of a listener.
pub struct Tls {
    files: Files,
    names_users: bool,
    loaded: Mutex<(Instant, TlsAcceptor)>,
}

#[derive(Clone)]
struct Files {
    cert: PathBuf,
    key: PathBuf,
    client_ca: Option<PathBuf>,
}

impl Tls {
    /// Reads PEM files. With `client_ca`, every client needs a certificate that it has issued.
    ///
    /// # Errors
    /// If a file cannot be used; the error names it.
    pub async fn load(cert: PathBuf, key: PathBuf, client_ca: Option<PathBuf>) -> io::Result<Self> {
        let files = Files { cert, key, client_ca };
        let acceptor = files.load().await?;
        Ok(Self { files, names_users: false, loaded: Mutex::new((runtime::now(), acceptor)) })
    }

    /// Sets whether the common name of a client's certificate is its user.
    #[must_use]
    pub fn names_users(self, names_users: bool) -> Self {
        Self { names_users, ..self }
    }

    pub(super) fn user(&self, chain: Option<&[CertificateDer<'_>]>) -> Option<Arc<str>> {
        let own =
            webpki::EndEntityCert::try_from(chain.filter(|_| self.names_users)?.first()?).ok()?;
        let attributes = elements(own.subject()).flat_map(elements).map(elements);
        // Like etcd, take the last of several.
        let name =
            attributes.filter_map(|mut it| (it.next()? == COMMON_NAME).then(|| it.next())?).last();
        std::str::from_utf8(name?).ok().map(Arc::from)
    }

    pub(super) async fn acceptor(&self) -> TlsAcceptor {
        {
            let (read, acceptor) = &mut *self.loaded.lock();
            if read.elapsed() < RELOAD_AFTER {
                return acceptor.clone();
            }
            *read = runtime::now();
        }
        match self.files.load().await {
            Ok(acceptor) => self.loaded.lock().1 = acceptor,
            Err(error) => tracing::warn!(%error, "the etcd gateway keeps its previous certificate"),
        }
        self.loaded.lock().1.clone()
    }
}

impl Files {
    async fn load(&self) -> io::Result<TlsAcceptor> {
        let files = self.clone();
        Ok(Arc::new(runtime::spawn_blocking(move || files.config()).await??).into())
    }

    fn config(&self) -> io::Result<ServerConfig> {
        let provider = Arc::new(crypto::ring::default_provider());
        let verifier = match &self.client_ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(path) => {
                let mut roots = RootCertStore::empty();
                for certificate in certificates(path)? {
                    roots.add(certificate).map_err(unusable(path))?;
                }
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
                verifier.build().map_err(unusable(path))?
            }
        };
        let key =
            PrivateKeyDer::from_pem_file(&self.key).map_err(not_pem(&self.key, "private key"))?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(certificates(&self.cert)?, key)
            .map_err(|it| format!("not a valid certificate for {} ({it})", self.key.display()))
            .map_err(unusable(&self.cert))?;
        config.alpn_protocols = vec![b"h2".into(), b"http/1.1".into()];
        Ok(config)
    }
}

/// Returns the contents of consecutive DER values.
fn elements(encoded: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut reader = SliceReader::new(encoded).ok();
    std::iter::from_fn(move || Some(AnyRef::decode(reader.as_mut()?).ok()?.value()))
}

fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .and_then(|all: Vec<_>| (!all.is_empty()).then_some(all).ok_or(pem::Error::NoItemsFound))
        .map_err(not_pem(path, "certificate"))
}

fn not_pem(path: &Path, what: &str) -> impl FnOnce(pem::Error) -> io::Error {
    move |error| match error {
        pem::Error::Io(error) => unusable(path)(error),
        pem::Error::NoItemsFound => unusable(path)(format!("no {what} in PEM format found")),
        _ => unusable(path)(format!("the {what} is truncated or is not valid PEM")),
    }
}

fn unusable<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> io::Error {
    move |error| io::Error::other(format!("{}: {error}", path.display()))
}
