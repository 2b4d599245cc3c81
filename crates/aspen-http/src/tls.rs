//! The server's certificate.

use std::io;
use std::sync::Arc;

use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, crypto};

/// A certificate chain and its private key.
#[derive(Clone)]
pub struct Tls(pub(crate) TlsAcceptor);

impl Tls {
    /// Parses both from PEM.
    ///
    /// # Errors
    /// If either is malformed, or the key does not belong to the first certificate.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> io::Result<Self> {
        let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<Vec<_>, _>>().ok();
        let chain = chain.filter(|chain| !chain.is_empty());
        let chain =
            chain.ok_or_else(|| io::Error::other("expected a certificate in PEM format"))?;
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| io::Error::other("expected an unencrypted private key in PEM format"))?;
        #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
        let config = ServerConfig::builder_with_provider(crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key));
        Ok(Self(Arc::new(config.map_err(io::Error::other)?).into()))
    }
}
