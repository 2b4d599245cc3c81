//! A directory that several processes open at once.
//!
//! The process that locks the host file runs the node, and announces its ticket there. The others
//! are guests: they connect with that ticket, and keep trying the lock.
//!
//! A handle keeps one [`Client`] for its whole life, and only the channel below it changes. To the
//! client, a takeover is a restart of the node: its sessions deduplicate the retried writes, its
//! watches resume at their revisions, and its leases are renewed.

mod host_channel;
mod host_file;

use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::{Client, ClientOptions, PeerAddress, Ticket};
use aspen_core::{ErrorKind, KeyValueStore, Rights, runtime};
use aspen_node::Node;
use futures_util::future::{Either, select};
use tokio::sync::oneshot;

use crate::builder::SERVING_TIMEOUT;
use crate::embedded::EmbeddedNode;
use crate::{Aspen, Builder, Error, Result};
use host_channel::HostChannel;
use host_file::{Announcement, HostFile, HostState};

/// How often a guest checks the host file.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The pause after a failed takeover, in which another process can try.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// How long closing waits for the directory to be released. It then continues in the background.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// The roles that a process may have in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    Exclusive,
    HostOrGuest,
    Guest,
}

pub(crate) async fn open(builder: Builder) -> Result<Aspen> {
    let is_private = builder.address.is_none();
    let file = HostFile::open(&builder.dir).await?;
    let mut participant = Participant {
        builder,
        file,
        channel: Arc::default(),
        host: None,
        node: None,
        unannounced: None,
    };
    let ticket = participant.find_host().await?;
    // After a takeover, the handle must not continue on an empty or another database.
    participant.builder.node = participant.builder.node.clone().resume(ticket.cluster);
    let client =
        Client::over(participant.channel.clone(), ticket, participant.builder.client.clone());
    let (stop, stopped) = oneshot::channel();
    let running = runtime::spawn(participant.run(stopped));
    let db = EmbeddedNode::handle(client.clone(), is_private, async move {
        client.close().await;
        drop(stop);
        let _ = runtime::timeout(HANDOVER_TIMEOUT, running).await;
    });
    db.client().learn_shards().await?;
    Ok(db)
}

/// One handle's part in a shared directory.
struct Participant {
    builder: Builder,
    file: HostFile,
    channel: Arc<HostChannel>,
    /// The ticket of the latest host, which may be this one.
    host: Option<Ticket>,
    node: Option<Node>,
    /// What this host has failed to write into the file.
    unannounced: Option<Announcement>,
}

impl Participant {
    async fn find_host(&mut self) -> Result<Ticket> {
        // Outlasts a host that fails to serve, so that this process gets to see the cause.
        let deadline = runtime::now() + 2 * SERVING_TIMEOUT;
        while runtime::now() < deadline {
            self.check().await?;
            if let Some(ticket) = &self.host {
                return Ok(ticket.clone());
            }
            runtime::sleep(CHECK_INTERVAL).await;
        }
        Err(self.unavailable("is locked by a process that does not serve it; is it suspended?"))
    }

    /// Hosts the node or follows its host, until `stopped` resolves.
    async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        let mut pause = CHECK_INTERVAL;
        loop {
            if let Some(node) = self.node.take() {
                if self.host_until(node, &mut stopped).await.is_break() {
                    return;
                }
                (self.host, pause) = (None, FAILURE_PAUSE);
            }
            if runtime::timeout(pause, &mut stopped).await.is_ok() {
                return;
            }
            pause = CHECK_INTERVAL;
            if let Err(error) = self.check().await {
                self.channel.disconnect(error.to_string());
                (self.host, pause) = (None, FAILURE_PAUSE);
            }
        }
    }

    /// Also gives up the directory after a disk error, from which only a new start recovers.
    async fn host_until(
        &mut self,
        node: Node,
        stopped: &mut oneshot::Receiver<()>,
    ) -> ControlFlow<()> {
        let unannounced = self.unannounced.take();
        let serving = async {
            let announcing = pin!(self.announce_later(unannounced));
            select(pin!(node.failed()), announcing).await.factor_first().0
        };
        let next = match select(stopped, pin!(serving)).await {
            Either::Left(_) => ControlFlow::Break(()),
            // After a restart or a takeover, open handles would continue on other data.
            Either::Right((_, stopped)) if node.lost_files().await.is_some() => {
                let _ = stopped.await;
                ControlFlow::Break(())
            }
            Either::Right((group, _)) => {
                self.channel.disconnect(format!("restarting after a disk error in {group}"));
                ControlFlow::Continue(())
            }
        };
        self.channel.set_local(None);
        node.shutdown().await;
        self.file.unlock().await;
        next
    }

    async fn announce_later<Never>(&self, announcement: Option<Announcement>) -> Never {
        while let Some(announcement) = &announcement
            && self.file.announce(announcement).await.is_err()
        {
            runtime::sleep(FAILURE_PAUSE).await;
        }
        std::future::pending().await
    }

    async fn check(&mut self) -> Result<()> {
        match self.file.try_lock().await? {
            HostState::Starting => Ok(()),
            HostState::Serving(host) => self.follow(host).await,
            HostState::Acquired if self.builder.sharing == Sharing::Guest => {
                self.file.unlock().await;
                Err(self.unavailable(
                    "has no host, and this process is only a guest; open it in a new process",
                ))
            }
            HostState::Acquired => {
                let result = self.take_over().await;
                if result.is_err() {
                    self.file.unlock().await;
                }
                result
            }
        }
    }

    async fn follow(&mut self, host: Announcement) -> Result<()> {
        if self.host.as_ref() == Some(&host.ticket) {
            return Ok(());
        }
        if host.address != self.builder.address {
            return self.refuse(host).await;
        }
        let remote = Client::connect_with(host.ticket.clone(), ClientOptions::default()).await?;
        self.channel.connect(remote.channel(), host.ticket.peers.clone());
        self.host = Some(host.ticket);
        Ok(())
    }

    /// Refuses a host with other options, because a takeover would change the node's address.
    async fn refuse(&self, host: Announcement) -> Result<()> {
        // A new host may be about to erase the announcement of a killed one.
        runtime::sleep(CHECK_INTERVAL).await;
        if self.file.read().await?.as_ref() != Some(&host) {
            return Ok(());
        }
        let how = match host.address {
            Some(address) => format!("with `listen` set to {address}"),
            None => "without `listen`".to_owned(),
        };
        let dir = self.builder.dir.display();
        Err(Error::invalid(format!("{dir} is already open {how}; open it with the same options")))
    }

    async fn take_over(&mut self) -> Result<()> {
        self.channel.disconnect("this process is taking over the directory".to_owned());
        let node = self.builder.serve(|| false).await?;
        match self.announce(&node).await {
            Ok(ticket) => {
                self.channel.set_local(Some(node.client().channel()));
                (self.host, self.node) = (Some(ticket), Some(node));
                Ok(())
            }
            Err(error) => {
                node.shutdown().await;
                Err(error)
            }
        }
    }

    async fn announce(&mut self, node: &Node) -> Result<Ticket> {
        let issued = node.ticket(Rights::Admin)?.parse();
        let issued: Ticket = issued.map_err(|error| Error::new(ErrorKind::Bug, error))?;
        // The registry may still have the previous host's address.
        let ticket = Ticket { peers: vec![PeerAddress::from(&node.record())], ..issued };
        let announcement = Announcement { address: self.builder.address, ticket };
        if self.file.announce(&announcement).await.is_err() {
            // On a full disk, this process must still be able to read. Others wait for the file.
            self.unannounced = Some(announcement.clone());
        }
        Ok(announcement.ticket)
    }

    fn unavailable(&self, problem: &str) -> Error {
        Error::new(ErrorKind::Unavailable, format!("{} {problem}", self.builder.dir.display()))
    }
}
