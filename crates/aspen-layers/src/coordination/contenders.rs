//! Lists the holders and waiters of locks and elections.

use aspen_core::{KeyValue, LeaseId, ScanRequest, Value};
use bytes::Bytes;

use super::keyspace::Keyspace;
use super::read_write_lock::READERS;
use super::{CoordinationError, Coordinator, FencingToken};

/// A kind of primitive that is granted in arrival order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ContenderKind {
    /// [`super::Lock`].
    Lock,
    /// [`super::ReadWriteLock`].
    ReadWriteLock,
    /// [`super::Election`].
    Election,
}

/// A client that holds or waits for a lock or leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contender {
    /// The name of the lock or election.
    pub name: Bytes,
    /// Whether it holds the lock or leads.
    pub is_holder: bool,
    /// Whether it is a reader of a read-write lock.
    pub is_reader: bool,
    /// The fencing token that it has or will get.
    pub token: FencingToken,
    /// Its identity ([`Coordinator::with_identity`]), or a candidate's value.
    pub value: Value,
    /// The lease that keeps its place.
    pub lease: Option<LeaseId>,
}

impl Coordinator {
    /// Lists the holders and waiters of all primitives of a kind, by name and in arrival order.
    /// Each primitive is read at one revision.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn contenders(
        &self,
        kind: ContenderKind,
    ) -> Result<Vec<Contender>, CoordinationError> {
        let kind = match kind {
            ContenderKind::Lock => "lock",
            ContenderKind::ReadWriteLock => "rwlock",
            ContenderKind::Election => "election",
        };
        let mut contenders = Vec::new();
        for name in self.names(kind).await? {
            let keyspace = self.keyspace(kind, &name)?;
            let (readers, mut is_shared) = (keyspace.range(&[READERS]), true);
            for (position, entry) in places(&keyspace).await?.into_iter().enumerate() {
                let is_reader = readers.contains(entry.key.as_bytes());
                is_shared &= is_reader;
                contenders.push(Contender {
                    name: name.clone(),
                    is_holder: position == 0 || is_shared,
                    is_reader,
                    token: FencingToken::new(entry.create_revision),
                    value: entry.value,
                    lease: entry.lease,
                });
            }
        }
        Ok(contenders)
    }
}

async fn places(keyspace: &Keyspace) -> Result<Vec<KeyValue>, CoordinationError> {
    let (mut places, mut request) = (Vec::new(), ScanRequest::new(keyspace.range(&[])));
    loop {
        let page = keyspace.store().scan(request.clone()).await?;
        places.extend(page.entries);
        request.cursor = page.cursor;
        if request.cursor.is_none() {
            places.sort_by_key(|entry| keyspace.stamp_revision(&entry.key));
            return Ok(places);
        }
    }
}
