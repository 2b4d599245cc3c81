//! The reqwest client. object_store's own would need a TLS provider for the whole process, which is
//! the application's to choose.

use std::error::Error;
use std::sync::Arc;

use object_store::ClientConfigKey::{
    self, AllowHttp, ConnectTimeout, NoSystemCertificates, ProxyCaCertificate, ProxyExcludes,
    ProxyUrl, ReadTimeout, Timeout,
};
use object_store::ClientOptions;
use reqwest::{Client, ClientBuilder, NoProxy, Proxy};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

const USER_AGENT: &str = concat!("aspen/", env!("CARGO_PKG_VERSION"));

type Built<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Builds a client that trusts `authorities` in addition to the system's.
pub(crate) fn build(
    options: &ClientOptions,
    authorities: &[CertificateDer<'static>],
) -> Built<Client> {
    let builder = Client::builder()
        .user_agent(USER_AGENT)
        .tls_backend_preconfigured(tls(options, authorities)?)
        .https_only(!is_on(options, AllowHttp))
        .http1_only();
    // The application may have enabled decompression, which would change the sizes of objects.
    let mut builder = builder.no_gzip().no_brotli().no_zstd().no_deflate();
    for (key, set) in [
        (Timeout, ClientBuilder::timeout as fn(_, _) -> _),
        (ConnectTimeout, ClientBuilder::connect_timeout),
        (ReadTimeout, ClientBuilder::read_timeout),
    ] {
        if let Some(text) = options.get_config_value(&key) {
            let invalid = |_| format!("AWS_{} must be a duration", key.as_ref().to_uppercase());
            builder = set(builder, humantime::parse_duration(&text).map_err(invalid)?);
        }
    }
    if let Some(url) = options.get_config_value(&ProxyUrl) {
        let excludes = options.get_config_value(&ProxyExcludes).unwrap_or_default();
        builder = builder.proxy(Proxy::all(url)?.no_proxy(NoProxy::from_string(&excludes)));
    }
    Ok(builder.build()?)
}

/// On a system without authorities, HTTP works and HTTPS reports an untrusted certificate.
fn tls(options: &ClientOptions, authorities: &[CertificateDer<'static>]) -> Built<ClientConfig> {
    let mut roots = RootCertStore::empty();
    if !is_on(options, NoSystemCertificates) {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    authorities.iter().try_for_each(|authority| roots.add(authority.clone()))?;
    if let Some(pem) = options.get_config_value(&ProxyCaCertificate) {
        roots.add(CertificateDer::from_pem_slice(pem.as_bytes())?)?;
    }
    let config = ClientConfig::builder_with_provider(provider());
    let config = config.with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

/// Returns the application's provider, if it has installed one.
fn provider() -> Arc<CryptoProvider> {
    #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
    let own = || rustls::crypto::ring::default_provider().into();
    CryptoProvider::get_default().cloned().unwrap_or_else(own)
}

/// Accepts the same words as object_store.
fn is_on(options: &ClientOptions, key: ClientConfigKey) -> bool {
    let value = options.get_config_value(&key).unwrap_or_default().to_ascii_lowercase();
    ["1", "true", "on", "yes", "y"].contains(&value.as_str())
}
