//! The last bytes before a position in an input.

/// How many bytes are kept.
const TAIL_BYTES: usize = 32;

/// The last bytes before a position, by which the input is recognised later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tail {
    bytes: [u8; TAIL_BYTES],
    len: usize,
}

impl Tail {
    /// Moves the position behind more bytes.
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        let new = &bytes[bytes.len().saturating_sub(TAIL_BYTES)..];
        let kept = self.len.min(TAIL_BYTES - new.len());
        self.bytes.copy_within(self.len - kept..self.len, 0);
        self.bytes[kept..kept + new.len()].copy_from_slice(new);
        self.len = kept + new.len();
    }

    /// The bytes.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tail_is_the_end_of_all_that_passed() {
        let all: Vec<u8> = (0..100).collect();
        for step in [1, 7, 31, 32, 33, 100] {
            let mut tail = Tail::default();
            for (number, part) in all.chunks(step).enumerate() {
                tail.extend(part);
                let end = all.len().min((number + 1) * step);
                assert_eq!(tail.as_bytes(), &all[end.saturating_sub(TAIL_BYTES)..end]);
            }
        }
    }
}
