//! The Watch service: one stream with many watches.
//!
//! A stream works in rounds. A round takes the hub's notes up to one revision, and sends one
//! message for each watch with a backlog. Progress is reported only at the end of a round, so it is
//! never ahead of an unsent event, nor behind a sent one.

pub(crate) mod change_pages;
mod events;
mod hub;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::etcd::Keys;
use aspen_core::runtime::{self, Instant};
use aspen_core::{KeyRange, Revision};
use bytes::Bytes;
use futures_util::stream::{self, Fuse, StreamExt};

use crate::auth::{Principal, needs};
use crate::error::{Error, Result};
use crate::gateway::STALL_INTERVAL;
use crate::proto::{self, FilterType, WatchCreateRequest, WatchRequest, WatchResponse, signed};
use crate::{Code, Gateway, Messages, ReplicaState};
pub(crate) use hub::Hub;
use hub::{Backlog, Inbox, Registration};

/// The id in a response that is about the whole stream, or about a watch that was refused.
const NO_WATCH: i64 = -1;

/// How long a watch waits for memory: until clients that do not read have been disconnected.
const MEMORY_TIMEOUT: Duration = STALL_INTERVAL.saturating_mul(3);
const MEMORY_RETRY_INTERVAL: Duration = Duration::from_secs(1);

struct Watch {
    range: KeyRange,
    /// The revision that the client asked for, if any.
    start: Option<Revision>,
    /// The revision in the response to its creation.
    created: Revision,
    /// The revision of the last compaction at that time.
    compacted: Revision,
    puts: bool,
    deletes: bool,
    prev_kv: bool,
    fragment: bool,
    progress_notify: bool,
    /// Whether it has had no events since the last periodic progress.
    is_idle: bool,
    /// Since when there has been no memory for its next message.
    starved_since: Option<Instant>,
    _registration: Registration,
}

impl Watch {
    /// A client resumes after the revision of a progress, which must not move it back.
    fn can_hear_of(&self, revision: Revision) -> bool {
        self.start.unwrap_or_default() <= revision.next() && self.created <= revision
    }
}

struct WatchStream {
    gateway: Arc<Gateway>,
    principal: Option<Arc<Principal>>,
    requests: Fuse<Messages<WatchRequest>>,
    responses: VecDeque<WatchResponse>,
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
    inbox: Arc<Inbox>,
    backlog: Backlog,
    /// The revision of this round, and the watches that it has yet to serve.
    through: Revision,
    round: VecDeque<i64>,
    /// Whether a watch found no memory in this round.
    is_starved: bool,
    /// The revision at the time of a progress request that has not been answered.
    requested: Option<Revision>,
    next_progress: Instant,
}

impl Gateway {
    /// Serves a watch stream. It goes on after the requests have ended.
    pub fn watch(self: Arc<Self>, requests: Messages<WatchRequest>) -> Messages<WatchResponse> {
        self.watch_as(None, requests)
    }

    pub(crate) fn watch_as(
        self: Arc<Self>,
        principal: Option<Arc<Principal>>,
        requests: Messages<WatchRequest>,
    ) -> Messages<WatchResponse> {
        let stream = WatchStream {
            next_progress: runtime::now() + self.options.progress_interval,
            gateway: self,
            principal,
            requests: requests.fuse(),
            responses: VecDeque::new(),
            watches: BTreeMap::new(),
            next_id: 0,
            inbox: Arc::default(),
            backlog: Backlog::default(),
            through: Revision::ZERO,
            round: VecDeque::new(),
            is_starved: false,
            requested: None,
        };
        stream::try_unfold(Box::new(stream), async |mut it| Ok(Some((it.next().await?, it))))
            .boxed()
    }
}

impl WatchStream {
    async fn next(&mut self) -> Result<WatchResponse> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return Ok(response);
            }
            runtime::cooperate().await;
            if let Some(id) = self.round.pop_front() {
                self.send_events(id).await?;
            } else {
                self.wait().await?;
                self.through = self.gateway.hub.collect(&self.inbox, &mut self.backlog);
                self.round.extend(self.backlog.0.keys());
            }
            if self.round.is_empty() {
                self.send_progress();
            }
        }
    }

    /// Waits until there is something to do, and handles one request if there is one.
    async fn wait(&mut self) -> Result<()> {
        let requested = self.gateway.hub.reach(self.requested.unwrap_or_default());
        let is_starved = std::mem::take(&mut self.is_starved);
        let has_work = !self.backlog.0.is_empty() && !is_starved;
        let request = tokio::select! {
            biased;
            Some(request) = self.requests.next() => request?,
            () = std::future::ready(()), if has_work => return Ok(()),
            () = runtime::sleep(MEMORY_RETRY_INTERVAL), if is_starved => return Ok(()),
            () = self.inbox.changed.notified() => return Ok(()),
            () = requested, if self.requested.is_some() && !is_starved => return Ok(()),
            () = runtime::sleep_until(self.next_progress) => return Ok(()),
        };
        let state = self.gateway.local_state().await?;
        let current = state.revision;
        if let Some(create) = request.create_request {
            // Copies, so that the watch does not keep the connection's buffer alive.
            let key =
                Bytes::copy_from_slice(if create.key.is_empty() { &[0] } else { &create.key });
            let range = Keys::new(&key, &Bytes::copy_from_slice(&create.range_end)).to_range();
            let denial = denial(&self.principal, &range).await?;
            let response = match denial.map_or_else(|| self.create(&create, range, state), Err) {
                Ok(id) => self.response(id, current),
                Err(cancel_reason) => {
                    let refusal = self.response(NO_WATCH, current);
                    WatchResponse { canceled: true, cancel_reason, ..refusal }
                }
            };
            self.responses.push_back(WatchResponse { created: true, ..response });
        } else if let Some(cancel) = request.cancel_request {
            self.cancel(cancel.watch_id, current, 0);
        } else if request.progress_request.is_some() {
            self.requested = Some(current);
        }
        Ok(())
    }

    fn response(&self, watch_id: i64, revision: Revision) -> WatchResponse {
        WatchResponse { header: self.gateway.header(revision), watch_id, ..Default::default() }
    }

    /// Returns the id of the new watch, or the reason for refusing it.
    fn create(
        &mut self,
        request: &WatchCreateRequest,
        range: KeyRange,
        ReplicaState { revision: created, horizon, .. }: ReplicaState,
    ) -> std::result::Result<i64, String> {
        if request.start_revision < 0 {
            return Err(Error::COMPACTED.to_string());
        }
        if range.is_empty() && !request.range_end.is_empty() {
            return Err("mvcc: watcher range is empty".to_owned());
        }
        let id = self.choose_id(request.watch_id)?;
        let start = proto::revision(request.start_revision);
        let first = start.unwrap_or(created.next());
        let registration = self.gateway.hub.register(&self.inbox, id, range.clone(), first);
        let watch = Watch {
            range,
            start,
            created,
            compacted: horizon.next(),
            puts: !request.filters.contains(&FilterType::NOPUT),
            deletes: !request.filters.contains(&FilterType::NODELETE),
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
            is_idle: true,
            starved_since: None,
            _registration: registration.map_err(|_| "too many watches (WATCHES_BYTES_MAX)")?,
        };
        self.watches.insert(id, watch);
        Ok(id)
    }

    fn choose_id(&mut self, wanted: i64) -> std::result::Result<i64, &'static str> {
        if wanted != 0 {
            let duplicate = "mvcc: duplicate watch ID provided on the WatchStream";
            return if self.watches.contains_key(&wanted) { Err(duplicate) } else { Ok(wanted) };
        }
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Ok(self.next_id - 1)
    }

    fn cancel(&mut self, id: i64, revision: Revision, compact_revision: i64) {
        self.backlog.0.remove(&id);
        if self.watches.remove(&id).is_some() {
            let ended = self.response(id, revision);
            self.responses.push_back(WatchResponse { canceled: true, compact_revision, ..ended });
        }
    }

    async fn send_events(&mut self, id: i64) -> Result<()> {
        let (Some(span), Some(watch)) = (self.backlog.0.remove(&id), self.watches.get_mut(&id))
        else {
            return Ok(());
        };
        self.gateway.local_state().await?;
        if let Some(cancel_reason) = denial(&self.principal, &watch.range).await? {
            self.watches.remove(&id);
            let ended = self.response(id, Revision::ZERO);
            self.responses.push_back(WatchResponse { canceled: true, cancel_reason, ..ended });
            return Ok(());
        }
        let (events, through) = match watch.read(&self.gateway, span).await {
            Err(error) if error == Error::COMPACTED => {
                let compacted = self.gateway.local_state().await?.horizon.next();
                self.cancel(id, Revision::ZERO, signed(compacted));
                return Ok(());
            }
            Err(error) if error == Error::TOO_MANY_REQUESTS => {
                if runtime::elapsed(*watch.starved_since.get_or_insert_with(runtime::now))
                    > MEMORY_TIMEOUT
                {
                    return Err(error);
                }
                self.backlog.add(id, span);
                self.is_starved = true;
                return Ok(());
            }
            read => read?,
        };
        watch.starved_since = None;
        self.backlog.add(id, (through.next(), span.1));
        // As in etcd, events from the history carry the store's revision.
        let revision = through.max(watch.created);
        watch.is_idle &= events.is_empty();
        let runs = match watch.fragment || events.is_empty() {
            true => events::fragments(events, self.gateway.options.max_request_bytes),
            false => vec![events],
        };
        for (left, events) in (0..runs.len()).rev().zip(runs) {
            let response =
                WatchResponse { events, fragment: left > 0, ..self.response(id, revision) };
            self.responses.push_back(response);
        }
        Ok(())
    }

    fn send_progress(&mut self) {
        let (through, is_caught_up) = (self.through, self.backlog.0.is_empty());
        if self.requested.take_if(|requested| is_caught_up && *requested <= through).is_some()
            && !self.watches.is_empty()
            && self.watches.values().all(|watch| watch.can_hear_of(through))
        {
            self.responses.push_back(self.response(NO_WATCH, through));
        }
        if runtime::now() < self.next_progress {
            return;
        }
        self.next_progress = runtime::now() + self.gateway.options.progress_interval;
        let progress = self.response(NO_WATCH, through);
        for (id, watch) in self.watches.iter_mut().filter(|(_, watch)| watch.progress_notify) {
            let was_idle = std::mem::replace(&mut watch.is_idle, true);
            if was_idle && watch.can_hear_of(through) && !self.backlog.0.contains_key(id) {
                self.responses.push_back(WatchResponse { watch_id: *id, ..progress.clone() });
            }
        }
    }
}

/// Returns why the client may not watch a range, as etcd words it.
async fn denial(principal: &Option<Arc<Principal>>, range: &KeyRange) -> Result<Option<String>> {
    let Some(principal) = principal else { return Ok(None) };
    match principal.authorize(&needs::watch(range)).await {
        Ok(()) => Ok(None),
        // Ending the stream makes the client resume its watches elsewhere.
        Err(error) if error.code() == Code::Unavailable => Err(error),
        Err(error) => Ok(Some(format!("rpc error: code = {:?} desc = {error}", error.code()))),
    }
}
