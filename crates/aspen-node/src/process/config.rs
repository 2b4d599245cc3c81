//! Configuration: one table of settings, filled in layers: defaults, file, environment, flags.

mod error;
#[cfg(feature = "etcd")]
pub(crate) mod etcd;
#[cfg(feature = "program")]
mod layers;
pub(crate) mod machine_memory;
#[cfg(feature = "program")]
mod print;
mod settings;
#[cfg(all(test, feature = "program"))]
mod tests;
mod validate;
mod values;

pub use error::ConfigError;
#[cfg(feature = "program")]
pub use layers::Layers;
pub use settings::{Config, Setting, settings};
#[cfg(feature = "program")]
use settings::{Kind, SETTINGS};
pub(crate) use values::list_items;
pub use values::{AddressList, DiscoverSetting, LogFormat, PeerList, ReachSetting, SecretText};
