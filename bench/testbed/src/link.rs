//! A host's uplink, which loses and paces its packets.

use std::hash::{DefaultHasher, Hasher};
use std::time::{Duration, Instant};

/// A packet that would wait longer for the link is dropped, as by a router with a full buffer.
const BUFFER_TIME: Duration = Duration::from_millis(100);

/// The faults of every link.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct LinkFaults {
    pub loss_percent: f64,
    /// 0 is unlimited.
    pub mbit_per_s: u64,
}

pub struct Uplink {
    busy_until: Instant,
    random: DefaultHasher,
}

impl Uplink {
    pub fn new(seed: usize) -> Self {
        let mut random = DefaultHasher::new();
        random.write_usize(seed);
        Self { busy_until: Instant::now(), random }
    }

    /// Returns when a packet has left the link, or `None` if it is lost.
    pub fn send(&mut self, bytes: usize, now: Instant, faults: LinkFaults) -> Option<Instant> {
        if self.busy_until > now + BUFFER_TIME {
            return None;
        }
        let nanos = (bytes as u64 * 8_000).checked_div(faults.mbit_per_s).unwrap_or(0);
        self.busy_until = self.busy_until.max(now) + Duration::from_nanos(nanos);
        self.random.write_usize(bytes);
        let percent = self.random.finish() as f64 / u64::MAX as f64 * 100.0;
        (percent >= faults.loss_percent).then_some(self.busy_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_cut_by_loss_and_by_the_buffer() {
        let delivered = |loss_percent, mbit_per_s| {
            let (mut link, now) = (Uplink::new(1), Instant::now());
            let faults = LinkFaults { loss_percent, mbit_per_s };
            (0..100_000).filter_map(|_| link.send(1_000, now, faults)).count()
        };
        assert_eq!((delivered(0.0, 0), delivered(0.0, 8)), (100_000, 101));
        assert!((98_700..99_300).contains(&delivered(1.0, 0)));
    }
}
