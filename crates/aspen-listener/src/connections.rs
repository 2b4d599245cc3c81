//! Open connections. At their limit, the one that has been idle longest makes room for a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use aspen_core::runtime::memory::{Budget, Exhausted, Permit};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Limits the TLS handshake and the arrival of the first request's headers.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Connections {
    limit: Budget,
    idle: Mutex<IdleList>,
}

#[derive(Default)]
struct IdleList {
    last_place: u64,
    /// The signal that evicts each idle connection, oldest first.
    signals: BTreeMap<u64, Arc<Notify>>,
}

/// An open connection. It is closed if its first request is late, or if it is idle and another
/// needs its place.
pub struct Connection {
    all: Arc<Connections>,
    eviction: Arc<Notify>,
    /// Its place in the idle list. It gets a new one after each request.
    place: Mutex<Option<u64>>,
    first_place: u64,
    _permit: Permit,
}

/// Keeps a connection from being evicted.
pub struct Busy(Arc<Connection>);

impl Connections {
    pub(crate) fn new(count_max: usize) -> Arc<Self> {
        Arc::new(Self { limit: Budget::new(count_max), idle: Mutex::default() })
    }

    /// Fails if all connections are busy.
    pub(crate) async fn admit(self: &Arc<Self>) -> Result<Arc<Connection>, Exhausted> {
        let _permit = match self.limit.try_take(1) {
            Err(_) if self.evict() => self.limit.take_soon(1).await?,
            taken => taken?,
        };
        let eviction = Arc::default();
        let first_place = self.add_idle(&eviction);
        let place = Mutex::new(Some(first_place));
        Ok(Arc::new(Connection { all: self.clone(), eviction, place, first_place, _permit }))
    }

    /// Closes the connection that has been idle longest. Returns whether there was one.
    pub(crate) fn evict(&self) -> bool {
        self.idle.lock().signals.pop_first().inspect(|(_, signal)| signal.notify_one()).is_some()
    }

    fn add_idle(&self, signal: &Arc<Notify>) -> u64 {
        let idle = &mut *self.idle.lock();
        idle.last_place += 1;
        idle.signals.insert(idle.last_place, signal.clone());
        idle.last_place
    }
}

impl Connection {
    /// Keeps the connection open until the result is dropped.
    pub fn begin_request(self: &Arc<Self>) -> Busy {
        self.move_to(None);
        Busy(self.clone())
    }

    /// Completes when the connection must be closed.
    pub(crate) async fn expired(&self) {
        let mut is_evicted =
            runtime::timeout(FIRST_REQUEST_TIMEOUT, self.eviction.notified()).await.is_ok();
        loop {
            let place = *self.place.lock();
            match place {
                Some(place) if is_evicted || place == self.first_place => return,
                // A request arrived just before the signal.
                None if is_evicted => _ = self.all.evict(),
                _ => {}
            }
            self.eviction.notified().await;
            is_evicted = true;
        }
    }

    fn move_to(&self, place: Option<u64>) {
        if let Some(old) = std::mem::replace(&mut *self.place.lock(), place) {
            self.all.idle.lock().signals.remove(&old);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.move_to(None);
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.move_to(Some(self.0.all.add_idle(&self.0.eviction)));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Weak;

    use super::*;

    async fn open(all: &Arc<Connections>) -> (Weak<Connection>, Busy) {
        let connection = all.admit().await.unwrap();
        let handles = (Arc::downgrade(&connection), connection.begin_request());
        runtime::spawn(async move { connection.expired().await });
        handles
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_longest_idle_connection_makes_room() {
        let all = Connections::new(2);
        let [(first, first_busy), (second, second_busy)] = [open(&all).await, open(&all).await];
        assert!(all.admit().await.is_err());
        drop((second_busy, first_busy));
        runtime::sleep(FIRST_REQUEST_TIMEOUT * 2).await;
        assert!(second.upgrade().is_some());
        let _third = open(&all).await;
        assert!(first.upgrade().is_some() && second.upgrade().is_none());
    }
}
