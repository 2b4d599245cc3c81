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
mod record;
mod requests;
mod sources;
pub(crate) mod space;
mod status;
mod switch;

pub(crate) use coordinator::coordinate;
pub(crate) use open_shards::open_shards;
pub(crate) use record::ResizeRecord;
pub(crate) use requests::answer;
pub(crate) use status::ResizeProgress;
