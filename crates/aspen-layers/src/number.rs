//! Counters in tables and plain keys.

use aspen_core::number::{decimal, is_text};
use aspen_core::{InvalidRequest, Key, Value};
use aspen_txn::{Transaction, TransactionError};

/// Returns the integer that a key's value holds as decimal text, or in up to 64 little-endian bits.
///
/// # Errors
/// If the value is anything else.
pub fn integer_in(key: &Key, value: &[u8]) -> Result<i64, InvalidRequest> {
    let mut bits = [0; size_of::<i64>()];
    if value.len() <= bits.len() && !is_text(value) {
        bits[..value.len()].copy_from_slice(value);
        return Ok(i64::from_le_bytes(bits));
    }
    let integer = decimal(value).and_then(|(number, _)| number.try_into().ok());
    integer.ok_or_else(|| InvalidRequest::new(format!("key {key} does not hold a 64-bit integer")))
}

/// Adds to the JSON integer in a table entry, and returns the sum. A missing entry counts as 0, and
/// the TTL is kept.
///
/// # Errors
/// If the value or the sum is not a 64-bit integer, or the read fails.
pub async fn add_to_entry(
    tx: &Transaction,
    key: &Key,
    delta: i64,
) -> Result<i64, TransactionError> {
    tx.atomically(|tx| async move {
        let sum = sum(key, tx.get(key).await?.as_ref(), delta)?;
        overwrite(&tx, key.clone(), Value::new(sum.to_string().into_bytes())?)?;
        Ok(sum)
    })
    .await
}

/// Like [`add_to_entry`], for a plain key. A binary number stays binary.
///
/// # Errors
/// As [`add_to_entry`].
pub async fn add_to_key(tx: &Transaction, key: &Key, delta: i64) -> Result<i64, TransactionError> {
    tx.atomically(|tx| async move {
        let current = tx.get(key).await?;
        let sum = sum(key, current.as_ref(), delta)?;
        overwrite(&tx, key.clone(), Value::new(in_form_of(key, current.as_ref(), sum))?)?;
        Ok(sum)
    })
    .await
}

/// Encodes a key's next number: as decimal text, unless the current one is binary.
pub fn in_form_of(key: &Key, current: Option<&Value>, number: i64) -> Vec<u8> {
    let bits = number.to_le_bytes();
    match current.map(|value| decimal(value.as_bytes())) {
        Some(Some((_, line_end))) => format!("{number}{line_end}").into_bytes(),
        // A table holds JSON, and some bits would be read back as text.
        Some(None) if !crate::table::is_entry_key(key) && !is_text(&bits) => bits.to_vec(),
        _ => number.to_string().into(),
    }
}

/// Sets the value of a key. Unlike a put, this keeps its TTL or lease.
///
/// # Errors
/// If the transaction has finished, or exceeds a limit.
pub fn overwrite(tx: &Transaction, key: Key, value: Value) -> Result<(), TransactionError> {
    tx.set_with_expiry(key, value, aspen_core::expiry::Expiry::Keep)
}

/// Adds to the integer in a key's value, which is 0 if the key is missing.
///
/// # Errors
/// If the value or the sum is not a 64-bit integer.
pub fn sum(key: &Key, current: Option<&Value>, delta: i64) -> Result<i64, InvalidRequest> {
    let current = current.map_or(Ok(0), |value| integer_in(key, value.as_bytes()))?;
    current.checked_add(delta).ok_or_else(|| {
        InvalidRequest::new(format!("adding {delta} to {current} in key {key} overflows 64 bits"))
    })
}

/// Checks that every number in a JSON text is within the range of a 64-bit float. A program with
/// serde_json's `arbitrary_precision` can write `1e400`, which other programs cannot parse.
///
/// # Errors
/// A message that names the first number out of range.
pub fn check_json_numbers(json: &[u8]) -> Result<(), String> {
    for token in json_numbers(json) {
        // Without an exponent, it takes 309 digits to overflow.
        if token.len() > 308 || token.iter().any(|byte| matches!(byte, b'e' | b'E')) {
            let text = String::from_utf8_lossy(token);
            if text.parse().is_ok_and(f64::is_infinite) {
                return Err(format!(
                    "the number {text:.40} is too large for a 64-bit float; store it as a string"
                ));
            }
        }
    }
    Ok(())
}

/// Returns the numbers of a JSON text, as they are written.
pub(crate) fn json_numbers(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_part = |byte: &&u8| matches!(byte, b'-' | b'+' | b'.' | b'e' | b'E' | b'0'..=b'9');
    std::iter::from_fn(move || {
        loop {
            match rest.first()? {
                b'"' => rest = &rest[string_len(rest)..],
                b'-' | b'0'..=b'9' => {
                    return rest.split_off(..rest.iter().take_while(is_part).count());
                }
                _ => rest = &rest[1..],
            }
        }
    })
}

/// The length of the string literal at the start of a text, with its quotes.
pub(crate) fn string_len(text: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = text.get(at) {
        match byte {
            b'\\' => at += 2,
            b'"' => return at + 1,
            _ => at += 1,
        }
    }
    text.len()
}
