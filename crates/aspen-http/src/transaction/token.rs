//! The record of one read.

use aspen_core::{ClusterId, Key, KeyRange, KeyValue, Position, Revision};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::opaque;
use crate::problem::{Code, Result};

#[derive(Clone, Debug)]
pub(crate) struct Token {
    pub(crate) position: Position,
    pub(crate) reads: Reads,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Reads {
    /// Each with its `mod_revision`, which is zero for an absent key.
    Keys(#[serde(deserialize_with = "bounded_keys")] Vec<(Key, Revision)>),
    Range(KeyRange),
}

fn bounded_keys<'de, D: serde::Deserializer<'de>>(
    input: D,
) -> Result<Vec<(Key, Revision)>, D::Error> {
    aspen_core::codec::bounded::deserialize(input, "READ_KEYS_MAX", aspen_core::READ_KEYS_MAX)
}

impl Token {
    pub(crate) fn of_keys(position: Position, keys: &[Key], found: &[Option<KeyValue>]) -> Self {
        let revisions = found
            .iter()
            .map(|entry| entry.as_ref().map_or(Revision::ZERO, |entry| entry.mod_revision));
        Self { position, reads: Reads::Keys(keys.iter().cloned().zip(revisions).collect()) }
    }

    /// Returns the number of keys and ranges that it covers.
    pub(crate) fn count(&self) -> usize {
        match &self.reads {
            Reads::Keys(keys) => keys.len().max(1),
            Reads::Range(_) => 1,
        }
    }

    pub(crate) fn encode(&self, cluster: ClusterId) -> Result<String> {
        opaque::encode("token", &(cluster, self.position.encode()?, &self.reads))
    }

    pub(crate) fn decode(text: &str, cluster: ClusterId) -> Result<Self> {
        let (origin, position, reads): (ClusterId, Bytes, Reads) = opaque::decode("token", text)?;
        if origin != cluster {
            return Err(Code::TokenExpired.because("a token is from another cluster; read again"));
        }
        Ok(Self { position: Position::decode(&position)?, reads })
    }
}
