//! The server's configuration, and the state that its requests share.

use std::io;
use std::sync::Arc;

use aspen_client::{Client, ClientOptions, Ticket};
use aspen_core::ControlError;
use aspen_layers::Namespace;
use aspen_listener::Acceptor;
use futures_util::future::BoxFuture;
use serde_json::Value as Json;
use tokio::net::TcpListener;

use crate::clients::Clients;
use crate::console::Console;
use crate::limits::{HTTP_CONNECTIONS_MAX, Limits};
use crate::{Tls, listener};

/// A description of the cluster.
pub type Report<'a> = BoxFuture<'a, Result<Json, ControlError>>;

/// Examines a cluster on behalf of a caller, whose client and ticket it is given.
pub trait Diagnostics: Send + Sync {
    /// Returns the nodes, groups, shards and running operations.
    fn status<'a>(&'a self, client: &'a Client, ticket: &'a Ticket) -> Report<'a>;

    /// Returns the cluster's problems, and what to do about them.
    fn findings<'a>(&'a self, client: &'a Client, ticket: &'a Ticket) -> Report<'a>;
}

/// An HTTP server for one cluster.
pub struct Server {
    pub(crate) clients: Arc<Clients>,
    pub(crate) diagnostics: Box<dyn Diagnostics>,
    pub(crate) namespace: Namespace,
    pub(crate) console: Option<Console>,
    pub(crate) limits: Limits,
    pub(crate) acceptor: Acceptor,
}

impl Server {
    /// Creates a server that finds the nodes with `ticket`. `namespace` applies to requests that
    /// name none.
    pub fn new(
        ticket: Ticket,
        options: ClientOptions,
        namespace: Namespace,
        diagnostics: Box<dyn Diagnostics>,
    ) -> Self {
        let limits = Limits::of_server();
        let acceptor = Acceptor::new("the HTTP server", HTTP_CONNECTIONS_MAX);
        let clients = Clients::new(ticket, options, limits.clone());
        Self { clients, diagnostics, namespace, console: None, limits, acceptor }
    }

    /// Serves the API until `stop` completes and the running requests have finished. Each request
    /// needs a ticket as its bearer token.
    pub fn serve_api(
        self,
        listener: TcpListener,
        tls: Option<Tls>,
        stop: BoxFuture<'_, ()>,
    ) -> BoxFuture<'_, ()> {
        Box::pin(listener::serve(Arc::new(self), listener, tls, stop))
    }

    /// Serves the console, with the rights of the server's ticket. `announce` receives a link that
    /// signs in one browser, and a new one whenever that has been used.
    ///
    /// # Errors
    /// If the listener is not on a loopback address.
    pub fn serve_console(
        self,
        listener: TcpListener,
        announce: Box<dyn Fn(&str) + Send + Sync>,
        stop: BoxFuture<'_, ()>,
    ) -> io::Result<BoxFuture<'_, ()>> {
        let console = Some(Console::new(listener.local_addr()?, announce)?);
        Ok(Self { console, ..self }.serve_api(listener, None, stop))
    }

    pub(crate) async fn stopped(&self) {
        self.acceptor.shutdown().begun().await;
    }
}
