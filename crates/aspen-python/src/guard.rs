//! Locks and elections.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use aspen_db::Error;
use aspen_db::coordination::{Leadership, LockGuard};
use aspen_db::raw::core::runtime::{self, JoinHandle};
use futures_util::TryStreamExt;
use parking_lot::Mutex;
use pyo3::prelude::*;
use tokio::sync::oneshot;

use crate::call::Call;
use crate::connection::{Connection, Handle};
use crate::convert::{Data, Seconds};
use crate::cursor::Cursor;
use crate::database::Database;
use crate::failure::{Failure, Result};
use crate::flag::Flag;

enum Held {
    Lock(LockGuard),
    Leadership(Box<Leadership>),
}

impl Held {
    fn is_held(&self) -> bool {
        match self {
            Self::Lock(lock) => lock.is_held(),
            Self::Leadership(leadership) => leadership.is_held(),
        }
    }

    async fn lost(&self) {
        match self {
            Self::Lock(lock) => lock.lost().await,
            Self::Leadership(leadership) => leadership.lost().await,
        }
    }

    async fn release(self) -> Result<(), Error> {
        match self {
            Self::Lock(lock) => lock.release().await,
            Self::Leadership(leadership) => leadership.resign().await,
        }
    }
}

/// A lock or leadership. A task owns it, so that closing the database releases it, and cancelling
/// a release does not keep it.
#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Guard {
    #[pyo3(get)]
    token: u64,
    state: Handle<GuardState>,
}

struct GuardState {
    held: Weak<Held>,
    ended: Arc<Flag>,
    holder: Mutex<Option<Holder>>,
    /// Whether the program knows that it holds it. If not, it is released when it is dropped.
    is_delivered: AtomicBool,
}

impl Drop for GuardState {
    fn drop(&mut self) {
        if let Some(holder) = self.holder.get_mut().take().filter(|_| *self.is_delivered.get_mut())
        {
            let _ = holder.keep.send(());
        }
    }
}

struct Holder {
    /// Dropping it starts the release. After a send, it is held until the database is closed.
    keep: oneshot::Sender<()>,
    task: JoinHandle<Result<(), Error>>,
}

impl Guard {
    fn new(connection: &Arc<Connection>, token: u64, held: Held) -> Self {
        let (owned, ended) = (Arc::new(held), Arc::<Flag>::default());
        let held = Arc::downgrade(&owned);
        let (keep, released) = oneshot::channel();
        let task = runtime::spawn(hold(connection.clone(), owned, ended.clone(), released));
        let holder = Mutex::new(Some(Holder { keep, task }));
        let state = GuardState { held, ended, holder, is_delivered: AtomicBool::new(false) };
        Self { token, state: Handle::new(connection.clone(), state) }
    }
}

async fn hold(
    connection: Arc<Connection>,
    held: Arc<Held>,
    ended: Arc<Flag>,
    mut released: oneshot::Receiver<()>,
) -> Result<(), Error> {
    let until_released = async {
        tokio::select! {
            kept = &mut released => {
                if kept.is_ok() {
                    held.lost().await;
                }
                return;
            }
            () = held.lost() => ended.set(),
        }
        let _ = released.await;
    };
    let is_open = connection.while_open(until_released).await.is_ok();
    ended.set();
    match Arc::into_inner(held) {
        Some(held) if is_open => held.release().await,
        // Dropping it releases it in the background.
        _ => Ok(()),
    }
}

#[pymethods]
impl Guard {
    /// Waits for a lock. The result is `None` after a timeout.
    #[staticmethod]
    fn lock(db: &Database, name: Data, timeout: Option<Seconds>) -> Result<Call> {
        let call = db.0.call(|db| async move {
            let locking = async {
                match timeout {
                    None => db.lock(name).await.map(Some),
                    Some(Seconds(timeout)) if timeout.is_zero() => db.try_lock(name).await,
                    Some(Seconds(timeout)) => db.lock_timeout(name, timeout).await,
                }
            };
            let lock = db.connection.while_open(locking).await??;
            Ok(lock.map(|lock| Self::new(&db.connection, lock.token(), Held::Lock(lock))))
        });
        call?.spawned()
    }

    /// Keeps it from being released by the garbage collector.
    fn deliver(&self) -> Result<()> {
        self.state.even_if_closed()?.is_delivered.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn is_held(&self) -> bool {
        let is_held = self.state.with(|state| {
            Ok(!state.ended.is_set() && state.held.upgrade().is_some_and(|held| held.is_held()))
        });
        is_held.unwrap_or(false)
    }

    /// Waits until it is no longer certainly held. The result is false after a timeout.
    fn lost(&self, timeout: Option<Seconds>) -> Result<Call> {
        let state = self.state.even_if_closed()?;
        let ended = state.ended.clone();
        Ok(Call::new(state.connection.process, async move {
            Ok(Seconds::limit(timeout, ended.wait()).await.is_some())
        }))
    }

    /// Starts the release. Returns `None` if this process has nothing to release.
    fn release(&self) -> Option<Call> {
        let state = self.state.even_if_closed().ok()?;
        let Holder { keep, task } = state.holder.lock().take()?;
        state.ended.set();
        drop(keep);
        Some(Call::new(state.connection.process, async {
            Ok(task.await.map_err(|error| Failure::Panicked(error.to_string()))??)
        }))
    }
}

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Election(Handle<aspen_db::coordination::Election>);

#[pymethods]
impl Election {
    #[new]
    fn new(db: &Database, name: Data) -> Result<Self> {
        db.0.with(|db| Ok(Self(db.attach(db.election(name)?))))
    }

    fn campaign(&self, value: Data) -> Result<Call> {
        let call = self.0.call(|election| async move {
            let won = election.connection.while_open(election.campaign(value)).await??;
            Ok(Guard::new(&election.connection, won.token(), Held::Leadership(won.into())))
        });
        call?.spawned()
    }

    fn leader(&self) -> Result<Call> {
        self.0.call(|election| async move { Ok(election.leader().await?.map(Data)) })
    }

    fn observe(&self) -> Result<Cursor> {
        self.0.with(|election| Ok(Cursor::endless(election, election.observe().map_ok(Data))))
    }
}
