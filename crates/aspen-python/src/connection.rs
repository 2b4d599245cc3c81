//! An open database, and the objects that belong to it.

use std::ops::Deref;
use std::sync::{Arc, Weak};

use aspen_db::Aspen;
use parking_lot::Mutex;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::call::{Call, Output};
use crate::exit::call_python;
use crate::failure::{Failure, Result};
use crate::flag::Flag;
use crate::process::{Process, ProcessLocal};

pub(crate) struct Connection {
    pub(crate) process: &'static Process,
    pub(crate) db: Aspen,
    pub(crate) closed: Flag,
    /// Each transaction that is being run holds a clone.
    pub(crate) transactions: Arc<()>,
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
        let connection =
            Arc::new(Self { process, db, closed: Flag::default(), transactions: Arc::default() });
        let mut open = process.connections.0.lock();
        open.retain(|other| other.strong_count() > 0);
        open.push(Arc::downgrade(&connection));
        connection
    }

    pub(crate) async fn close(&self) {
        self.closed.set();
        self.db.clone().close().await;
    }

    pub(crate) fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Fails if the caller is the function of one of this connection's transactions.
    pub(crate) fn refuse_in_transaction(&self) -> Result<()> {
        static REFUSE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        if Arc::strong_count(&self.transactions) == 1 {
            return Ok(());
        }
        // Calls are created only on threads that are already attached.
        let refuse = |py: Python<'_>| {
            let function = REFUSE.import(py, "aspen_db._scope", "refuse_in_transaction")?;
            function.call1((self.id(),)).map(drop)
        };
        call_python(|| Python::attach(refuse)).map_err(Failure::Python)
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
    /// Whether it belongs to a transaction or a snapshot. A transaction may use no other objects.
    is_view: bool,
}

impl<T> Object<T> {
    /// Returns a handle for another object of the same connection.
    pub(crate) fn attach<U>(&self, value: U) -> Handle<U> {
        Handle::of(Object { value, connection: self.connection.clone(), is_view: self.is_view })
    }

    /// Like [`Object::attach`], for a transaction or a snapshot.
    pub(crate) fn attach_view<U>(&self, value: U) -> Handle<U> {
        Handle::of(Object { value, connection: self.connection.clone(), is_view: true })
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
        Self::of(Object { value, connection, is_view: false })
    }

    fn of(object: Object<T>) -> Self {
        Self(ProcessLocal::new(object.connection.process, Arc::new(object)))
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
        let object = self.get()?;
        if !object.is_view {
            object.connection.refuse_in_transaction()?;
        }
        self.call_anywhere(work)
    }

    /// For a call that a transaction's function may make: it takes the transaction, or only opens a
    /// handle.
    pub(crate) fn call_anywhere<R: Output, F>(
        &self,
        work: impl FnOnce(Arc<Object<T>>) -> F,
    ) -> Result<Call>
    where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        Ok(Call::new(self.0.process, work(self.get()?.clone())))
    }
}
