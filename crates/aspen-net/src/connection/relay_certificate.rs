//! Records why the relay's certificate was rejected. iroh reports only that it has no relay.

use std::sync::Arc;

use iroh::RelayUrl;
use iroh::tls::CaTlsConfig;
use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

/// The result of the last verification. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct RelayCertificate(Arc<Mutex<Option<Error>>>);

impl RelayCertificate {
    /// Returns a configuration that trusts the same as `roots`, and reports here.
    pub(crate) fn observe(&self, roots: CaTlsConfig, relay: Option<RelayUrl>) -> CaTlsConfig {
        let Some(host) = relay.as_ref().and_then(|relay| relay.host_str()) else { return roots };
        let (host, result) = (bare(host).to_owned(), self.clone());
        CaTlsConfig::custom_server_cert_verifier(Arc::new(move |provider| {
            let verifier = roots.server_cert_verifier(provider)?;
            Ok(Arc::new(Observer { verifier, host: host.clone(), result: result.clone() }))
        }))
    }

    pub(crate) fn rejection(&self) -> Option<String> {
        self.0.lock().as_ref().map(|error| match error {
            Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
                "its certificate is not trusted; set SSL_CERT_FILE to its CA".to_owned()
            }
            other => other.to_string(),
        })
    }
}

/// Removes the brackets of an IPv6 address, and the final dot of a name.
fn bare(host: &str) -> &str {
    host.trim_matches(['[', ']', '.'])
}

#[derive(Debug)]
struct Observer {
    verifier: Arc<dyn ServerCertVerifier>,
    /// Lookup services and the relays of peers use the same verifier.
    host: String,
    result: RelayCertificate,
}

impl ServerCertVerifier for Observer {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verifier.verify_server_cert(certificate, chain, name, ocsp, now);
        if bare(&name.to_str()) == self.host {
            *self.result.0.lock() = verified.as_ref().err().cloned();
        }
        verified
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
