//! The expiry of single keys, and its encoding in the `ttl_ms` of commands and backups.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::{
    AtomicOperation, Command, Compare, InvalidRequest, Key, LEASE_TTL_MS_MAX, LoadEntry, LoadStep,
    Operation, Transaction, Value, validate_ttl,
};

/// The latest time at which a key can expire, in Unix milliseconds: the start of the year 10000.
const EXPIRES_AT_MS_MAX: u64 = 253_402_300_800_000;

/// The tag of [`KeyTtl::Until`], which no mistaken TTL is likely to have.
const UNTIL: u64 = u64::from_be_bytes(*b"AT\0\0\0\0\0\0");

/// The tag of [`KeyTtl::Aged`]. The served fraction and the TTL follow.
const AGED: u64 = 1 << (FRACTION_BITS + TTL_BITS);
const FRACTION_BITS: u32 = 24;
const TTL_BITS: u32 = 39;

const _: () = assert!(LEASE_TTL_MS_MAX < 1 << TTL_BITS);

/// When a key that is written expires. A `Duration` and a `SystemTime` convert to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expiry {
    /// The key is permanent.
    Never,
    /// After this long, at least one second, even if the store is stopped or restored meanwhile.
    After(Duration),
    /// When the wall clocks of a majority of the key's replicas have reached this time.
    #[doc(alias = "expires_at")]
    At(SystemTime),
    /// The key keeps its expiry or lease. A new key is permanent.
    #[doc(alias = "KEEPTTL")]
    Keep,
}

impl Expiry {
    /// Returns the `ttl_ms` for [`Operation::PutTtl`], or `None` for `Never` and `Keep`.
    ///
    /// # Errors
    /// If the TTL or the time is out of range.
    pub fn ttl_ms(self) -> Result<Option<u64>, InvalidRequest> {
        let round_up =
            |time: Duration| u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        match self {
            Self::Never | Self::Keep => Ok(None),
            Self::After(ttl) => validate_ttl(round_up(ttl)).map(|()| Some(round_up(ttl))),
            Self::At(time) => match time.duration_since(UNIX_EPOCH).map(round_up) {
                Ok(unix_ms @ ..=EXPIRES_AT_MS_MAX) => Ok(Some(KeyTtl::Until(unix_ms).encode())),
                _ => Err(InvalidRequest::new("expires_at: must be in the years 1970 to 9999")),
            },
        }
    }

    /// Returns the operations that set a key with this expiry. Only `Keep` needs more than one.
    ///
    /// # Errors
    /// As [`Expiry::ttl_ms`].
    pub fn put(self, key: Key, value: Value) -> Result<Vec<Operation>, InvalidRequest> {
        Ok(match self.ttl_ms()? {
            Some(ttl_ms) => vec![Operation::PutTtl { key, value, ttl_ms }],
            None if self == Self::Keep => AtomicOperation::overwrite(value)
                .map(|operation| Operation::Atomic { key: key.clone(), operation })
                .into(),
            None => vec![Operation::put(key, value)],
        })
    }
}

impl Transaction {
    /// Returns a transaction that sets a key if its value is `expected`, and keeps its expiry or
    /// lease. Otherwise it reads the key.
    #[doc(hidden)]
    pub fn swap(key: Key, expected: Value, value: Value) -> Self {
        let set = |operation| Operation::Atomic { key: key.clone(), operation };
        Self {
            compares: vec![Compare::value(key.clone(), expected)],
            success: AtomicOperation::overwrite(value).map(set).into(),
            failure: vec![Operation::Get { key }],
            ..Self::default()
        }
    }
}

impl AtomicOperation {
    /// Returns two operations that set a value, and so keep the key's expiry or lease.
    pub fn overwrite(value: Value) -> [Self; 2] {
        // The result has the operand's width, so the first one empties the value.
        [Self::BitAnd(Value::default()), Self::AppendIfFits(value)]
    }
}

impl From<Duration> for Expiry {
    fn from(ttl: Duration) -> Self {
        Self::After(ttl)
    }
}

impl From<SystemTime> for Expiry {
    fn from(time: SystemTime) -> Self {
        Self::At(time)
    }
}

/// The meaning of a single key's `ttl_ms`, as defined in `docs/format.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyTtl {
    /// A TTL in milliseconds, which may be out of range.
    Whole(u64),
    /// A TTL that was partly served in another shard. Only loads carry it.
    Aged {
        /// The whole TTL.
        ttl_ms: u64,
        /// The rest. Encoding rounds it up, by 2^-24 of the TTL at most.
        remaining_ms: u64,
    },
    /// A time in Unix milliseconds.
    Until(u64),
}

impl KeyTtl {
    /// Decodes a `ttl_ms`.
    pub fn decode(encoded: u64) -> Self {
        let ttl_ms = encoded % (1 << TTL_BITS);
        if encoded >= AGED && validate_ttl(ttl_ms).is_ok() {
            let served_ms = (((encoded - AGED) >> TTL_BITS) * ttl_ms) >> FRACTION_BITS;
            return Self::Aged { ttl_ms, remaining_ms: ttl_ms - served_ms };
        }
        let unix_ms = encoded.checked_sub(UNTIL).filter(|unix_ms| *unix_ms <= EXPIRES_AT_MS_MAX);
        unix_ms.map_or(Self::Whole(encoded), Self::Until)
    }

    /// Encodes it as a `ttl_ms`.
    pub fn encode(self) -> u64 {
        match self {
            Self::Aged { ttl_ms, remaining_ms } if validate_ttl(ttl_ms).is_ok() => {
                let served_ms = ttl_ms.saturating_sub(remaining_ms.max(1));
                AGED | (((served_ms << FRACTION_BITS) / ttl_ms) << TTL_BITS) | ttl_ms
            }
            Self::Whole(ttl_ms) | Self::Aged { ttl_ms, .. } => ttl_ms,
            Self::Until(unix_ms) => UNTIL + unix_ms.min(EXPIRES_AT_MS_MAX),
        }
    }

    /// Checks the `ttl_ms` of a put.
    ///
    /// # Errors
    /// As [`validate_ttl`].
    pub fn validate(encoded: u64) -> Result<(), InvalidRequest> {
        match Self::decode(encoded) {
            Self::Until(_) => Ok(()),
            Self::Whole(_) | Self::Aged { .. } => validate_ttl(encoded),
        }
    }

    /// Returns the milliseconds that a key has left if it is set at `unix_ms`.
    pub fn remaining_ms(self, unix_ms: u64) -> u64 {
        match self {
            Self::Whole(remaining_ms) | Self::Aged { remaining_ms, .. } => remaining_ms,
            Self::Until(until_ms) => until_ms.saturating_sub(unix_ms),
        }
    }

    pub(crate) fn is_tagged(encoded: u64) -> bool {
        !matches!(Self::decode(encoded), Self::Whole(_))
    }
}

impl Command {
    /// Returns the first `ttl_ms` that is not [`KeyTtl::Whole`], and so needs the TTL clock.
    pub fn tagged_ttl(&self) -> Option<u64> {
        if let Self::Load(LoadStep::Add { entries, .. }) = self.without_reserve() {
            return entries.iter().find_map(|entry| match entry {
                LoadEntry::Put { ttl_ms, .. } => ttl_ms.filter(|ttl_ms| KeyTtl::is_tagged(*ttl_ms)),
                LoadEntry::Delete { .. } => None,
            });
        }
        self.transaction()?.tagged_ttl()
    }
}

impl crate::Transaction {
    /// See [`Command::tagged_ttl`].
    #[doc(hidden)]
    pub fn tagged_ttl(&self) -> Option<u64> {
        self.success.iter().chain(&self.failure).find_map(|step| match step {
            Operation::PutTtl { ttl_ms, .. } if KeyTtl::is_tagged(*ttl_ms) => Some(*ttl_ms),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encodings_are_pinned() {
        for (ttl, encoded) in [
            (KeyTtl::Whole(1_000), 1_000),
            (KeyTtl::Whole(u64::MAX), u64::MAX),
            (KeyTtl::Until(0x1234), 0x4154_0000_0000_1234),
            (KeyTtl::Aged { ttl_ms: 0x1000, remaining_ms: 0x800 }, 0xc000_0000_0000_1000),
        ] {
            assert_eq!((ttl.encode(), KeyTtl::decode(encoded)), (encoded, ttl));
        }
        assert!(KeyTtl::validate(0xc000_0000_0000_1000).is_err());
    }

    #[test]
    fn an_aged_ttl_is_only_rounded_up() {
        for ttl_ms in [1_000, 86_400_001, LEASE_TTL_MS_MAX] {
            for remaining_ms in [0, 1, ttl_ms / 3, ttl_ms - 1, ttl_ms] {
                let decoded = KeyTtl::decode(KeyTtl::Aged { ttl_ms, remaining_ms }.encode());
                let added_ms = decoded.remaining_ms(0).checked_sub(remaining_ms).unwrap();
                assert!(added_ms <= 2 + (ttl_ms >> FRACTION_BITS), "{decoded:?}");
            }
        }
    }
}
