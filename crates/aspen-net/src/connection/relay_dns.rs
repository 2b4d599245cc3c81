//! The resolver with which iroh finds relays and lookup services.
//!
//! iroh's probe of a relay waits for both address families. If `/etc/hosts` has one and the name
//! server is silent about the other, the probe times out, and the relay is never used.

use std::future::pending;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use aspen_core::runtime;
use futures_util::future::BoxFuture;
use iroh::dns::{BoxIter, DnsError, DnsResolver, Resolver, TxtRecordData};

/// How long one family is waited for once the other has an address.
const OTHER_FAMILY_WAIT: Duration = Duration::from_millis(500);

/// iroh's callers have shorter timeouts of their own.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

type Lookup<T> = BoxFuture<'static, Result<BoxIter<T>, DnsError>>;

pub(super) fn resolver() -> DnsResolver {
    // By default, iroh asks public resolvers when those of the system fail.
    let system = DnsResolver::builder().with_system_defaults().disable_fallback().build();
    DnsResolver::custom(EitherFamily(system))
}

#[derive(Debug)]
struct EitherFamily(DnsResolver);

impl EitherFamily {
    fn ipv4(&self, host: String) -> Lookup<Ipv4Addr> {
        let system = self.0.clone();
        Box::pin(async move {
            let found = system.lookup_ipv4(host, LOOKUP_TIMEOUT).await?;
            Ok(boxed(found.filter_map(|ip| if let IpAddr::V4(ip) = ip { Some(ip) } else { None })))
        })
    }

    fn ipv6(&self, host: String) -> Lookup<Ipv6Addr> {
        let system = self.0.clone();
        Box::pin(async move {
            let found = system.lookup_ipv6(host, LOOKUP_TIMEOUT).await?;
            Ok(boxed(found.filter_map(|ip| if let IpAddr::V6(ip) = ip { Some(ip) } else { None })))
        })
    }
}

impl Resolver for EitherFamily {
    fn lookup_ipv4(&self, host: String) -> Lookup<Ipv4Addr> {
        unless_late(self.ipv4(host.clone()), self.ipv6(host))
    }

    fn lookup_ipv6(&self, host: String) -> Lookup<Ipv6Addr> {
        unless_late(self.ipv6(host.clone()), self.ipv4(host))
    }

    fn lookup_txt(&self, host: String) -> Lookup<TxtRecordData> {
        let system = self.0.clone();
        Box::pin(async move { Ok(boxed(system.lookup_txt(host, LOOKUP_TIMEOUT).await?)) })
    }

    fn clear_cache(&self) {
        self.0.clear_cache();
    }

    fn reset(&self) -> Box<dyn Resolver> {
        self.0.reset();
        Box::new(Self(self.0.clone()))
    }
}

/// Returns the wanted addresses, or none if they come long after those of the other family.
fn unless_late<T: Send + 'static, U: 'static>(
    mut wanted: Lookup<T>,
    other: Lookup<U>,
) -> Lookup<T> {
    let late = async move {
        let has_other = other.await.is_ok_and(|mut found| found.next().is_some());
        if has_other { runtime::sleep(OTHER_FAMILY_WAIT).await } else { pending::<()>().await }
    };
    Box::pin(async move {
        tokio::select! {
            biased;
            found = &mut wanted => return found,
            () = late => {}
        }
        // A late answer is cached for the next attempt, in case only this family has a route.
        runtime::spawn(wanted);
        Ok(boxed([]))
    })
}

fn boxed<T: Send + 'static>(items: impl IntoIterator<Item = T>) -> BoxIter<T> {
    Box::new(Vec::from_iter(items).into_iter())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(after_ms: u64, addresses: u8) -> Lookup<u8> {
        Box::pin(async move {
            runtime::sleep(Duration::from_millis(after_ms)).await;
            Ok(boxed(0..addresses))
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_family_is_given_up_only_if_the_other_has_an_address() {
        for (other, expected) in [(answer(0, 1), 0), (answer(0, 0), 2), (answer(1_900, 1), 2)] {
            let found = unless_late(answer(2_000, 2), other).await;
            assert_eq!(found.ok().map(Iterator::count), Some(expected));
        }
    }
}
