#![cfg(not(madsim))]
#![allow(clippy::unwrap_used, clippy::panic)]

use std::time::Duration;

use aspen_core::{
    ClientRequest, ClientResponse, ControlError, ControlRequest, ControlResponse, ReadError,
    Rejection, Reply, SqlError, WatchPollError, WriteError, WriteFailure, runtime,
};

use super::RequestMetrics;

fn recorded(response: ClientResponse) -> (Vec<String>, Vec<String>) {
    let metrics = RequestMetrics::default();
    metrics.record(runtime::now(), &[response]);
    let durations = metrics.durations().filter(|(.., counts)| counts.count() > 0);
    let errors = metrics.errors().filter(|(.., count)| *count > 0);
    (
        durations.map(|(request, outcome, _)| format!("{request} {outcome}")).collect(),
        errors.map(|(request, error, _)| format!("{request} {error}")).collect(),
    )
}

#[test]
fn a_request_that_succeeds_has_a_duration_and_no_error() {
    let done = ClientResponse::Control(Ok(ControlResponse::Done));
    assert_eq!(recorded(done), (vec!["control ok".to_owned()], vec![]));
    let written = ClientResponse::Propose(Ok(Reply::SessionOpen));
    assert_eq!(recorded(written), (vec!["write ok".to_owned()], vec![]));
}

#[test]
fn a_request_that_fails_is_counted_by_its_error() {
    let late = || "late".to_owned();
    let locked = Rejection::Invalid("too long".to_owned());
    let overloaded = |reason| {
        ClientResponse::Propose(Err(WriteError::not_applied(WriteFailure::Overloaded(reason))))
    };
    for (response, error) in [
        (ClientResponse::Read(Err(ReadError::Timeout(late()))), "read timeout"),
        (ClientResponse::Scan(Err(ReadError::Corrupt(late()))), "scan corrupt"),
        (ClientResponse::Lease(Err(ReadError::Denied(late()))), "lease denied"),
        (ClientResponse::Parts(Err(ReadError::Unavailable(late()))), "parts unavailable"),
        (ClientResponse::Validate(Err(ReadError::Bug(late()))), "validate bug"),
        (ClientResponse::Watch(Err(WatchPollError::UnknownSession)), "watch refresh"),
        (ClientResponse::Sql(Err(SqlError::InvalidSql(late()))), "sql invalid"),
        (ClientResponse::Control(Err(ControlError::Timeout(late()))), "control retry"),
        (ClientResponse::Propose(Ok(Reply::Rejected(locked))), "write invalid"),
        (overloaded(late()), "write overloaded"),
        (overloaded(crate::base::held_back::HELD_BACK.to_owned()), "write retry"),
    ] {
        let (durations, errors) = recorded(response);
        let request = error.split(' ').next().unwrap();
        assert_eq!((durations, errors), (vec![format!("{request} error")], vec![error.to_owned()]));
    }
}

/// Without a majority a program beside the node waits in vain, and stops before the node does.
#[test]
fn a_request_that_its_caller_gives_up_is_an_error() {
    let metrics = RequestMetrics::default();
    let request = ClientRequest::Control(ControlRequest::Status);
    metrics.record_timeout(super::RequestLabel::of(&request).unwrap(), Duration::from_secs(3));
    let errors: Vec<_> = metrics.errors().filter(|(.., count)| *count > 0).collect();
    assert_eq!(errors, vec![("control", "timeout", 1)]);
    let failed = metrics.durations().find(|(.., counts)| counts.count() > 0).unwrap();
    assert_eq!((failed.0, failed.1, failed.2.sum_seconds), ("control", "error", 3.0));
}

/// A batch is answered as a whole: each of its requests took as long as the slowest.
#[test]
fn each_request_of_a_batch_counts() {
    let metrics = RequestMetrics::default();
    let ok = || ClientResponse::Control(Ok(ControlResponse::Done));
    metrics.record(runtime::now(), &[ok(), ok(), ok()]);
    let count: u64 = metrics.durations().map(|(.., counts)| counts.count()).sum();
    assert_eq!(count, 3);
}

#[test]
fn a_statement_counts_once_as_sql() {
    let (metrics, began) = (RequestMetrics::default(), runtime::now());
    metrics.record_statement(began, Some(&SqlError::InvalidSql(String::new())));
    metrics.record_encoded("sql_statement", began, None);
    metrics.record_encoded("sql_statement", began, Some(&ReadError::Denied(String::new()).into()));
    let errors: Vec<_> = metrics.errors().filter(|(.., count)| *count > 0).collect();
    assert_eq!(errors, [("sql", "invalid", 1), ("sql", "denied", 1)]);
    assert_eq!(metrics.durations().map(|(.., counts)| counts.count()).sum::<u64>(), 2);
}
