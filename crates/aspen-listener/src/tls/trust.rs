//! Verification of clients against the file of trusted certificates.
//!
//! An entry counts only while it is valid, and only if its key usage allows clients. It admits the
//! holder of exactly that certificate. Only an authority also admits the certificates that it has
//! issued. webpki checks none of this, because it keeps only the name and the key of an anchor.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

use super::certificate::Certificate;

#[derive(Debug)]
pub(super) struct Trust {
    entries: Vec<Entry>,
    /// Go's clients send a certificate only if the server names its issuer.
    issuers: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Entry {
    encoded: CertificateDer<'static>,
    anchor: TrustAnchor<'static>,
    fields: Certificate,
}

impl Trust {
    pub(super) fn new(trusted: Vec<CertificateDer<'static>>) -> Result<Self, webpki::Error> {
        let (mut entries, mut issuers) = (Vec::new(), Vec::new());
        for encoded in trusted {
            let anchor = webpki::anchor_from_trusted_cert(&encoded)?.to_owned();
            let fields = Certificate::parse(&encoded).ok_or(webpki::Error::BadDer)?;
            issuers.push(if fields.is_authority {
                DistinguishedName::in_sequence(&anchor.subject)
            } else {
                fields.issuer.clone().into()
            });
            entries.push(Entry { encoded, anchor, fields });
        }
        #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
        let algorithms = crypto::ring::default_provider().signature_verification_algorithms;
        Ok(Self { entries, issuers, algorithms })
    }

    /// Returns the entry that expires last.
    pub(super) fn longest_lived(&self) -> Option<&Certificate> {
        self.entries.iter().map(|entry| &entry.fields).max_by_key(|fields| fields.validity.until_s)
    }

    fn verify(
        &self,
        client: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let current = self.entries.iter().filter(|Entry { fields, .. }| {
            fields.allows_clients && fields.validity.contains(now.as_secs())
        });
        if current.clone().any(|entry| entry.encoded == *client) {
            return Ok(());
        }
        let authorities = current.filter(|entry| entry.fields.is_authority);
        let anchors: Vec<_> = authorities.clone().map(|entry| entry.anchor.clone()).collect();
        let check_path = |path: &VerifiedPath<'_>| {
            let is_allowed = authorities.clone().any(|authority| authority.allows(path));
            if is_allowed { Ok(()) } else { Err(webpki::Error::UnknownIssuer) }
        };
        let (algorithms, usage) = (self.algorithms.all, KeyUsage::client_auth());
        EndEntityCert::try_from(client)?
            .verify_for_usage(
                algorithms,
                &anchors,
                intermediates,
                now,
                usage,
                None,
                Some(&check_path),
            )
            .map(drop)
    }
}

impl Entry {
    fn allows(&self, path: &VerifiedPath<'_>) -> bool {
        self.anchor == *path.anchor()
            && path.intermediate_certificates().count() <= self.fields.intermediates_max
            && path.intermediate_certificates().all(|intermediate| {
                Certificate::parse(&intermediate.der()).is_some_and(|fields| fields.is_authority)
            })
    }
}

impl ClientCertVerifier for Trust {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        client: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // The variant chooses the alert that the client gets.
        self.verify(client, intermediates, now).map_err(|error| match error {
            webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
            webpki::Error::CertExpired { .. } => CertificateError::Expired,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        client: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, client, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        client: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, client, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
