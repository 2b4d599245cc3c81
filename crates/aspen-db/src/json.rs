//! JSON that can be read back.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Serializes a value, unless the result would not deserialize as `T`: JSON turns NaN and infinity
/// into null.
pub(crate) fn encode<T: DeserializeOwned>(
    value: &(impl Serialize + ?Sized),
) -> serde_json::Result<Vec<u8>> {
    let json = serde_json::to_vec(value)?;
    if json.windows(4).any(|text| text == b"null") {
        serde_json::from_slice::<T>(&json).map_err(|error| {
            let message = format!("it cannot be read back; is a number NaN or infinite? ({error})");
            <serde_json::Error as serde::ser::Error>::custom(message)
        })?;
    }
    Ok(json)
}
