//! Dispatch of the open set of requests: rights, capabilities and metrics follow from each
//! request's declaration.

use aspen_core::request::backup::{GetConsistentRevisions, GetGrantedTtls, GetRestoringGroups};
use aspen_core::request::etcd::{CreateEtcdKeyspace, HasEtcdKeyspace, ProposeEtcd};
use aspen_core::request::integrity::{GetIntegrity, VerifyGroup};
use aspen_core::request::replication::{GetReplication, SetReplication};
use aspen_core::request::upgrade::{
    FinishUpgrade, GetBuildInfo, GetUpgradeStatus, RequireCapabilities,
};
use aspen_core::request::watch::QueuePolls;
use aspen_core::request::{EncodedRequest, EncodedResponse, Request, RequestError, RequestSpec};
use aspen_core::{Caller, ErrorKind, ReadError, codec, runtime};

use super::{backup, replication, rights};
use crate::core::Core;
use crate::etcd::keyspace;
use crate::{integrity, upgrade, watches};

/// Maps each type of request to an `async fn(&Core, Caller, R) -> Result<R::Response, _>`.
macro_rules! handlers {
    ($($request:ty => $handler:path,)+) => {
        #[cfg(test)]
        const SPECS: &[RequestSpec] = &[$(<$request>::SPEC),+];

        /// Handles one request.
        pub(super) async fn dispatch(
            core: &Core,
            caller: Caller,
            request: EncodedRequest,
        ) -> EncodedResponse {
            $(if request.id() == <$request>::SPEC.id {
                let handle = |decoded| $handler(core, caller, decoded);
                return Box::pin(serve::<$request, _>(core, caller, &request, handle)).await;
            })+
            Err(RequestError::unsupported())
        }
    };
}

handlers! {
    GetBuildInfo => upgrade::build_info,
    GetUpgradeStatus => upgrade::status,
    FinishUpgrade => upgrade::finish,
    RequireCapabilities => upgrade::require_here,
    SetReplication => replication::set,
    GetReplication => replication::status,
    GetConsistentRevisions => backup::consistent_revisions,
    GetRestoringGroups => backup::restoring_groups,
    GetGrantedTtls => backup::granted_ttls,
    VerifyGroup => integrity::verify_group,
    GetIntegrity => integrity::status,
    QueuePolls => watches::queue_polls,
    HasEtcdKeyspace => keyspace::exists,
    CreateEtcdKeyspace => keyspace::create,
    ProposeEtcd => super::data::propose_etcd,
}

async fn serve<R: Request, F: Future<Output = Result<R::Response, RequestError>>>(
    core: &Core,
    caller: Caller,
    request: &EncodedRequest,
    handle: impl FnOnce(R) -> F,
) -> EncodedResponse {
    let began = runtime::now();
    let responding = async {
        admit(core, caller, R::SPEC).await?;
        let response = handle(request.decode()?).await.map_err(|error| locate(core, error))?;
        codec::encode(&response)
            .map_err(|error| RequestError::new(ErrorKind::Bug, error.to_string()).maybe_applied())
    };
    let response = responding.await;
    core.requests.record_encoded(R::SPEC.label, began, response.as_ref().err());
    response
}

async fn admit(core: &Core, caller: Caller, spec: RequestSpec) -> Result<(), RequestError> {
    rights::require(caller.rights, spec.rights).map_err(ReadError::Denied)?;
    let no_member = core.refusal.lock().clone();
    if let Some(reason) = no_member {
        return Err(ReadError::Unavailable(reason).into());
    }
    match spec.capability {
        Some(capability) => upgrade::require(core, capability).await,
        None => Ok(()),
    }
}

/// Adds the leader's address to a redirect.
fn locate(core: &Core, error: RequestError) -> RequestError {
    let Some(hint) = error.not_leader() else { return error };
    let located = RequestError::from(core.directory.locate(hint.clone()));
    if error.may_have_happened() { located.maybe_applied() } else { located }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::request_metrics::REQUESTS;

    #[test]
    fn ids_and_metric_labels_are_unique() {
        let ids: BTreeSet<_> = SPECS.iter().map(|spec| spec.id).collect();
        assert_eq!(ids.len(), SPECS.len());
        let labels: BTreeSet<_> = SPECS.iter().map(|spec| spec.label).chain(REQUESTS).collect();
        assert_eq!(labels.len(), SPECS.len() + REQUESTS.len());
    }
}
