//! Named tickets and etcd's users, which change during the run and must survive a restore.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::request::Request;
use aspen_core::request::access::{IssueTicket, ListTickets, RevokeTicket, TicketRecord};
use aspen_core::request::credentials::Credentials;
use aspen_core::request::etcd::SwapEtcdAuth;
use aspen_core::{Consistency, KeyRange, KeyValueStore, Rights, ScanRequest, runtime};
use aspen_etcd::proto::{AuthStore, Message};
use bytes::Bytes;

use crate::check::Violation;
use crate::workload::Context;
use crate::workload::retry::ServeDeadline;

/// The longest pause between two changes, in milliseconds.
const PAUSE_MS: u64 = 4_000;

/// Issues and revokes tickets, and turns authentication on and off. Any outcome will do, because
/// the checks read the result back.
pub(super) async fn change(context: Context) -> Result<(), Violation> {
    let (client, random, mut expected) = (&context.connection, &context.random, Bytes::new());
    for round in (1..).take_while(|_| context.client.0 == 0 && !context.stop.is_set()) {
        let ticket = IssueTicket::new(format!("t{round}"), Rights::Write, [format!("{round}/")]);
        let _ = client.request(&ticket).await;
        let _ =
            client.request(&RevokeTicket { name: format!("t{}", random.below(3 * round)) }).await;
        if context.etcd.is_some() {
            let auth = AuthStore {
                revision: 50 * round,
                enabled: !random.one_in(4),
                ..Default::default()
            };
            let swap = SwapEtcdAuth { expected, new: auth.encode_to_vec().into() };
            expected = client.request(&swap).await.unwrap_or(swap.expected);
        }
        runtime::sleep(Duration::from_millis(random.below(PAUSE_MS))).await;
    }
    Ok(())
}

async fn ask<R: Request>(context: &Context, request: &R) -> Result<R::Response, Violation> {
    let deadline = ServeDeadline::new();
    loop {
        match context.connection.request(request).await {
            Ok(response) => return Ok(response),
            Err(error) => deadline.check(&format!("{} ({error})", R::SPEC.label))?,
        }
        context.think().await;
    }
}

/// Reads the cluster's credentials by other requests than a backup does.
async fn current(context: &Context) -> Result<Credentials, Violation> {
    let mut tickets = ask(context, &ListTickets).await?;
    tickets.retain(|ticket| ticket.revoked_ms.is_none());
    let no_swap = SwapEtcdAuth { expected: "never".into(), new: "never".into() };
    let etcd_auth =
        if context.etcd.is_some() { ask(context, &no_swap).await? } else { Bytes::new() };
    Ok(Credentials { etcd_auth, tickets })
}

/// Checks a backup that was taken after the last change.
pub(super) async fn check_saved(context: &Context, saved: &Credentials) -> Result<(), Violation> {
    same("a backup has the credentials", saved, &current(context).await?)
}

pub(super) async fn check_restored(
    context: &Context,
    saved: &Credentials,
) -> Result<(), Violation> {
    let mut found = current(context).await?;
    let old_ids: BTreeMap<_, _> =
        saved.tickets.iter().map(|old| (&old.terms.name, old.terms.id)).collect();
    for TicketRecord { terms, .. } in &mut found.tickets {
        match old_ids.get(&terms.name) {
            Some(old) if *old != terms.id => terms.id = *old,
            _ => return Err(Violation::new("a restore revives no ticket", terms.name.clone())),
        }
    }
    same("a restore keeps the credentials", &found, saved)
}

/// Checks that an interrupted restore has loaded no etcd key before its protection.
pub(super) async fn check_interrupted(
    context: &Context,
    saved: &Credentials,
) -> Result<(), Violation> {
    if context.etcd.is_none() {
        return Ok(());
    }
    let first = ScanRequest {
        limit: 1,
        consistency: Consistency::Stale,
        ..ScanRequest::new(KeyRange::all())
    };
    match context.connection.etcd_keyspace_unchecked().scan(first).await {
        Ok(page) if !page.entries.is_empty() => check_restored(context, saved).await,
        _ => Ok(()),
    }
}

fn same(rule: &'static str, found: &Credentials, expected: &Credentials) -> Result<(), Violation> {
    let [shown, wanted] = [found, expected].map(|side| (&side.etcd_auth, &side.tickets));
    if found == expected {
        Ok(())
    } else {
        Err(Violation::new(rule, format!("{shown:?}, not {wanted:?}")))
    }
}
