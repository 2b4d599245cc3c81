//! Rate limits of tickets: token buckets that all connections with one ticket share.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    Caller, ClientRequest, ClientResponse, Command, ControlError, ControlRequest, LeaseRequest,
    ReadError, Reply, RequestHandler, Rights, TicketId, WriteFailure,
};
use parking_lot::Mutex;

use crate::RateLimited;
use crate::client::encoded_size::{request_bytes, response_bytes};

/// What one ticket may ask of one node in a second; `None` for no limit. After a second of rest, it
/// may ask for that much at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateLimits {
    /// Reads, pages, writes and queries.
    pub operations_per_s: Option<NonZeroU64>,
    /// The bytes of these and of their answers.
    pub bytes_per_s: Option<NonZeroU64>,
}

/// The budgets of all tickets.
#[derive(Default)]
pub(crate) struct RateLimiter {
    limits: Mutex<RateLimits>,
    tickets: Mutex<BTreeMap<TicketId, Arc<Mutex<Buckets>>>>,
    over_operations: AtomicU64,
    over_bytes: AtomicU64,
}

/// The budget of one ticket.
pub(crate) struct TicketBudget {
    limiter: Arc<RateLimiter>,
    buckets: Arc<Mutex<Buckets>>,
}

struct Buckets {
    operations: TokenBucket,
    bytes: TokenBucket,
}

/// It may be overdrawn: the size of an answer is known only afterwards, and a request larger than a
/// second's worth must pass some time.
struct TokenBucket {
    per_s: f64,
    tokens: f64,
    filled: Instant,
}

impl TokenBucket {
    fn new(per_s: Option<NonZeroU64>) -> Self {
        let per_s = per_s.unwrap_or(NonZeroU64::MAX).get() as f64;
        Self { per_s, tokens: per_s, filled: runtime::now() }
    }

    fn refill(&mut self, now: Instant) -> f64 {
        let earned = now.saturating_duration_since(self.filled).as_secs_f64() * self.per_s;
        (self.tokens, self.filled) = ((self.tokens + earned).min(self.per_s), now);
        self.tokens
    }
}

impl Buckets {
    fn are_full(&mut self, now: Instant) -> bool {
        [&mut self.operations, &mut self.bytes].into_iter().all(|it| it.refill(now) >= it.per_s)
    }
}

impl RateLimiter {
    /// Sets the limits of connections that are opened afterwards.
    pub(crate) fn set_limits(&self, limits: RateLimits) {
        *self.limits.lock() = limits;
        self.tickets.lock().clear();
    }

    /// The budget of a ticket under the node's limits and its `own`; `None` without limits.
    pub(crate) fn budget(self: &Arc<Self>, id: TicketId, own: RateLimits) -> Option<TicketBudget> {
        let (node, lower) = (*self.limits.lock(), |a: Option<_>, b| a.into_iter().chain(b).min());
        let limits = RateLimits {
            operations_per_s: lower(node.operations_per_s, own.operations_per_s),
            bytes_per_s: lower(node.bytes_per_s, own.bytes_per_s),
        };
        let limits = Some(limits).filter(|it| *it != RateLimits::default())?;
        let (mut tickets, now) = (self.tickets.lock(), runtime::now());
        // A debt outlives its connection, or a new one would be a way around the limit.
        tickets.retain(|_, it| Arc::strong_count(it) > 1 || !it.lock().are_full(now));
        let buckets = tickets.entry(id).or_insert_with(|| {
            let operations = TokenBucket::new(limits.operations_per_s);
            Arc::new(Mutex::new(Buckets {
                operations,
                bytes: TokenBucket::new(limits.bytes_per_s),
            }))
        });
        Some(TicketBudget { limiter: self.clone(), buckets: buckets.clone() })
    }

    pub(crate) fn refused(&self) -> RateLimited {
        let operations = self.over_operations.load(Relaxed);
        RateLimited { operations, bytes: self.over_bytes.load(Relaxed) }
    }
}

impl TicketBudget {
    /// Hands on the requests that are within the budget, and refuses the others.
    pub(crate) async fn handle(
        &self,
        handler: &dyn RequestHandler,
        caller: Caller,
        mut requests: Vec<ClientRequest>,
    ) -> Vec<ClientResponse> {
        let refusals: Vec<_> = requests.iter().map(|it| self.refuse(caller.rights, it)).collect();
        let mut is_refused = refusals.iter().map(Option::is_some);
        requests.retain(|_| is_refused.next() == Some(false));
        let answers = handler.handle(caller, requests).await;
        let bytes: usize = answers.iter().filter(|it| has_data(it)).map(response_bytes).sum();
        self.buckets.lock().bytes.tokens -= bytes as f64;
        let mut answers = answers.into_iter();
        refusals.into_iter().map_while(|refusal| refusal.or_else(|| answers.next())).collect()
    }

    fn refuse(&self, rights: Rights, request: &ClientRequest) -> Option<ClientResponse> {
        let why = match request {
            // Each new ticket would have a budget of its own.
            ClientRequest::Control(ControlRequest::Ticket { .. }) if rights < Rights::Admin => {
                "when rate limits are set, only an admin ticket can issue tickets".to_owned()
            }
            _ if is_exempt(request) => return None,
            _ => self.charge(request_bytes(request)).err()?,
        };
        let (read, write) =
            (ReadError::Overloaded(why.clone()), WriteFailure::Overloaded(why.clone()));
        Some(request.refusal(read, write, ControlError::Denied(why)))
    }

    fn charge(&self, len_bytes: usize) -> Result<(), String> {
        let Buckets { operations, bytes } = &mut *self.buckets.lock();
        let now = runtime::now();
        let check = |bucket: &mut TokenBucket, unit: &str, refused: &AtomicU64| {
            if bucket.refill(now) >= 1.0 {
                return Ok(());
            }
            refused.fetch_add(1, Relaxed);
            let limit = format!("{} {unit} a second (ticket_{unit}_per_s_max)", bucket.per_s);
            Err(format!("the ticket is over its rate limit of {limit}"))
        };
        check(operations, "operations", &self.limiter.over_operations)?;
        check(bytes, "bytes", &self.limiter.over_bytes)?;
        operations.tokens -= 1.0;
        bytes.tokens -= len_bytes as f64;
        Ok(())
    }
}

/// Whether a refusal would cost more than it saves: a lease, a watch, the way to the leader, or
/// locks that stay in the way of others.
fn is_exempt(request: &ClientRequest) -> bool {
    match request {
        ClientRequest::Control(_)
        | ClientRequest::Watch { .. }
        | ClientRequest::Parts { .. }
        | ClientRequest::Lease { request: LeaseRequest::KeepAlive { .. }, .. } => true,
        ClientRequest::Propose { command: Command::Commit(step), .. } => {
            step.transaction().is_none()
        }
        _ => false,
    }
}

/// Whether a response counts towards the limit on bytes.
fn has_data(response: &ClientResponse) -> bool {
    matches!(
        response,
        ClientResponse::Read(Ok(_))
            | ClientResponse::Scan(Ok(_))
            | ClientResponse::Propose(Ok(Reply::Transaction(_)))
            | ClientResponse::Sql(Ok(_))
            | ClientResponse::Encoded(Ok(_))
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use std::time::Duration;

    use super::*;

    fn limiter(operations: u64, bytes: u64) -> Arc<RateLimiter> {
        let limiter = Arc::<RateLimiter>::default();
        let [operations_per_s, bytes_per_s] = [operations, bytes].map(NonZeroU64::new);
        limiter.set_limits(RateLimits { operations_per_s, bytes_per_s });
        limiter
    }

    /// How many of a hundred small requests pass, on a new connection.
    fn passing(limiter: &Arc<RateLimiter>, ticket: u8) -> usize {
        let budget = limiter.budget(TicketId::new([ticket; 16]), RateLimits::default()).unwrap();
        (0..100).filter(|_| budget.charge(10).is_ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn each_ticket_has_a_budget_that_outlives_its_connections() {
        let limiter = limiter(10, 0);
        assert_eq!([1, 1, 2].map(|ticket| passing(&limiter, ticket)), [10, 0, 10]);
        runtime::sleep(Duration::from_millis(500)).await;
        assert_eq!(passing(&limiter, 1), 5);
        runtime::sleep(Duration::from_secs(60)).await;
        assert_eq!(passing(&limiter, 1), 10);
        assert_eq!(limiter.tickets.lock().len(), 1);
        assert_eq!(limiter.refused(), RateLimited { operations: 465, bytes: 0 });
    }

    #[tokio::test(start_paused = true)]
    async fn an_encoded_request_is_charged() {
        use aspen_core::request::EncodedRequest;
        use aspen_core::request::upgrade::GetBuildInfo;

        let budget = limiter(1, 0).budget(TicketId::new([1; 16]), RateLimits::default()).unwrap();
        let request = EncodedRequest::new(&GetBuildInfo).unwrap().into();
        assert_eq!(budget.refuse(Rights::Read, &request), None);
        let error = budget.refuse(Rights::Read, &request).unwrap().into_encoded().unwrap_err();
        assert!(error.message().contains("1 operations a second"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_request_passes_and_is_paid_for_afterwards() {
        let limiter = limiter(0, 100);
        let budget = limiter.budget(TicketId::new([1; 16]), RateLimits::default()).unwrap();
        budget.charge(1_000).unwrap();
        runtime::sleep(Duration::from_secs(8)).await;
        assert!(budget.charge(1).unwrap_err().contains("100 bytes a second"));
        runtime::sleep(Duration::from_secs(2)).await;
        assert_eq!(passing(&limiter, 1), 10);
    }
}
