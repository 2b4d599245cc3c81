//! The ages of bases, judged so that a wrong clock does not shorten the retention.
//!
//! Two lower bounds are known, and the greater one counts. One is the monotonic time since this
//! process first saw the base. The other adds up the intervals between later bases. A clock that
//! jumps ahead stretches one interval, and its correction starts a new branch, so the longest
//! interval of each branch is left out.

pub(crate) mod prune;

use std::collections::BTreeMap;
use std::path::PathBuf;

use aspen_core::runtime::{self, Instant};

use super::layout::branch::{BaseName, Branch};

/// When this process first saw each base.
#[derive(Debug, Default)]
pub(crate) struct BaseAges(BTreeMap<PathBuf, Instant>);

impl BaseAges {
    /// Returns the bases that are at least `keep_ms` old, the newest first, each as the index of
    /// its branch and its index in that branch.
    pub(super) fn expired(
        &mut self,
        branches: &[(Branch, Vec<BaseName>)],
        keep_ms: u64,
        base_every_ms: Option<u64>,
    ) -> Vec<(usize, usize)> {
        let (known, now) = (std::mem::take(&mut self.0), runtime::now());
        // Limits the effect of several jumps ahead.
        let interval_ms_max = base_every_ms.map_or(u64::MAX, |every_ms| every_ms.saturating_mul(2));
        let (mut expired, mut age_ms) = (Vec::new(), 0_u64);
        let mut later_ms = runtime::unix_time_ms();
        for (branch, (_, bases)) in branches.iter().enumerate().rev() {
            let mut longest_ms = 0;
            for (place, base) in bases.iter().enumerate().rev() {
                let interval_ms = later_ms.saturating_sub(base.taken_ms).min(interval_ms_max);
                age_ms = age_ms.saturating_add(interval_ms.min(longest_ms));
                (later_ms, longest_ms) = (base.taken_ms, longest_ms.max(interval_ms));
                let seen = known.get(base.path.path()).copied().unwrap_or(now);
                self.0.insert(base.path.path().to_owned(), seen);
                let known_for_ms = now.saturating_duration_since(seen).as_millis() as u64;
                if age_ms.max(known_for_ms) >= keep_ms {
                    expired.push((branch, place));
                }
            }
            // Times in different branches cannot be compared.
            later_ms = 0;
        }
        expired
    }
}
