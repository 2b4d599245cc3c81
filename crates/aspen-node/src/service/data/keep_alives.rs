//! Keep-alives that have not been answered yet.
//!
//! A holder sends no further keep-alive meanwhile, so its lease must last: while its group's quorum
//! is slow, and while another request delays the batch.

use aspen_core::{ClientRequest, GroupId, LeaseId, LeaseRequest};
use futures_util::future::join_all;

use crate::base::core::Core;

pub(crate) struct KeepAlives(Vec<(GroupId, Vec<LeaseId>)>);

impl KeepAlives {
    pub(crate) fn among(requests: &[(usize, ClientRequest)]) -> Self {
        let keep_alive = |(_, request): &(usize, ClientRequest)| match request {
            ClientRequest::Lease { group, request: LeaseRequest::KeepAlive { leases } } => {
                Some((*group, leases.clone()))
            }
            _ => None,
        };
        Self(requests.iter().filter_map(keep_alive).collect())
    }

    /// Keeps the leases from expiring until it is dropped.
    pub(crate) async fn hold(self, core: &Core) -> ! {
        let hold = |(group, leases): (GroupId, Vec<LeaseId>)| async move {
            if let Some(group) = core.host.group(group) {
                group.hold_leases(&leases).await;
            }
        };
        join_all(self.0.into_iter().map(hold)).await;
        std::future::pending().await
    }
}
