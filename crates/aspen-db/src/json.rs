//! JSON that can be read back.

use aspen_layers::number::check_json_numbers;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Serializes a value, unless the result would not deserialize as `T`: JSON turns NaN and infinity
/// into null. It also refuses a number that other programs could not parse.
pub(crate) fn encode<T: DeserializeOwned>(
    value: &(impl Serialize + ?Sized),
) -> serde_json::Result<Vec<u8>> {
    let json = serde_json::to_vec(value)?;
    check_json_numbers(&json).map_err(<serde_json::Error as serde::ser::Error>::custom)?;
    if json.windows(4).any(|text| text == b"null") {
        aspen_layers::check_finite(value)?;
        serde_json::from_slice::<T>(&json).map_err(|error| {
            <serde_json::Error as serde::ser::Error>::custom(format!(
                "it cannot be read back: {error}"
            ))
        })?;
    }
    Ok(json)
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::*;

    /// A raw value writes a number as it is, as `arbitrary_precision` does.
    #[test]
    fn a_number_beyond_a_float_is_refused() {
        let encoded = |text: &str| encode::<Box<RawValue>>(&RawValue::from_string(text.into())?);
        assert_eq!(encoded("[1e300]").unwrap(), b"[1e300]");
        assert!(encoded("[1e400]").unwrap_err().to_string().contains("1e400 is too large"));
    }
}
