//! Changes of the number of shards, as `docs/protocol/resize.md` describes them.
//!
//! The leader of the meta group coordinates ([`coordinate`]): it founds the new groups, copies all
//! keys into them and makes them the topology. The leader of each group opens it again when the
//! resize that has closed it is over ([`open_shards`]).

pub(crate) mod auto;
mod catch_up;
mod coordinator;
mod create_groups;
mod next_groups;
mod open_shards;
mod past;
mod requests;
mod sources;
pub(crate) mod space;
mod status;
mod switch;

use std::sync::Arc;
use std::time::Duration;

use self::auto::Notice;
use self::status::ResizeProgress;
use super::placement::PlacementState;
use crate::disk::guard::DiskGuard;
use crate::replicas::health::Health;

pub(crate) use coordinator::coordinate;
pub(crate) use open_shards::open_shards;
pub(crate) use requests::answer;

/// The state of resizes and automatic growth, and the parts of the node that they consult.
pub(crate) struct Resizer {
    pub(crate) guard: Arc<DiskGuard>,
    pub(crate) health: Arc<Health>,
    pub(crate) placement: Arc<PlacementState>,
    /// How long the shards keep their history.
    pub(crate) history: Duration,
    pub(crate) progress: ResizeProgress,
    pub(crate) notice: Notice,
}
