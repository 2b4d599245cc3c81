//! The simulated world: a whole cluster in one thread.

mod artifact;
mod cluster;
mod costs;
pub mod disk;
pub mod files;
mod heal;
mod machine;
mod minimize;
mod nemesis;
mod network;
mod observed_log;
mod observed_state;
pub mod oracle;
mod process;
mod replicas;
mod rot;
mod run;
mod scenario;
mod seeds;
mod sequel;
mod set_back;
pub mod setup;
mod states;
mod store;
mod survivor;
pub mod trace;
mod world;

pub use artifact::Artifact;
pub use costs::Costs;
pub use minimize::minimize;
pub use nemesis::Schedule;
pub use run::{Plan, Report, run};
pub use scenario::Scenario;
pub use seeds::{Batch, Failure, Summary};
pub use set_back::{SetBack, set_back};
