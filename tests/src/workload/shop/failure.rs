//! Tells the failures that faults may cause from violations.

use aspen_core::{ClassifiedError, ErrorKind, InvalidRequest, Revision};
use aspen_layers::coordination::CoordinationError;
use aspen_layers::document::DocumentError;
use aspen_layers::feed::FeedError;
use aspen_layers::query::QueryError;
use aspen_layers::time_series::TimeSeriesError;
use aspen_txn::TransactionError;
use futures_util::future::BoxFuture;

use crate::check::Violation;
use crate::workload::Context;
use crate::workload::retry::ServeDeadline;
use crate::workload::write_outcome::{BEING_RESTORED, WriteOutcome};

pub(in crate::workload) enum ShopFailure {
    Allowed(WriteOutcome),
    Violation(Violation),
}

impl ShopFailure {
    fn of(error: &dyn ClassifiedError) -> Self {
        let is_wrong = matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Bug);
        if error.may_have_applied() {
            Self::Allowed(WriteOutcome::Unknown)
        } else if is_wrong && !error.to_string().contains(BEING_RESTORED) {
            Violation::new("well-formed transactions run", error.to_string()).into()
        } else {
            Self::Allowed(WriteOutcome::NotApplied)
        }
    }
}

macro_rules! classified {
    ($($error:ty),*) => {$(
        impl From<$error> for ShopFailure {
            fn from(error: $error) -> Self {
                Self::of(&error)
            }
        }
    )*};
}
classified!(
    CoordinationError,
    DocumentError,
    FeedError,
    QueryError,
    TimeSeriesError,
    TransactionError
);

impl From<InvalidRequest> for ShopFailure {
    fn from(error: InvalidRequest) -> Self {
        TransactionError::Invalid(error).into()
    }
}

impl From<serde_json::Error> for ShopFailure {
    fn from(error: serde_json::Error) -> Self {
        Violation::new("values are read as they were written", error.to_string()).into()
    }
}

impl From<Violation> for ShopFailure {
    fn from(violation: Violation) -> Self {
        Self::Violation(violation)
    }
}

/// `None` stands for an operation that was abandoned.
pub(in crate::workload) fn outcome_of<T>(
    result: Option<Result<T, ShopFailure>>,
) -> Result<WriteOutcome, Violation> {
    match result {
        None => Ok(WriteOutcome::Unknown),
        Some(Ok(_)) => Ok(WriteOutcome::Applied(Revision::ZERO)),
        Some(Err(ShopFailure::Allowed(outcome))) => Ok(outcome),
        Some(Err(ShopFailure::Violation(violation))) => Err(violation),
    }
}

/// Repeats an operation until it succeeds.
pub(in crate::workload) async fn retry<'a, T>(
    context: &Context,
    what: &str,
    operation: impl Fn() -> BoxFuture<'a, Result<T, ShopFailure>>,
) -> Result<T, Violation> {
    let deadline = ServeDeadline::new();
    loop {
        match context.with_timeout(operation()).await {
            Some(Ok(value)) => return Ok(value),
            failed => outcome_of(failed)?,
        };
        deadline.check(what)?;
        context.think().await;
    }
}
