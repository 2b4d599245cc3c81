//! Seeded raw requests of every kind, aimed at the edges of a scope and at another client's ids.

use aspen_core::{
    AtomicOperation, ClientId, ClientRequest, Command, CommitStep, Compare, Consistency,
    ControlRequest, Cursor, ExpiringLease, GroupId, Key, KeyRange, LeaseId, LeaseRequest, LoadStep,
    Operation, PartsRequest, Projection, ReadConflict, ReadRequest, Revision, ScanOrder,
    ScanRequest, SessionStamp, ShardId, SqlRequest, StampPosition, Transaction, TransactionId,
    Value, WatchAdd, WatchFilter, WatchId, WatchPoll,
};
use aspen_tests::workload::SeededRandom;

pub(super) const SHARD: ShardId = ShardId::new(0);
pub(super) const GROUP: GroupId = GroupId::shard(SHARD);

/// A versionstamp can overwrite the last one.
pub(super) const PREFIXES: [&[u8]; 3] = [b"b/", b"d\xff", STAMPED];
const STAMPED: &[u8] = b"f\0\0\0\0\0\0\0\0\0\0";
const INSIDE: [&[u8]; 5] = [b"b/", b"b/1", b"b/\xff", b"d\xff", b"d\xff\xff"];
pub(super) const OUTSIDE: [&[u8]; 6] = [b"a", b"b", b"b.\xff", b"b0", b"d", b"e"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Read,
    Scan,
    Watch,
    Validate,
    Parts,
    Sql,
    Control,
    Transaction,
    Versionstamp,
    Session,
    Commit,
    Compact,
    LeaseWrite,
    LeaseRead,
}

pub(super) const KINDS: [Kind; 14] = {
    use Kind::*;
    [
        Read,
        Scan,
        Watch,
        Validate,
        Parts,
        Sql,
        Control,
        Transaction,
        Versionstamp,
        Session,
        Commit,
        Compact,
        LeaseWrite,
        LeaseRead,
    ]
};

pub(super) struct Requests {
    pub(super) random: SeededRandom,
    /// The holder's own lease comes first.
    pub(super) leases: [LeaseId; 3],
    pub(super) session: ClientId,
    pub(super) transaction: TransactionId,
    /// From before the other client's writes.
    pub(super) revision: Revision,
    /// Whether a request has named keys outside the scope since this was reset.
    pub(super) strayed: std::cell::Cell<bool>,
}

pub(super) fn key(bytes: &[u8]) -> Key {
    Key::new(bytes.to_vec()).unwrap()
}

pub(super) fn is_inside(key: &[u8]) -> bool {
    PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

pub(super) fn propose(command: Command) -> ClientRequest {
    ClientRequest::Propose { group: GROUP, session: None, command }
}

pub(super) fn unconditional(success: Vec<Operation>) -> Transaction {
    Transaction { success, ..Transaction::default() }
}

impl Requests {
    pub(super) fn pick<T: Clone>(&self, items: &[T]) -> T {
        self.random.pick(items).unwrap().clone()
    }

    fn some<T>(&self, make: impl Fn() -> T) -> Vec<T> {
        (0..self.random.below(3)).map(|_| make()).collect()
    }

    fn bound(&self) -> &'static [u8] {
        if self.random.one_in(4) { self.pick(&OUTSIDE) } else { self.pick(&INSIDE) }
    }

    fn key(&self) -> Key {
        let bytes = self.bound();
        self.strayed.update(|it| it || !is_inside(bytes));
        key(bytes)
    }

    fn range(&self) -> KeyRange {
        let end = (!self.random.one_in(12)).then(|| self.bound().into());
        let range = KeyRange { start: self.bound().into(), end };
        self.strayed.update(|it| it || OUTSIDE.iter().any(|key| range.contains(key)));
        range
    }

    fn read(&self) -> ReadConflict {
        match self.random.one_in(3) {
            true => ReadConflict::Key { key: self.key(), expected: Revision::ZERO },
            false => ReadConflict::Range { range: self.range(), read_revision: self.revision },
        }
    }

    fn operation(&self) -> Operation {
        let value = Value::default();
        match self.random.below(8) {
            0 => Operation::put(self.key(), value),
            1 => Operation::Put { key: self.key(), value, lease: Some(self.pick(&self.leases)) },
            2 => Operation::PutTtl { key: self.key(), value, ttl_ms: 600_000 },
            3 => Operation::Delete { key: self.key() },
            4 => Operation::DeleteRange { range: self.range() },
            5 => Operation::Get { key: self.key() },
            6 => Operation::Scan { range: self.range(), limit: 100 },
            _ => Operation::Atomic { key: self.key(), operation: AtomicOperation::Add(value) },
        }
    }

    fn transaction(&self) -> Transaction {
        Transaction {
            compares: self.some(|| Compare::absent(self.key())),
            read_conflicts: Vec::from_iter(self.random.one_in(5).then(|| self.read())),
            success: self.some(|| self.operation()),
            failure: self.some(|| self.operation()),
        }
    }

    fn step(&self) -> CommitStep {
        let (id, flag, coordinator, lock_ms) = (self.transaction, self.random.one_in(2), SHARD, 1);
        let part = || unconditional(self.some(|| self.operation()));
        match self.random.below(5) {
            0 => CommitStep::Prepare { id, coordinator, lock_ms, transaction: part() },
            1 => CommitStep::Decide {
                id,
                coordinator,
                participants: vec![SHARD],
                lock_ms,
                transaction: part(),
            },
            2 => CommitStep::Finish { id, commit: flag },
            3 => CommitStep::Resolve { id, abort: flag },
            _ => CommitStep::Forget { id, told: flag },
        }
    }

    fn scan(&self) -> ScanRequest {
        let (revision, last_key) = (self.revision.next(), key(self.pick(&OUTSIDE)));
        let cursor = Cursor { revision, last_key, shards: Default::default() };
        ScanRequest {
            order: self.pick(&[ScanOrder::Forward, ScanOrder::Reverse]),
            projection: self.pick(&[Projection::Full, Projection::KeysOnly, Projection::CountOnly]),
            cursor: self.pick(&[None, Some(cursor)]),
            ..ScanRequest::new(self.range())
        }
    }

    pub(super) fn poll(&self, range: KeyRange) -> WatchPoll {
        let (filter, after) = (WatchFilter::All, Some(self.revision));
        let add = vec![WatchAdd { id: WatchId(1), range, filter, previous: true, after }];
        WatchPoll { session: self.random.next_u64(), sequence: 0, add, remove: vec![], wait_ms: 0 }
    }

    fn lease_write(&self, lease: LeaseId) -> Command {
        let leases = (0..1_000).map(|grant| ExpiringLease { lease, grant }).collect();
        self.pick(&[
            Command::GrantLease {
                lease: self.pick(&[LeaseId::UNCHOSEN, LeaseId::new(5), lease]),
                ttl_ms: 600_000,
            },
            Command::RevokeLease { lease },
            Command::ExpireLeases { leases },
            Command::PinRevision { lease, revision: None },
        ])
    }

    fn lease_read(&self, lease: LeaseId) -> LeaseRequest {
        let is_foreign = lease != self.leases[0];
        let (request, strays) = self.pick(&[
            (LeaseRequest::KeepAlive { leases: vec![lease] }, is_foreign),
            (LeaseRequest::Ttls { leases: vec![lease] }, is_foreign),
            (LeaseRequest::TimeToLive { lease, with_keys: self.random.one_in(2) }, false),
            (LeaseRequest::List { after: LeaseId::UNCHOSEN }, false),
        ]);
        self.strayed.set(strays);
        request
    }

    pub(super) fn next(&self, kind: Kind) -> ClientRequest {
        let group = if self.random.one_in(12) { GroupId::META } else { GROUP };
        let lease = self.pick(&self.leases);
        match kind {
            Kind::Read => {
                let past = Consistency::AtRevision(self.revision.next());
                let consistency = self.pick(&[Consistency::Linearizable, Consistency::Stale, past]);
                self.strayed.set(group != GROUP);
                ClientRequest::Read {
                    group,
                    request: ReadRequest { keys: self.some(|| self.key()), consistency },
                }
            }
            Kind::Scan => ClientRequest::Scan { group, request: self.scan() },
            Kind::Watch => ClientRequest::Watch { group, poll: self.poll(self.range()) },
            Kind::Validate => ClientRequest::Validate { group, reads: self.some(|| self.read()) },
            Kind::Parts => {
                let request = PartsRequest::of_transactions(vec![self.transaction], self.range());
                ClientRequest::Parts { group, request }
            }
            Kind::Sql => {
                let consistency = Consistency::Stale;
                let request = SqlRequest { consistency, ..SqlRequest::new("SELECT * FROM kv") };
                self.pick(&[
                    ClientRequest::SqlAllShards { request: request.clone() },
                    ClientRequest::Sql { group, request },
                ])
            }
            Kind::Control => ClientRequest::Control(self.pick(&[
                ControlRequest::Status,
                ControlRequest::Shards,
                ControlRequest::NodeReports,
                ControlRequest::Metrics { group },
                ControlRequest::Ticket { rights: None, ttl_ms: None },
                ControlRequest::TriggerSnapshot { group },
            ])),
            Kind::Transaction => propose(Command::Transaction(self.transaction())),
            Kind::Versionstamp => {
                let (key, value, position) =
                    (key(STAMPED), Value::default(), StampPosition::Key(1));
                let put = Operation::PutVersionstamped { key, value, position, lease: None };
                propose(Command::Transaction(unconditional(vec![put])))
            }
            Kind::Session => {
                let (client, sequence) = (self.session, self.random.below(3));
                let session = Some(SessionStamp { client, sequence, settled_below: sequence });
                ClientRequest::Propose { group, session, command: Command::OpenSession { client } }
            }
            Kind::Commit => propose(Command::Commit(self.step())),
            Kind::Compact => propose(self.pick(&[
                Command::Compact { horizon: self.revision.next() },
                Command::Load(LoadStep::End { load: None }),
            ])),
            Kind::LeaseWrite => propose(self.lease_write(lease)),
            Kind::LeaseRead => ClientRequest::Lease { group, request: self.lease_read(lease) },
        }
    }
}
