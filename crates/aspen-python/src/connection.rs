//! An open database, and the objects that belong to it.

use std::ops::Deref;
use std::sync::{Arc, Weak};

use aspen_db::Aspen;
use parking_lot::Mutex;

use crate::call::{Call, Output};
use crate::failure::{Failure, Result};
use crate::flag::Flag;
use crate::process::{Process, ProcessLocal};

pub(crate) struct Connection {
    pub(crate) process: &'static Process,
    pub(crate) db: Aspen,
    pub(crate) closed: Flag,
}

/// The connections of a process, which are closed when the interpreter exits.
#[derive(Default)]
pub(crate) struct Connections(Mutex<Vec<Weak<Connection>>>);

impl Connections {
    pub(crate) async fn close(&self) {
        let open: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        // The newest first, so that no guest takes over from a host in this process.
        for connection in open.iter().rev() {
            connection.close().await;
        }
    }
}

impl Connection {
    pub(crate) fn new(process: &'static Process, db: Aspen) -> Arc<Self> {
        let connection = Arc::new(Self { process, db, closed: Flag::default() });
        let mut open = process.connections.0.lock();
        open.retain(|other| other.strong_count() > 0);
        open.push(Arc::downgrade(&connection));
        connection
    }

    pub(crate) async fn close(&self) {
        self.closed.set();
        self.db.clone().close().await;
    }

    /// Runs a wait that has no end of its own.
    pub(crate) async fn while_open<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let result = self.closed.unless_set(work).await;
        result.filter(|_| !self.closed.is_set()).ok_or(Failure::Closed("database"))
    }
}

/// An object of `aspen-db` with its connection.
pub(crate) struct Object<T> {
    value: T,
    pub(crate) connection: Arc<Connection>,
}

impl<T> Object<T> {
    /// Returns a handle for another object of the same connection.
    pub(crate) fn attach<U>(&self, value: U) -> Handle<U> {
        Handle::new(self.connection.clone(), value)
    }

    /// Fails if `other` belongs to another connection.
    pub(crate) fn require_same_database<U>(&self, other: &Object<U>) -> Result<()> {
        if Arc::ptr_eq(&self.connection, &other.connection) {
            return Ok(());
        }
        Err(Failure::invalid("the queue, table or collection belongs to another database handle"))
    }
}

impl<T> Deref for Object<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// Python's reference to an [`Object`].
pub(crate) struct Handle<T>(ProcessLocal<Arc<Object<T>>>);

impl<T> Handle<T> {
    pub(crate) fn new(connection: Arc<Connection>, value: T) -> Self {
        Self(ProcessLocal::new(connection.process, Arc::new(Object { value, connection })))
    }

    pub(crate) fn even_if_closed(&self) -> Result<&Arc<Object<T>>> {
        self.0.get()
    }

    pub(crate) fn get(&self) -> Result<&Arc<Object<T>>> {
        let object = self.0.get()?;
        if object.connection.closed.is_set() {
            Err(Failure::Closed("database"))
        } else {
            Ok(object)
        }
    }

    /// Runs an operation that does not wait.
    pub(crate) fn with<R>(&self, work: impl FnOnce(&Object<T>) -> Result<R>) -> Result<R> {
        let object = self.get()?;
        let _context = self.0.process.enter();
        work(object)
    }

    pub(crate) fn call<R: Output, F>(&self, work: impl FnOnce(Arc<Object<T>>) -> F) -> Result<Call>
    where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        Ok(Call::new(self.0.process, work(self.get()?.clone())))
    }
}
