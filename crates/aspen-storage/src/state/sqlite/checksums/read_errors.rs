//! Tells a bad sector from an outage. Both fail reads with `EIO`, but only the first is damage.

use std::time::Duration;

use super::page::PAGE_BYTES;
use crate::state::sqlite::files::sleep;

/// How long a place must stay unreadable, while others are readable, to count as damaged.
const PATIENCE: Duration =
    if cfg!(any(test, madsim)) { Duration::ZERO } else { Duration::from_secs(10) };

const RETRIES: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The read has succeeded after all.
    Passed,
    /// Nothing can be read, which says nothing about the data.
    Outage,
    BadSector,
}

/// Returns an offset in another sector, near the start of a file.
pub(super) fn elsewhere(offset: u64) -> u64 {
    if offset < 2 * PAGE_BYTES as u64 { 4 * PAGE_BYTES as u64 } else { 0 }
}

/// Repeats a read that has failed, for as long as other places of its file can be read. Both
/// functions return whether they succeeded.
pub(super) fn judge(mut read: impl FnMut() -> bool, read_elsewhere: impl Fn() -> bool) -> Verdict {
    if aspen_core::runtime::planted("read-error-is-damage") {
        return Verdict::BadSector;
    }
    for _ in 0..RETRIES {
        if !read_elsewhere() {
            return Verdict::Outage;
        }
        sleep(PATIENCE / RETRIES);
        if read() {
            return Verdict::Passed;
        }
    }
    Verdict::BadSector
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_failure_beside_readable_places_is_a_bad_sector() {
        let mut results = [false, false, true].into_iter();
        assert_eq!(judge(|| results.next() == Some(true), || true), Verdict::Passed);
        assert_eq!(judge(|| false, || false), Verdict::Outage);
        assert_eq!(judge(|| false, || true), Verdict::BadSector);
    }
}
