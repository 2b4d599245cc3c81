//! Background requests of `aspen top`, so that a cluster that hangs does not stop the keyboard.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::contention::GetContendedKeys;
use aspen_core::runtime::{self, JoinHandle};
use aspen_core::{
    ControlError, Key, KeyRange, KeyValueStore, ReadError, Watch, WatchChange, WatchError,
    WatchEvent, WatchRequest, WatchUpdate, WriteCommand,
};
use tokio::sync::{mpsc, watch};

use super::app::{App, Message, Screen};
use super::key_tree::{self, folder_of};
use crate::cluster_sample::{ClusterSample, REPORTS_TIMEOUT};
use crate::commands::shard::resize;
use crate::key_names::name_contended;
use crate::outage::{ADVICE, OutageProbe};
use crate::text;

/// How many changes are kept for the screen.
const CHANGES_SHOWN_MAX: usize = 20;

/// How many versions of a key are shown.
const VERSIONS_SHOWN_MAX: usize = 5;

/// The time between two updates of a folder that keeps changing.
const CHANGES_INTERVAL: Duration = Duration::from_millis(500);

/// How long the last sample stays on the screen while the next is awaited. With nodes down, a
/// sample takes up to 3.5 s, and a second more for each of them that is tried first.
const SAMPLE_STALE_AFTER: Duration = Duration::from_secs(6);

type Inbox = mpsc::Sender<Message>;

/// A task that works on one subject, and ends when it is dropped.
struct SubjectTask<S>(Option<(S, u64, JoinHandle<()>)>);

impl<S: Clone + PartialEq> SubjectTask<S> {
    /// Starts the work for a new subject at once, and for a new generation when the last has ended.
    fn ensure<F>(&mut self, subject: Option<S>, generation: u64, work: impl FnOnce(S) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let is_current = self.0.as_ref().is_some_and(|(known, seen, task)| {
            Some(known) == subject.as_ref() && (*seen == generation || !task.is_finished())
        });
        if !is_current {
            *self = Self(subject.map(|it| (it.clone(), generation, runtime::spawn(work(it)))));
        }
    }
}

impl<S> Drop for SubjectTask<S> {
    fn drop(&mut self) {
        self.0.iter().for_each(|(_, _, task)| task.abort());
    }
}

/// Keeps loading what the screen shows.
pub(super) struct Loader {
    client: Arc<Client>,
    inbox: Inbox,
    probe: OutageProbe,
    samples: SubjectTask<Duration>,
    resizes: SubjectTask<Duration>,
    contended: SubjectTask<Vec<u8>>,
    changes: SubjectTask<Vec<u8>>,
    listing: SubjectTask<Vec<u8>>,
    history: SubjectTask<Key>,
}

impl Loader {
    pub(super) fn new(client: Arc<Client>, probe: OutageProbe, inbox: Inbox) -> Self {
        Self {
            client,
            probe,
            inbox,
            samples: SubjectTask(None),
            resizes: SubjectTask(None),
            contended: SubjectTask(None),
            changes: SubjectTask(None),
            listing: SubjectTask(None),
            history: SubjectTask(None),
        }
    }

    pub(super) fn follow(&mut self, app: &App, interval: Duration) {
        let link = || ClusterLink { client: self.client.clone(), inbox: self.inbox.clone() };
        let start = (app.screen == Screen::Keys).then(|| app.keys.start.clone());
        let (key, generation) = (app.selected_key().cloned(), app.keys.generation);
        self.samples.ensure(Some(interval), 0, |it| link().sample_every(it, self.probe.clone()));
        self.resizes.ensure((app.screen == Screen::Shards).then_some(interval), 0, |it| {
            link().resize_every(it)
        });
        let prefix = app.contended_prefix().map(<[u8]>::to_vec);
        self.contended.ensure(prefix, 0, |prefix| link().contended_every(prefix, interval));
        self.changes.ensure(start.clone(), 0, |start| link().watch(start));
        self.listing.ensure(start, generation, |start| link().list(start));
        self.history.ensure(key, generation, |key| link().history(key));
    }

    pub(super) fn write(&self, command: WriteCommand) {
        let (client, inbox) = (self.client.clone(), self.inbox.clone());
        runtime::spawn(async move { inbox.send(write(&*client, command).await).await.is_ok() });
    }
}

struct ClusterLink {
    client: Arc<Client>,
    inbox: Inbox,
}

impl ClusterLink {
    async fn tell(&self, message: Message) {
        // The screen may have closed.
        let _ = self.inbox.send(message).await;
    }

    async fn sample_every(self, interval: Duration, probe: OutageProbe) {
        let mut is_down = false;
        loop {
            let mut sampling = pin!(sample(&self.client, &probe));
            let sample = match runtime::timeout(SAMPLE_STALE_AFTER, &mut sampling).await {
                Ok(sample) => sample,
                Err(_) if is_down => sampling.await,
                Err(_) => {
                    self.tell(Message::Unreachable(vec!["still waiting…".to_owned()])).await;
                    tokio::select! {
                        biased;
                        sample = &mut sampling => sample,
                        found = outage(&probe) => {
                            self.tell(found).await;
                            sampling.await
                        }
                    }
                }
            };
            is_down = sample.is_err();
            self.tell(match sample {
                Ok(sample) => sample,
                Err(ControlError::Unavailable(_)) => outage(&probe).await,
                Err(error) => Message::Unreachable(vec![error.to_string()]),
            })
            .await;
            runtime::sleep(interval).await;
        }
    }

    async fn resize_every(self, interval: Duration) {
        loop {
            self.tell(Message::Resize(resize::last(&self.client).await)).await;
            runtime::sleep(interval).await;
        }
    }

    async fn contended_every(self, prefix: Vec<u8>, interval: Duration) {
        loop {
            self.tell(contended(&self.client, prefix.clone()).await).await;
            runtime::sleep(interval).await;
        }
    }

    async fn list(self, start: Vec<u8>) {
        self.tell(key_tree::list(&*self.client, start).await.map_or_else(notice, Message::Listing))
            .await;
    }

    async fn history(self, key: Key) {
        self.tell(
            key_tree::history(&*self.client, key, VERSIONS_SHOWN_MAX)
                .await
                .map_or_else(notice, Message::History),
        )
        .await;
    }

    async fn watch(self, start: Vec<u8>) {
        let (changes, mut changed) = watch::channel(VecDeque::new());
        let collecting = async {
            while let Err(error) = self.collect_changes(folder_of(&start), &changes).await {
                self.tell(notice(error)).await;
                runtime::sleep(CHANGES_INTERVAL).await;
            }
        };
        let telling = async {
            while changed.changed().await.is_ok() {
                let last = changed.borrow_and_update().clone();
                self.tell(Message::Changes(last)).await;
                runtime::sleep(CHANGES_INTERVAL).await;
            }
        };
        tokio::join!(collecting, telling);
    }

    async fn collect_changes(
        &self,
        folder: &[u8],
        changes: &watch::Sender<VecDeque<String>>,
    ) -> Result<(), WatchError> {
        let mut stream =
            self.client.watch(WatchRequest::new(KeyRange::prefix(folder.to_vec()))).await?;
        // The folder is listed again: it may have changed before the watch began.
        changes.send_modify(|_| {});
        loop {
            let WatchUpdate::Events { events, .. } = stream.next().await? else { continue };
            changes.send_modify(|lines| {
                events
                    .iter()
                    .take(CHANGES_SHOWN_MAX)
                    .for_each(|it| lines.push_front(change_line(it)));
                lines.truncate(CHANGES_SHOWN_MAX);
            });
        }
    }
}

fn change_line(event: &WatchEvent) -> String {
    let (revision, key) = (event.revision(), text::excerpt(event.key().as_bytes(), 80));
    match &event.change {
        WatchChange::Put(it) => {
            format!("{revision} put {key} {}", text::value_excerpt(it.value.as_bytes(), 120))
        }
        WatchChange::Delete { .. } => format!("{revision} delete {key}"),
    }
}

fn notice(text: impl ToString) -> Message {
    Message::Notice(text.to_string())
}

pub(super) async fn sample(client: &Client, probe: &OutageProbe) -> Result<Message, ControlError> {
    Ok(Message::Sample(Box::new(ClusterSample::take(client, probe).await?)))
}

/// Loads the most contended keys under a prefix. An older cluster lists none, and neither does a
/// ticket that may not read them.
pub(super) async fn contended(client: &Client, prefix: Vec<u8>) -> Message {
    let request = GetContendedKeys { range: KeyRange::prefix(prefix.clone()) };
    let keys = runtime::timeout(REPORTS_TIMEOUT, client.request(&request)).await;
    let mut keys = keys.ok().and_then(Result::ok).unwrap_or_default();
    name_contended(client, &mut keys).await;
    Message::Contended(prefix, keys)
}

/// Tries each node, and returns what happened and what to do.
pub(super) async fn outage(probe: &OutageProbe) -> Message {
    let advice = [String::new(), format!("Next, {ADVICE}.")];
    Message::Unreachable(probe.run().await.into_iter().chain(advice).collect())
}

/// Loads the open folder and the selected key, and waits for both.
pub(super) async fn load_keys(store: &dyn KeyValueStore, app: &mut App) -> Result<(), ReadError> {
    app.update(Message::Listing(key_tree::list(store, app.keys.start.clone()).await?));
    if let Some(key) = app.selected_key().cloned() {
        app.update(Message::History(key_tree::history(store, key, VERSIONS_SHOWN_MAX).await?));
    }
    Ok(())
}

pub(super) async fn write(store: &dyn KeyValueStore, command: WriteCommand) -> Message {
    match store.write(command).await {
        Ok(outcome) if outcome.succeeded => notice("done"),
        Ok(_) => notice("not applied: another client changed the key in the meantime"),
        Err(error) => notice(error),
    }
}
