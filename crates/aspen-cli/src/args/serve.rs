//! Arguments of `aspen serve` and `aspen ui`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;

/// `serve`
#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    /// The IP address and port to listen on. Any address but loopback needs TLS or
    /// --allow-plaintext.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7380")]
    pub(crate) listen: SocketAddr,
    /// Serve HTTPS with this certificate chain (PEM).
    #[arg(long, value_name = "PATH", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// The certificate's private key (PEM).
    #[arg(long, value_name = "PATH", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Accept tickets over unencrypted connections from other machines, such as a TLS proxy.
    #[arg(long, conflicts_with = "tls_cert")]
    pub(crate) allow_plaintext: bool,
}

/// `ui`
#[derive(Debug, Args)]
pub(crate) struct UiArgs {
    /// The port on 127.0.0.1 (default: any free port).
    #[arg(long)]
    pub(crate) port: Option<u16>,
}
