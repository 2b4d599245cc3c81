//! The fields of an X.509 certificate (RFC 5280) that webpki does not expose.

use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

#[derive(Clone, Debug)]
pub(super) struct Certificate {
    /// The encoded name.
    pub(super) issuer: Vec<u8>,
    pub(super) common_name: Option<String>,
    pub(super) validity: Validity,
    /// Whether it may issue certificates.
    pub(super) is_authority: bool,
    /// How many authorities may stand between it and a client.
    pub(super) intermediates_max: usize,
    pub(super) allows_clients: bool,
}

/// A period in Unix time, including both ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Validity {
    pub(super) from_s: u64,
    pub(super) until_s: u64,
}

impl Validity {
    pub(super) fn contains(self, now_s: u64) -> bool {
        (self.from_s..=self.until_s).contains(&now_s)
    }
}

impl Certificate {
    pub(super) fn parse(encoded: &[u8]) -> Option<Self> {
        let (_, all) = x509_parser::parse_x509_certificate(encoded).ok()?;
        let constraints = all.basic_constraints().ok()?.map(|extension| extension.value);
        let (usage, purposes) = (all.key_usage().ok()?, all.extended_key_usage().ok()?);
        // Version 1 has no extensions. As in etcd, such a root is an authority.
        let is_marked = constraints.is_some_and(|constraints| constraints.ca)
            || (all.version() == X509Version::V1 && all.issuer() == all.subject());
        let path_len = constraints.and_then(|constraints| constraints.path_len_constraint);
        // Like etcd, take the last of several names.
        let name = all.subject().iter_common_name().last();
        let unix_time_s = |time: ASN1Time| time.timestamp().max(0).cast_unsigned();
        Some(Self {
            issuer: all.issuer().as_raw().to_vec(),
            common_name: name.and_then(|name| String::from_utf8(name.as_slice().to_vec()).ok()),
            validity: Validity {
                from_s: unix_time_s(all.validity().not_before),
                until_s: unix_time_s(all.validity().not_after),
            },
            is_authority: is_marked && usage.is_none_or(|usage| usage.value.key_cert_sign()),
            intermediates_max: path_len.map_or(usize::MAX, |len| len as usize),
            allows_clients: purposes.is_none_or(|it| it.value.client_auth || it.value.any),
        })
    }
}
