//! The handler of [`Gather`]. After any error, the client makes ordinary reads.

use aspen_core::request::RequestError;
use aspen_core::request::gather::Gather;
use aspen_core::{
    Caller, ClientRequest, Consistency, ErrorKind, GatherReply, ReadError, ReadRequest,
    ScanRequest, runtime,
};

use super::checks::BatchChecks;
use super::closed_shard::{RestoreGuard, check_read};
use crate::base::core::Core;
use crate::base::counters::foreground::Served;
use crate::base::locate::not_here;

pub(crate) async fn answer(
    core: &Core,
    caller: Caller,
    Gather { group: id, request, at }: Gather,
) -> Result<GatherReply, RequestError> {
    id.shard_id().ok_or_else(|| RequestError::invalid("only shards answer this request"))?;
    let group = core.host.group(id).ok_or_else(|| not_here(core, id))?;
    let (began, restore) = (runtime::now(), RestoreGuard::new(&group));
    let revision = match at {
        Some(revision) => revision,
        None => group.clean_revision(&request.within).await?,
    };
    let read = async |keys: ReadRequest| match group.read_now(&keys) {
        Some(reply) => Ok(reply),
        None => group.read(vec![keys]).await.pop().unwrap_or_else(|| Err(no_result())),
    };
    let reply = aspen_layers::gather::answer(&request, revision, &read, |it| group.scan(it)).await;
    // The reply counts if a scan of the whole range would.
    let consistency = at.map_or(Consistency::Linearizable, Consistency::AtRevision);
    let request = ScanRequest { consistency, ..ScanRequest::new(request.within) };
    BatchChecks::new(core, caller)
        .check(0, ClientRequest::Scan { group: id, request })
        .map_err(|_| RequestError::new(ErrorKind::Refresh, "this replica cannot read the range"))?;
    restore.check(consistency)?;
    if at.is_none() {
        core.counters.foreground.record(caller.endpoint, Served::READ, began);
    }
    Ok(check_read(core, &group, consistency, reply)?)
}

fn no_result() -> ReadError {
    ReadError::Bug("a read has no result".to_owned())
}
