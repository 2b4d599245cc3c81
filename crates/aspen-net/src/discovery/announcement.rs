//! Announcements of nodes by mDNS: the name of the service, and the proof of the cookie.

use aspen_core::{ClusterId, EndpointKey};
use data_encoding::BASE32_DNSSEC;

use crate::Cookie;

/// The longest name of a service (RFC 6335, section 5.1).
const SERVICE_NAME_BYTES: usize = 15;

/// The name under which nodes with this cookie announce themselves.
pub(super) fn service_name(cookie: &Cookie) -> String {
    let mut name = BASE32_DNSSEC.encode(&cookie.derived_key("aspen 2026 cookie: mdns service"));
    name.truncate(SERVICE_NAME_BYTES);
    name
}

/// The text that a node announces. Anybody on the network sees the service's name and can answer
/// under it, and a client trusts the keys that it finds; so the text ties the key to the cookie.
pub(super) fn sign(cookie: &Cookie, cluster: ClusterId, node: EndpointKey) -> String {
    format!("{cluster}.{}", proof(cookie, cluster, node))
}

/// The cluster that a node announces, if it knows the cookie.
pub(super) fn verify(cookie: &Cookie, node: EndpointKey, text: &str) -> Option<ClusterId> {
    let (cluster, told) = text.split_once('.')?;
    let cluster = ClusterId::from_hex(cluster)?;
    (blake3::Hash::from_hex(told).ok()? == proof(cookie, cluster, node)).then_some(cluster)
}

fn proof(cookie: &Cookie, cluster: ClusterId, node: EndpointKey) -> blake3::Hash {
    let key = cookie.derived_key("aspen 2026 cookie: mdns announcement");
    blake3::Hasher::new_keyed(&key).update(cluster.as_bytes()).update(node.as_bytes()).finalize()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn an_announcement_holds_for_one_key_cluster_and_cookie() {
        let [cookie, other] = ["one", "two"].map(|text| Cookie::new(text).unwrap());
        let (cluster, node) = (ClusterId::new([1; 16]), EndpointKey::new([2; 32]));
        let text = sign(&cookie, cluster, node);
        assert_eq!(verify(&cookie, node, &text), Some(cluster));
        assert_eq!(verify(&other, node, &text), None);
        assert_eq!(verify(&cookie, EndpointKey::new([3; 32]), &text), None);
        assert_eq!(verify(&cookie, node, &text.replacen("01", "02", 1)), None);
        assert_eq!(verify(&cookie, node, "."), None);
        assert_ne!(service_name(&cookie), service_name(&other));
    }
}
