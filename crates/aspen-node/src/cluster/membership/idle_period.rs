//! Idle periods, in which a task checks only the registry's revision.

use std::time::Duration;

use aspen_core::Revision;
use aspen_core::runtime::{self, Instant};

use crate::base::registry::Registry;

/// A time in which a task has nothing to do unless the registry changes.
#[derive(Default)]
pub(super) struct IdlePeriod(Option<(Revision, Instant)>);

impl IdlePeriod {
    /// Begins a period of some length at the current revision of the registry.
    pub(super) fn begin(registry: &Registry, length: Duration) -> Self {
        Self(Some((registry.revision, runtime::now() + length)))
    }

    pub(super) fn lasts(&self, registry: &Registry) -> bool {
        self.0.is_some_and(|(at, until)| at == registry.revision && runtime::now() < until)
    }
}
