//! The shards of fake nodes when their number changes.

use std::collections::BTreeMap;

use aspen_core::{
    ClientRequest, ClientResponse, Consistency, ControlRequest, ControlResponse, Cursor, GroupId,
    KeyRange, KeyValue, LeaseRequest, LeaseResponse, LeaseStatus, Moved, NodeId, PartsReply,
    ReadError, ReadReply, Revision, ScanPage, ScanRequest, ShardEra, ShardId, ShardMap,
    ShardStatus, SqlReply, Validation, WatchChange, WatchEvent, WatchId, WatchPoll, WatchPollError,
    WatchPosition, WatchProgress, WatchReply, WatchSet, WatchedEvent,
};
use aspen_sharding::{Router, ShardCount};

/// The sets of shards so far; none while a test does not change their number. Any node answers for
/// any shard.
#[derive(Default)]
pub(super) struct FakeEras {
    eras: Vec<FakeEra>,
    /// How many of them are forgotten.
    forgotten: usize,
    /// Every put, in the order of revisions.
    history: Vec<KeyValue>,
    sessions: BTreeMap<u64, BTreeMap<WatchId, FakeWatch>>,
}

struct FakeEra {
    map: ShardMap,
    router: Router,
    since: u64,
    /// The last revision; `None` for the present shards.
    last: Option<u64>,
}

#[derive(Clone)]
struct FakeWatch {
    range: KeyRange,
    /// Everything up to here was told.
    told: u64,
    /// Whether it was told that it has caught up.
    is_live: bool,
}

impl FakeEra {
    fn has(&self, group: GroupId) -> bool {
        self.map.shards.iter().any(|shard| shard.group == group)
    }

    fn owns(&self, group: GroupId, entry: &KeyValue) -> bool {
        let owner = self.router.shard_for_key(entry.key.as_bytes());
        self.map.shards[usize::from(owner.get())].group == group
    }
}

impl FakeEras {
    /// Makes other shards the present ones, since a revision.
    pub(super) fn begin(&mut self, shards: u16, replicas: Vec<NodeId>, since: u64) {
        let generation = u16::try_from(self.eras.len()).unwrap();
        if let Some(before) = self.eras.last_mut() {
            before.last = Some(since - 1);
        }
        let status = |shard| ShardStatus {
            shard,
            group: GroupId::of_generation(generation, shard).unwrap(),
            replicas: replicas.clone(),
            is_active: true,
        };
        let shards_of = (0..shards).map(ShardId::new).map(status).collect();
        let map = ShardMap { epoch: u64::from(generation) + 1, shards: shards_of };
        let router = Router::new(ShardCount::new(shards).unwrap());
        let since = if generation == 0 { 0 } else { since };
        self.eras.push(FakeEra { map, router, since, last: None });
    }

    /// Forgets the earliest shards that can be read.
    pub(super) fn forget_earliest(&mut self) {
        self.forgotten += 1;
    }

    /// Adds what was put.
    pub(super) fn note(&mut self, entry: KeyValue) {
        self.history.push(entry);
    }

    /// The present shards.
    pub(super) fn present(&self) -> Option<&ShardMap> {
        self.eras.last().map(|era| &era.map)
    }

    /// Where the keys of a group are that has them no longer.
    pub(super) fn moved(&self, group: GroupId) -> Option<Moved> {
        let present = self.eras.last().filter(|era| !era.has(group))?;
        Some(Moved { epoch: present.map.epoch, shard: ShardId::new(0) })
    }

    /// Answers all but writes, once there are eras.
    pub(super) fn answer(
        &mut self,
        request: &ClientRequest,
        revision: u64,
    ) -> Option<ClientResponse> {
        self.eras.last()?;
        Some(match request {
            ClientRequest::Control(ControlRequest::ShardEras) => {
                ClientResponse::Control(Ok(ControlResponse::ShardEras(self.listed())))
            }
            ClientRequest::Read { group, request } => {
                let found = self.state(*group, request.consistency, revision);
                ClientResponse::Read(found.map(|(revision, entries)| ReadReply {
                    revision,
                    values: request.keys.iter().map(|key| entries.get(key).cloned()).collect(),
                }))
            }
            ClientRequest::Scan { group, request } => {
                ClientResponse::Scan(self.scan(*group, request, revision))
            }
            ClientRequest::Watch { group, poll } => {
                ClientResponse::Watch(self.poll(*group, poll, revision))
            }
            ClientRequest::Lease { group, request: LeaseRequest::KeepAlive { leases } } => {
                let kept = LeaseResponse::KeptAlive(vec![Some(10_000); leases.len()]);
                ClientResponse::Lease(self.newest(*group).map(|()| kept))
            }
            ClientRequest::Lease { group, request: LeaseRequest::TimeToLive { lease, .. } } => {
                let (lease, ttl_ms, keys) = (*lease, 10_000, Vec::new());
                let status =
                    LeaseStatus { lease, ttl_ms, remaining_ms: ttl_ms, keys_attached: 0, keys };
                let response = LeaseResponse::TimeToLive(Some(status));
                ClientResponse::Lease(self.newest(*group).map(|()| response))
            }
            ClientRequest::Sql { group, .. } => {
                let (revision, columns) = (Revision::new(revision), vec!["n".to_owned()]);
                let reply = SqlReply { revision, columns, rows: Vec::new(), truncated: false };
                ClientResponse::Sql(self.newest(*group).map(|()| reply).map_err(Into::into))
            }
            ClientRequest::Validate { group, .. } => {
                ClientResponse::Validate(self.newest(*group).map(|()| Validation::Unchanged))
            }
            ClientRequest::Parts { request, .. } => {
                ClientResponse::Parts(Ok(PartsReply::without_list(request)))
            }
            _ => return None,
        })
    }

    fn listed(&self) -> Vec<ShardEra> {
        let listed = self.eras.iter().skip(self.forgotten);
        listed
            .map(|era| ShardEra { map: era.map.clone(), since: Revision::new(era.since) })
            .collect()
    }

    fn newest(&self, group: GroupId) -> Result<(), ReadError> {
        self.moved(group).map_or(Ok(()), |moved| Err(moved.into()))
    }

    /// The era of a group, unless it is forgotten.
    fn era(&self, group: GroupId) -> Result<&FakeEra, ReadError> {
        let known = self.eras.iter().skip(self.forgotten).find(|era| era.has(group));
        known.ok_or_else(|| self.moved(group).unwrap().into())
    }

    /// The keys of a group as they are, or were at a revision.
    fn state(
        &self,
        group: GroupId,
        consistency: Consistency,
        revision: u64,
    ) -> Result<(Revision, BTreeMap<aspen_core::Key, KeyValue>), ReadError> {
        let era = self.era(group)?;
        let current = Revision::new(era.last.unwrap_or(revision));
        let at = match consistency {
            Consistency::AtRevision(requested) if requested > current => {
                return Err(ReadError::FutureRevision { requested, current });
            }
            Consistency::AtRevision(requested) if requested.get() < era.since => {
                let horizon = Revision::new(era.since);
                return Err(ReadError::Compacted { requested, horizon });
            }
            Consistency::AtRevision(requested) => requested,
            _ => {
                self.newest(group)?;
                current
            }
        };
        let seen = self.history.iter().filter(|it| it.mod_revision <= at && era.owns(group, it));
        Ok((at, seen.map(|entry| (entry.key.clone(), entry.clone())).collect()))
    }

    fn scan(
        &self,
        group: GroupId,
        request: &ScanRequest,
        revision: u64,
    ) -> Result<ScanPage, ReadError> {
        let (revision, found) = self.state(group, request.effective_consistency(), revision)?;
        let range = request.remaining_range();
        let mut entries: Vec<_> =
            found.into_values().filter(|it| range.contains(it.key.as_bytes())).collect();
        let more = entries.len() > request.limit as usize;
        entries.truncate(request.limit as usize);
        let last = entries.last().filter(|_| more);
        let cursor = last.map(|last| Cursor::new(revision, last.key.clone()));
        Ok(ScanPage { revision, count: entries.len() as u64, entries, cursor })
    }

    fn poll(
        &mut self,
        group: GroupId,
        poll: &WatchPoll,
        revision: u64,
    ) -> Result<WatchReply, WatchPollError> {
        let moved = self.moved(group);
        let through = self.era(group)?.last.unwrap_or(revision);
        if let Some(moved) = moved.filter(|_| poll.add.iter().any(|add| add.after.is_none())) {
            return Err(ReadError::Moved(moved).into());
        }
        let mut watches = match poll.sequence {
            0 => BTreeMap::new(),
            _ => self.sessions.remove(&poll.session).ok_or(WatchPollError::UnknownSession)?,
        };
        for add in &poll.add {
            let told = add.after.map_or(through, Revision::get);
            watches.insert(add.id, FakeWatch { range: add.range.clone(), told, is_live: false });
        }
        poll.remove.iter().for_each(|id| drop(watches.remove(id)));
        let reply = self.tell(group, &mut watches, through)?;
        let is_empty = reply.events.is_empty() && reply.alone.is_empty();
        self.sessions.insert(poll.session, watches);
        match moved.filter(|_| is_empty) {
            Some(moved) => Err(ReadError::Moved(moved).into()),
            None => Ok(reply),
        }
    }

    fn tell(
        &self,
        group: GroupId,
        watches: &mut BTreeMap<WatchId, FakeWatch>,
        through: u64,
    ) -> Result<WatchReply, ReadError> {
        let era = self.era(group)?;
        let position = WatchPosition::through(Revision::new(through));
        let (mut sets, mut events, mut alone) = (Vec::new(), Vec::new(), Vec::new());
        for (id, watch) in watches.iter_mut().filter(|(_, watch)| watch.told <= through) {
            let is_new =
                |it: &&KeyValue| (watch.told + 1..=through).contains(&it.mod_revision.get());
            let set = u32::try_from(sets.len()).unwrap();
            sets.push(WatchSet(vec![*id]));
            for entry in self.history.iter().filter(is_new) {
                if era.owns(group, entry) && watch.range.contains(entry.key.as_bytes()) {
                    let change = WatchChange::Put(entry.clone());
                    events.push(WatchedEvent { set, event: WatchEvent { change, previous: None } });
                }
            }
            if !watch.is_live {
                alone.push(WatchProgress { id: *id, position: position.clone(), joins: true });
            }
            (watch.told, watch.is_live) = (through, true);
        }
        Ok(WatchReply { sets, events, alone, through: position, ended: Vec::new() })
    }
}
