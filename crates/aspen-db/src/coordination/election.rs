//! Leader elections.

use aspen_layers::coordination as layer;
use bytes::Bytes;
use futures_util::TryStreamExt;

use crate::keys::to_value;
use crate::{Aspen, Items, Result};

impl Aspen {
    /// Returns the election with this name.
    ///
    /// # Errors
    /// If the name is empty or too long.
    pub fn election(&self, name: impl AsRef<[u8]>) -> Result<Election> {
        Ok(Election { election: self.coordinator().election(name)?, db: self.clone() })
    }
}

/// An election, in which at most one candidate leads at a time. Cheap to clone.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> aspen_db::Result<()> {
/// # let db = aspen_db::Aspen::memory().await?;
/// let election = db.election("scheduler")?;
/// let leadership = election.campaign("host-1").await?;
/// assert_eq!(election.leader().await?.unwrap(), "host-1");
/// leadership.resign().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    election: layer::Election,
    db: Aspen,
}

impl Election {
    /// Waits until this candidate leads. `value` is what others see of it, such as its address.
    pub async fn campaign(&self, value: impl AsRef<[u8]>) -> Result<Leadership> {
        self.db.if_open()?;
        let leadership = self.election.campaign(to_value(value)?).await?;
        Ok(Leadership { leadership, _db: self.db.clone() })
    }

    /// Returns the value of the current leader, or `None` if there is no candidate.
    pub async fn leader(&self) -> Result<Option<Bytes>> {
        self.db.if_open()?;
        Ok(self.election.leader().await?.map(|leader| leader.value.into_bytes()))
    }

    /// Returns a stream of the values of the current leader and of each later one.
    pub fn observe(&self) -> Items<Bytes> {
        let values = self.election.observe().map_ok(|leader| leader.value.into_bytes());
        Items::latest(&self.db, values.err_into())
    }
}

/// A won election. Dropping it resigns in the background.
#[derive(Debug)]
#[must_use = "the leader resigns when this is dropped"]
pub struct Leadership {
    leadership: layer::Leadership,
    /// Keeps an embedded node running.
    _db: Aspen,
}

impl Leadership {
    /// Returns the fencing token, which increases with each leader.
    pub fn token(&self) -> u64 {
        self.leadership.token().get()
    }

    /// Returns whether this candidate certainly still leads.
    pub fn is_held(&self) -> bool {
        self.leadership.is_held()
    }

    /// Waits until the leadership may have been lost. Stop acting as the leader then.
    pub async fn lost(&self) {
        self.leadership.lost().await;
    }

    /// Steps down, and waits until the next candidate can lead.
    pub async fn resign(self) -> Result<()> {
        Ok(self.leadership.resign().await?)
    }
}
