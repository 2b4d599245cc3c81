//! Receipts, which let any process settle a delivery.

use aspen_core::{InvalidRequest, Value, runtime};

/// The facts that a receipt carries after its random part. Receipts before 0.1.4 have none.
pub(super) struct DeliveryReceipt {
    pub(super) attempt: u32,
    /// The version of the message's in-flight key. Giving it back or claiming it changes that.
    pub(super) version: u64,
    /// The delay if the message is given back.
    pub(super) backoff_ms: u64,
}

impl DeliveryReceipt {
    pub(super) fn issue(self) -> Result<Value, InvalidRequest> {
        let Self { attempt, version, backoff_ms } = self;
        let text = format!("{:016x}-{attempt}-{version}-{backoff_ms}", runtime::random_u64());
        Ok(Value::new(text.into_bytes())?)
    }

    pub(super) fn parse(receipt: &Value) -> Option<Self> {
        let mut fields = str::from_utf8(receipt.as_bytes()).ok()?.split('-').skip(1);
        Some(Self {
            attempt: fields.next()?.parse().ok()?,
            version: fields.next()?.parse().ok()?,
            backoff_ms: fields.next()?.parse().ok()?,
        })
    }
}
