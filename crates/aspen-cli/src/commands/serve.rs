//! The commands `aspen serve` and `aspen ui`.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};

use aspen_client::{Client, ClientOptions, ConnectError, Ticket};
use aspen_http::{Diagnostics, Report, Server, Tls};
use aspen_layers::Namespace;
use futures_util::future::BoxFuture;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::net::TcpListener;

use super::cluster::view;
use super::{TIMEOUT_DEFAULT, client_options, doctor, interrupt, parse_ticket};
use crate::args::GlobalArgs;
use crate::args::serve::{ServeArgs, UiArgs};
use crate::cluster_sample::ClusterSample;
use crate::exit::CliError;
use crate::outage::OutageProbe;

pub(super) async fn api(
    global: &GlobalArgs,
    namespace: &Namespace,
    args: ServeArgs,
) -> Result<(), CliError> {
    let tls = tls(&args).await?;
    let (server, (stop, abort)) = (server(global, namespace)?, (signals(1)?, signals(2)?));
    let listener = listen(args.listen).await?;
    let address = listener.local_addr().map_err(CliError::io("cannot listen"))?;
    // The usual soft limit of 1,024 files is below the server's own limit on connections.
    let files = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files });
    print_url(
        global.json,
        &format!("{}://{address}", if tls.is_some() { "https" } else { "http" }),
    );
    unless_aborted(server.serve_api(listener, tls, stop), abort).await
}

pub(super) async fn console(
    global: &GlobalArgs,
    namespace: &Namespace,
    args: UiArgs,
) -> Result<(), CliError> {
    let (server, (stop, abort)) = (server(global, namespace)?, (signals(1)?, signals(2)?));
    let listener = listen((Ipv4Addr::LOCALHOST, args.port.unwrap_or(0)).into()).await?;
    eprintln!("aspen: open the link in a browser. Each link works once. Ctrl-C stops the console.");
    crate::output::make_stdout_private();
    let is_json = global.json;
    let serving =
        server.serve_console(listener, Box::new(move |url| print_url(is_json, url)), stop);
    unless_aborted(serving.map_err(CliError::io("cannot serve the console"))?, abort).await
}

fn server(global: &GlobalArgs, namespace: &Namespace) -> Result<Server, CliError> {
    let (ticket, options) = (parse_ticket(global)?, client_options(global, TIMEOUT_DEFAULT));
    if ticket.peers.is_empty() {
        return Err(ConnectError::NoPeers.into());
    }
    Ok(Server::new(ticket, options.clone(), namespace.clone(), Box::new(Doctor(options))))
}

async fn tls(args: &ServeArgs) -> Result<Option<Tls>, CliError> {
    if let (Some(chain), Some(key)) = (&args.tls_cert, &args.tls_key) {
        let tls = Tls::load(chain.clone(), key.clone(), None).await;
        return tls
            .map(Some)
            .map_err(|error| CliError::Invalid(format!("cannot use TLS: {error}")));
    }
    if args.listen.ip().is_loopback() || args.allow_plaintext {
        return Ok(None);
    }
    Err(CliError::Invalid(format!(
        "tickets would reach {} unencrypted; give --tls-cert and --tls-key, or --allow-plaintext",
        args.listen
    )))
}

async fn listen(address: SocketAddr) -> Result<TcpListener, CliError> {
    TcpListener::bind(address).await.map_err(CliError::io(format!("cannot listen on {address}")))
}

fn print_url(is_json: bool, url: &str) {
    let line = if is_json { json!({"url": url}).to_string() } else { url.to_owned() };
    // A script may close the pipe after the first line.
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Returns a future that completes when `count` signals have arrived.
fn signals(count: u32) -> Result<BoxFuture<'static, ()>, CliError> {
    let mut interrupts = interrupt::signals()?;
    Ok(Box::pin(async move {
        for _ in 0..count {
            interrupts.next().await;
        }
    }))
}

async fn unless_aborted(
    serving: BoxFuture<'_, ()>,
    abort: BoxFuture<'_, ()>,
) -> Result<(), CliError> {
    tokio::select! {
        () = serving => Ok(()),
        () = abort => Err(CliError::Failed("stopped without waiting for requests".to_owned())),
    }
}

/// Reports what `aspen cluster status` and `aspen doctor` print with `--json`.
struct Doctor(ClientOptions);

impl Doctor {
    fn probe(&self, ticket: &Ticket) -> OutageProbe {
        OutageProbe { ticket: ticket.clone(), options: self.0.clone() }
    }
}

impl Diagnostics for Doctor {
    fn status<'a>(&'a self, client: &'a Client, ticket: &'a Ticket) -> Report<'a> {
        Box::pin(async {
            Ok(view::sample_json(&ClusterSample::take(client, &self.probe(ticket)).await?))
        })
    }

    fn findings<'a>(&'a self, client: &'a Client, ticket: &'a Ticket) -> Report<'a> {
        Box::pin(async { doctor::cluster_json(client, &self.probe(ticket)).await })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_loopback_is_served_in_plaintext_by_default() {
        let is_allowed = async |listen: &str, allow_plaintext| {
            let listen = listen.parse().unwrap();
            tls(&ServeArgs { listen, tls_cert: None, tls_key: None, allow_plaintext }).await.is_ok()
        };
        assert!(is_allowed("127.0.0.1:1", false).await && is_allowed("[::1]:1", false).await);
        assert!(!is_allowed("0.0.0.0:1", false).await && !is_allowed("[::]:1", false).await);
        assert!(is_allowed("0.0.0.0:1", true).await);
    }
}
