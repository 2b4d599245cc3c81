//! The ailments of this node, for reports and health checks.

pub(crate) mod table_fill;

use std::sync::Arc;

use aspen_core::request::health::Ailment;
use parking_lot::Mutex;

use super::watches::Watches;
use crate::base::core::Core;

/// The sources of ailments besides the [`Core`].
pub(crate) struct Health {
    pub(crate) watches: Arc<Watches>,
    /// What is wrong with the certificates of the etcd gateway.
    pub(crate) certificate_problem: Mutex<Option<String>>,
}

impl Health {
    /// Returns what is wrong with this node. A certificate is only a warning: those of all nodes
    /// often expire together, and native clients need none.
    pub(crate) fn ailments(&self, core: &Core) -> Vec<Ailment> {
        let problem = self.certificate_problem.lock().clone();
        let certificate = problem.map(|detail| Ailment::new(Ailment::CERTIFICATE, false, detail));
        let filling = table_fill::ailment(core, &self.watches);
        let others = [flush_ailment(core), certificate, filling, copy_ailment(core)];
        core.host.ailments().into_iter().chain(others.into_iter().flatten()).collect()
    }
}

/// Damage has reports of its own.
fn flush_ailment(core: &Core) -> Option<Ailment> {
    core.host.groups().iter().find_map(|group| {
        let error = group
            .state()
            .files()
            .flush_failure()
            .filter(|_| group.state().integrity().damage().is_none())?;
        let detail = format!("{} cannot be flushed: {error}", group.id());
        Some(Ailment::new(Ailment::FLUSH_FAILING, true, detail))
    })
}

fn copy_ailment(core: &Core) -> Option<Ailment> {
    let cloned = core.directory.address_changes.clones().into_iter();
    let cloned =
        cloned.map(|node| format!("two processes keep announcing themselves as node {node}"));
    let refused = core.incarnation.iter().flat_map(|guard| guard.refused_copies());
    let refused = refused.map(|node| format!("a copy of node {node}'s directory was refused"));
    let details: Vec<String> = cloned.chain(refused).collect();
    (!details.is_empty()).then(|| Ailment::new(Ailment::COPIED_NODE, false, details.join("; ")))
}

/// A full disk is severe too, but has reports and alarms of its own.
pub(crate) fn is_stall(ailment: &Ailment) -> bool {
    ailment.is_severe && ailment.cause != Ailment::DISK_FULL
}
