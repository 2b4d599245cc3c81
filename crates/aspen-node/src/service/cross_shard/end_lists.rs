//! The finishes and forgets of many transactions, in one request.

use aspen_core::access::TicketTag;
use aspen_core::request::RequestError;
use aspen_core::request::commit::{EndTransactions, TransactionEnd};
use aspen_core::{Caller, ClientResponse, Command, Proposal, Reply};

use crate::base::core::Core;
use crate::base::locate::led_shard;
use crate::service::data::{self, WritePath};

/// Proposes the steps without a session, since they can be repeated. After `false`, the client
/// sends them one by one and so learns what is wrong.
pub(crate) async fn end_transactions(
    core: &Core,
    writes: &WritePath,
    caller: Caller,
    EndTransactions { group, ends }: EndTransactions,
) -> Result<bool, RequestError> {
    if group.shard_id().is_none() {
        return Err(RequestError::invalid("group: expected a shard"));
    }
    if led_shard(core, group)?.is_disputed() {
        return Ok(false);
    }
    let (tag, mut proposals) = (TicketTag::of(caller.endpoint.as_bytes()), Vec::new());
    for mut end in ends {
        // A scoped ticket can name only its own transactions.
        if let Some(tag) = tag {
            let (TransactionEnd::Finish(id) | TransactionEnd::Forget(id)) = &mut end;
            id.nonce = tag.mark(id.nonce);
            if id.nonce == tag.floor_nonce() {
                return Ok(false);
            }
        }
        proposals.push(Proposal { session: None, command: Command::Commit(end.into()) });
    }
    let answers =
        data::propose(core, writes, group, (0..proposals.len()).collect(), proposals).await;
    Ok(answers.iter().all(|(_, it)| matches!(it, ClientResponse::Propose(Ok(Reply::Commit(_))))))
}
