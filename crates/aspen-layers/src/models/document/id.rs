//! Ids of documents.

use std::fmt;

use aspen_core::runtime;

use super::DocumentError;
use crate::tuple::Uuid;

/// The longest id, in bytes: the key of an index entry contains the id and the indexed values.
pub const DOCUMENT_ID_BYTES_MAX: usize = 512;

const _: () = assert!(DOCUMENT_ID_BYTES_MAX * 8 <= aspen_core::KEY_BYTES_MAX);

/// The id of a document in its collection: 1 to [`DOCUMENT_ID_BYTES_MAX`] bytes of UTF-8 text
/// without control characters. Ids sort by their bytes, and so do the documents of a collection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DocumentId(String);

impl DocumentId {
    /// Creates an id from a string.
    ///
    /// # Errors
    /// [`DocumentError::InvalidId`] when it is empty, too long or contains a control character.
    pub fn new(text: impl Into<String>) -> Result<Self, DocumentError> {
        Self::checked(text.into()).map_err(|(_, problem)| DocumentError::InvalidId { problem })
    }

    /// The id of a stored record.
    pub(crate) fn stored(text: String) -> Result<Self, DocumentError> {
        Self::checked(text).map_err(|(text, problem)| {
            DocumentError::corrupt(
                format!("document {text:?}"),
                DocumentError::InvalidId { problem },
            )
        })
    }

    /// The id, or the text and its problem.
    fn checked(text: String) -> Result<Self, (String, String)> {
        let problem = match text.len() {
            0 => "it is empty".to_owned(),
            len if len > DOCUMENT_ID_BYTES_MAX => format!(
                "{len} bytes exceed the limit of {DOCUMENT_ID_BYTES_MAX} bytes \
                 (DOCUMENT_ID_BYTES_MAX)"
            ),
            _ if text.chars().any(char::is_control) => "it contains a control character".to_owned(),
            _ => return Ok(Self(text)),
        };
        Err((text, problem))
    }

    /// Generates a version 7 UUID (RFC 9562, section 5.7) in text form. It sorts after ids
    /// generated in earlier milliseconds, according to this process's wall clock.
    pub fn generate() -> Self {
        let mut bytes: [u8; 16] = runtime::random_bytes();
        let [_, _, time @ ..] = runtime::unix_time_ms().to_be_bytes();
        bytes[..time.len()].copy_from_slice(&time);
        bytes[6] = (bytes[6] & 0x0f) | 0x70;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        Self(Uuid::from_bytes(bytes).to_string())
    }

    /// The key of its record.
    pub(crate) fn key(&self) -> (String,) {
        (self.0.clone(),)
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for DocumentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<&str> for DocumentId {
    type Error = DocumentError;
    fn try_from(text: &str) -> Result<Self, DocumentError> {
        Self::new(text)
    }
}

impl std::str::FromStr for DocumentId {
    type Err = DocumentError;
    fn from_str(text: &str) -> Result<Self, DocumentError> {
        Self::new(text)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_id_is_a_uuid_of_version_7_with_the_time_in_front() {
        let before = runtime::unix_time_ms();
        let id = DocumentId::generate();
        let after = runtime::unix_time_ms();
        let digits: String = id.as_str().split('-').collect();
        let lens: Vec<usize> = id.as_str().split('-').map(str::len).collect();
        assert_eq!(lens, [8, 4, 4, 4, 12]);
        let time = u64::from_str_radix(&digits[..12], 16).unwrap();
        assert!((before..=after).contains(&time));
        assert_eq!(&digits[12..13], "7");
        assert!("89ab".contains(&digits[16..17]));
        assert_ne!(id, DocumentId::generate());
    }

    #[test]
    fn ids_have_limits() {
        for (text, part) in
            [(String::new(), "empty"), ("a\0".to_owned(), "control"), ("x".repeat(513), "MAX")]
        {
            let error = DocumentId::new(text).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
        assert!(DocumentId::new("x".repeat(512)).is_ok());
        assert!(DocumentId::new("grün/7").is_ok());
    }
}
