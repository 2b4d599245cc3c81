//! The fields of an X.509 certificate (RFC 5280) that webpki does not expose.

use der::asn1::{BitStringRef, GeneralizedTime, UtcTime};
use der::{AnyRef, DateTime, Decode, SliceReader, Tag, Tagged};

/// Object identifiers.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const KEY_USAGE: &[u8] = &[0x55, 29, 15];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 29, 37];
const ANY_USAGE: &[u8] = &[0x55, 29, 37, 0];
const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];

/// A bit in the first byte of the key usage.
const KEY_CERT_SIGN: u8 = 0x04;

#[derive(Clone, Debug)]
pub(super) struct Certificate {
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
        let mut fields = children(children(AnyRef::from_der(encoded).ok()?).next()?).peekable();
        let is_version_1 = fields.next_if(|field| field.tag().is_context_specific()).is_none();
        let (issuer, mut times) = (fields.nth(2)?, children(fields.next()?).map(unix_time_s));
        // The library reads no dates before 1970, which some tools write as the start.
        let validity = Validity { from_s: times.next()?.unwrap_or(0), until_s: times.next()?? };
        let subject = fields.next()?;
        let extensions = fields.skip(1).find(|field| field.tag().is_constructed());
        let extension = |id| find(extensions.into_iter().flat_map(children).flat_map(children), id);
        let list = |id| extension(id).map(|value| children(value).flat_map(children));
        let constraint = |tag| list(BASIC_CONSTRAINTS)?.find(|field| field.tag() == tag);
        // Version 1 has no extensions. As in etcd, such a root is an authority.
        let is_marked = constraint(Tag::Boolean).is_some_and(|flag| flag.value() == [0xff])
            || (is_version_1 && issuer == subject);
        let path_len = constraint(Tag::Integer).map(|len| len.decode_as::<u32>().unwrap_or(0));
        let name = find(children(subject).flat_map(children), COMMON_NAME);
        Some(Self {
            issuer: issuer.value().to_vec(),
            common_name: name.and_then(|name| String::from_utf8(name.value().to_vec()).ok()),
            validity,
            is_authority: is_marked && extension(KEY_USAGE).is_none_or(signs_certificates),
            intermediates_max: path_len.map_or(usize::MAX, |len| len as usize),
            allows_clients: list(EXTENDED_KEY_USAGE).is_none_or(|mut usages| {
                usages.any(|usage| matches!(usage.value(), CLIENT_AUTH | ANY_USAGE))
            }),
        })
    }
}

fn children(parent: AnyRef<'_>) -> impl Iterator<Item = AnyRef<'_>> {
    let mut reader = SliceReader::new(parent.value()).ok();
    std::iter::from_fn(move || AnyRef::decode(reader.as_mut()?).ok())
}

/// Returns the value of an attribute or an extension. Like etcd, takes the last of several.
fn find<'a>(entries: impl Iterator<Item = AnyRef<'a>>, id: &[u8]) -> Option<AnyRef<'a>> {
    let has_id = |entry: &AnyRef<'_>| children(*entry).next().is_some_and(|own| own.value() == id);
    children(entries.filter(has_id).last()?).last()
}

fn signs_certificates(usage: AnyRef<'_>) -> bool {
    BitStringRef::from_der(usage.value())
        .is_ok_and(|bits| bits.raw_bytes().first().is_some_and(|byte| byte & KEY_CERT_SIGN != 0))
}

fn unix_time_s(time: AnyRef<'_>) -> Option<u64> {
    let short = time.decode_as::<UtcTime>().map(DateTime::from);
    let date = short.or_else(|_| time.decode_as::<GeneralizedTime>().map(DateTime::from));
    Some(date.ok()?.unix_duration().as_secs())
}
