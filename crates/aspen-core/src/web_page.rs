//! The check that keeps web pages from using an HTTP listener.
//!
//! A page can make a browser send requests to any address that the browser can reach. It can also
//! read the responses, if it points its own host name at that address (DNS rebinding). Programs
//! may use any host name, so the check depends on headers that a page cannot remove:
//!
//! * `Sec-Fetch-Site` says who sent a request. Browsers add it only for HTTPS and for loopback
//!   URLs, neither of which can be rebound. It stays true behind a proxy.
//! * Otherwise the host must be one that cannot be rebound, and `Origin` must be that host.

use std::net::IpAddr;

/// The refusal of a request that a foreign web page may have sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("requests from web pages are refused; in a browser, use HTTPS, localhost or an IP address")]
pub struct ForeignPage;

/// Admits programs, and the browsers that [`check_browser`] admits. `header` returns the value for
/// a name in lower case.
///
/// # Errors
/// If a foreign web page may have sent the request.
pub fn check<'a>(header: impl Fn(&str) -> Option<&'a [u8]>) -> Result<(), ForeignPage> {
    let has_language = match header("accept-language") {
        // The `fetch` of server runtimes sends this, and a page could too. But it can neither add
        // `Sec-Fetch-Mode` nor change `Connection`.
        Some(b"*") => {
            let keeps_alive = |value: &[u8]| value.eq_ignore_ascii_case(b"keep-alive");
            header("sec-fetch-mode").is_none() && header("connection").is_some_and(keeps_alive)
        }
        language => language.is_some(),
    };
    let is_browser = has_language || header("origin").or(header("sec-fetch-site")).is_some();
    if is_browser { check_browser(header) } else { Ok(()) }
}

/// Admits only the listener's own pages, and a user who opens one of its URLs.
///
/// # Errors
/// If a foreign web page may have sent the request.
pub fn check_browser<'a>(header: impl Fn(&str) -> Option<&'a [u8]>) -> Result<(), ForeignPage> {
    let origin = header("origin");
    let is_admitted = match header("sec-fetch-site") {
        Some(b"same-origin" | b"none") => true,
        // A link, whose page cannot read the response. A form that posts has an origin.
        Some(_) => origin.is_none() && header("sec-fetch-mode") == Some(b"navigate"),
        None => header("host").is_some_and(|host| {
            let is_own = |origin: &[u8]| origin.strip_prefix(b"http://") == Some(host);
            str::from_utf8(host).is_ok_and(is_fixed) && origin.is_none_or(is_own)
        }),
    };
    is_admitted.then_some(()).ok_or(ForeignPage)
}

/// Returns whether a host, with an optional port, does not depend on DNS.
fn is_fixed(host: &str) -> bool {
    let without_port = host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let name = without_port.map_or(host, |(name, _)| name);
    name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admits(headers: &str) -> bool {
        let fields = || headers.split(' ').filter_map(|field| field.split_once('='));
        check(|name| fields().find(|field| field.0 == name).map(|field| field.1.as_bytes())).is_ok()
    }

    #[test]
    fn programs_may_use_any_host_name() {
        for headers in [
            "",
            "host=node1:9800 user-agent=Prometheus/3.0",
            "host=node1 accept-language=* sec-fetch-mode=cors connection=keep-alive",
            "host=node1 accept-language=*",
        ] {
            assert!(admits(headers), "{headers}");
        }
    }

    #[test]
    fn users_and_the_listeners_own_pages_are_admitted() {
        for headers in [
            "host=10.0.0.1:9800 accept-language=en",
            "host=[fd00::1] accept-language=en",
            "host=[::1]:1 origin=http://[::1]:1",
            "host=localhost:1 origin=http://localhost:1",
            "host=node1 sec-fetch-site=none",
            "host=upstream origin=https://shop.example sec-fetch-site=same-origin",
            "host=localhost:1 sec-fetch-site=cross-site sec-fetch-mode=navigate",
        ] {
            assert!(admits(headers), "{headers}");
        }
    }

    #[test]
    fn foreign_and_rebound_pages_are_refused() {
        for headers in [
            "host=127.0.0.1:1 origin=https://page.example",
            "host=127.0.0.1:1 origin=http://127.0.0.1:2",
            "host=127.0.0.1:1 origin=null",
            "host=localhost:1 sec-fetch-site=same-site sec-fetch-mode=no-cors",
            "host=localhost:1 sec-fetch-site=cross-site sec-fetch-mode=navigate origin=null",
            "host=page.example:1 origin=http://page.example:1",
            "host=page.example:1 accept-language=en",
            "host=page.example:1 accept-language=",
            "host=page.example:1 accept-language=* connection=keep-alive",
            "host=127.0.0.1.page.example accept-language=en",
            "origin=http://page.example",
        ] {
            assert!(!admits(headers), "{headers}");
        }
    }
}
