//! Commits of keys and layers, if the reads of some tokens are still current.

mod writes;

use aspen_core::{
    InvalidRequest, KeyRange, Operation, ReadReply, TRANSACTION_OPERATIONS_MAX, Transaction,
};
use aspen_layers::PlainDeletion;
use aspen_text::Dialect::Http;
use aspen_text::fields::Object;
use aspen_text::txn::numbers::{Fitted, number_keys};
use serde_json::json;

use writes::Write;

use super::collections::OpenCollections;
use super::document_token::{DocumentRead, DocumentToken};
use crate::call::Call;
use crate::idempotency::{self, Answer};
use crate::problem::{Code, Result, invalid};
use crate::reply::Reply;
use crate::transaction::{self, LeaseCheck, Reads, Token, range_of, read_keys, require_current};

/// Documents' tokens and writes to layers. Most take a read, one after another.
const HTTP_COMMIT_LAYER_ITEMS_MAX: usize = 500;

#[derive(Default)]
struct Commit<'a> {
    tokens: Vec<Token>,
    documents: Vec<DocumentRead>,
    writes: Vec<Write<'a>>,
}

pub(super) async fn commit(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["tokens", "writes"])?;
    let mut commit = Box::pin(Commit::parse(call, &body)).await?;
    let success = commit.writes.iter().filter_map(Write::plain).cloned().collect();
    let plain = Transaction { success, ..Transaction::default() };
    plain.validate()?;
    PlainDeletion::check_operations(&call.namespace, &plain, call.client()).await?;
    if commit.writes.is_empty() {
        call.idempotency = None;
    }
    let is_plain = plain.success.len() == commit.writes.len();
    if !is_plain || !commit.documents.is_empty() || call.idempotency.is_some() {
        let written: Vec<_> = plain.success.iter().map(range_of).collect();
        return commit.run(call, &written).await;
    }
    let writes = fit_numbers(call, plain, &mut commit.tokens).await?;
    let revision = transaction::commit(&call.caller, &commit.tokens, &writes).await?;
    Ok(json!({"revision": revision.map(|revision| Http.revision(revision))}).into())
}

impl<'a> Commit<'a> {
    async fn parse(call: &Call, body: &Object<'a>) -> Result<Self> {
        // Forgetting the tokens would silently give up isolation.
        body.get("tokens")
            .ok_or_else(|| invalid("tokens", "missing; send [] if nothing was read"))?;
        let writes = match body.get("writes") {
            Some(json) => json.as_array().ok_or_else(|| invalid("writes", "expected a list"))?,
            None => &[][..],
        };
        let (mut commit, mut collections) = (Self::default(), OpenCollections::default());
        let mut items = writes.len();
        let mut layer_items = writes.iter().filter_map(writes::layer_write).count();
        check_counts(items, layer_items)?;
        for text in body.texts("tokens")? {
            if let Some(token) = DocumentToken::decode(&text) {
                layer_items += 1;
                commit.documents.push(token.open(call, &mut collections).await?);
            } else {
                let token = Token::decode(&text, call.caller.ticket.cluster)?;
                items += token.count();
                commit.tokens.push(token);
            }
            check_counts(items, layer_items)?;
        }
        for (index, json) in writes.iter().enumerate() {
            let write =
                Write::parse(call, &mut collections, &format!("writes[{index}]"), json).await;
            commit.writes.push(write.map_err(|problem| problem.with(json!({"write": index})))?);
        }
        Ok(commit)
    }

    /// Runs the commit as a transaction of the server, which retries if only its own reads
    /// conflict. `plain` has the range of each write that is not to a layer.
    async fn run(&self, call: &Call, plain: &[KeyRange]) -> Result<Reply> {
        if let Some(idempotency) = &call.idempotency {
            let read = self.tokens.iter().filter_map(|token| match &token.reads {
                Reads::Range(range) => Some(range),
                Reads::Keys(_) => None,
            });
            read.chain(plain).try_for_each(|range| idempotency.check_range(range))?;
        }
        let near = self.writes.first().map(Write::location).unwrap_or_default();
        let leases = &LeaseCheck::new(self.writes.iter().filter_map(Write::operation));
        idempotency::run(call, &near, &|tx| {
            Box::pin(async move {
                require_current(&tx, &call.caller, &self.tokens).await?;
                for document in &self.documents {
                    document.require_current(&tx).await?;
                }
                leases.before_attempt(call.client()).await?;
                let mut results = Vec::new();
                for (index, write) in self.writes.iter().enumerate() {
                    let result = write.apply(&tx).await;
                    results.push(result.map_err(|problem| problem.with(json!({"write": index})))?);
                }
                if plain.len() == results.len() && !plain.is_empty() {
                    return Ok(Answer::with_revision(json!({}), "revision", plain.to_vec()));
                }
                Ok(json!({"revision": null, "results": results}).into())
            })
        })
        .await
    }
}

fn check_counts(items: usize, layer_items: usize) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("TRANSACTION_OPERATIONS_MAX", TRANSACTION_OPERATIONS_MAX, items)?;
    InvalidRequest::check_limit(
        "HTTP_COMMIT_LAYER_ITEMS_MAX",
        HTTP_COMMIT_LAYER_ITEMS_MAX,
        layer_items,
    )
}

/// Adapts `add`, `max` and `min` to numbers that are stored as text, which takes one more read.
async fn fit_numbers(
    call: &Call,
    writes: Transaction,
    tokens: &mut Vec<Token>,
) -> Result<Vec<Operation>> {
    let keys = number_keys(&writes);
    if keys.is_empty() {
        return Ok(writes.success);
    }
    let (values, token) = Box::pin(read_keys(&call.caller, &keys)).await?;
    let fitted =
        Fitted::new(&writes, &keys, &ReadReply { revision: token.position.revision(), values });
    tokens.push(token);
    match fitted.refusal(true) {
        Some(detail) => Err(Code::Invalid.because(detail)),
        None => Ok(fitted.transaction.success),
    }
}
