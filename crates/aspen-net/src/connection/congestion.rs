//! Congestion control: CUBIC, with a window that is closed while a packet would be dropped here.
//!
//! A connection's task that has received a burst has used up its budget in tokio's cooperative
//! scheduling. The socket then answers "pending", and iroh drops the packet: the window
//! shrinks, and both sides may wait 25 ms for a probe. A task without budget is polled again at
//! once, so the packet can wait for that.

mod queue_limit;
mod random_loss;
mod shared_link;

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use iroh::endpoint::{Controller, ControllerFactory, ControllerMetrics, RttEstimator};
use noq_proto::congestion::CubicConfig;
use tokio::task::coop::has_budget_remaining;

use self::queue_limit::QueueLimit;
use self::random_loss::RandomLoss;
use self::shared_link::SharedLink;

/// Too little for any packet. The library does not expect 0.
const CLOSED_WINDOW_BYTES: u64 = 1;

/// CUBIC's first window, which light traffic never grows. The library's 12 kB would cost a batch of
/// requests several round trips.
const INITIAL_WINDOW_BYTES: u64 = 64 * 1024;

/// Packets are paced as if the window were at least this large. Pacing spreads a window over a
/// round trip, and the window of a lightly used connection never grows, so a batch would be delayed
/// by much of a round trip. The real window still limits the bytes in flight.
const PACING_WINDOW_BYTES_MIN: u64 = 1024 * 1024;

/// A connection that has nothing more to send, and no more than this in flight, is idle.
const IDLE_IN_FLIGHT_BYTES_MAX: u64 = 3_000;

/// Builds the controller of each path.
#[derive(Default)]
pub(super) struct CooperativeCubicFactory {
    link: SharedLink,
}

impl ControllerFactory for CooperativeCubicFactory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let mut config = CubicConfig::default();
        config.initial_window(INITIAL_WINDOW_BYTES);
        Box::new(CooperativeCubic {
            cubic: Arc::new(config).build(now, mtu),
            queue: QueueLimit::new(self.link.clone(), now),
            loss: RandomLoss::new(),
            idle_at: None,
        })
    }
}

/// Passes on the events that CUBIC uses.
#[derive(Debug)]
struct CooperativeCubic {
    cubic: Box<dyn Controller>,
    queue: QueueLimit,
    loss: RandomLoss,
    /// When the connection was last idle, or first answered. The loss of an earlier packet, such as
    /// a handshake to a peer that was down, must not end the slow start of the next transfer.
    idle_at: Option<Instant>,
}

impl Controller for CooperativeCubic {
    fn window(&self) -> u64 {
        if has_budget_remaining() {
            self.cubic.window().min(self.queue.window())
        } else {
            CLOSED_WINDOW_BYTES
        }
    }

    fn on_packet_sent(&mut self, now: Instant, bytes: u16, _packet: u64) {
        self.queue.on_sent(now, bytes.into());
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, is_app_limited: bool, _: Option<u64>) {
        if self.idle_at.is_none() || (is_app_limited && in_flight <= IDLE_IN_FLIGHT_BYTES_MAX) {
            self.idle_at = Some(now);
        }
        self.queue.set_in_flight(now, in_flight);
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        packet: u64,
        is_app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.queue.on_ack(now, now.saturating_duration_since(sent), bytes, is_app_limited);
        self.loss.on_ack(bytes, rtt.get(), rtt.min());
        self.cubic.on_ack(now, sent, bytes, packet, is_app_limited, rtt);
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent: bool,
        is_ecn: bool,
        lost_bytes: u64,
        last_lost: u64,
    ) {
        let was_idle = Some(sent) < self.idle_at;
        if !is_ecn && (was_idle || (!is_persistent && self.loss.tolerates(lost_bytes))) {
            return;
        }
        self.cubic.on_congestion_event(now, sent, is_persistent, is_ecn, lost_bytes, last_lost);
    }

    fn on_spurious_congestion_event(&mut self) {
        self.cubic.on_spurious_congestion_event();
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.cubic.on_mtu_update(mtu);
    }

    fn metrics(&self) -> ControllerMetrics {
        let mut metrics = self.cubic.metrics();
        metrics.congestion_window = metrics.congestion_window.max(PACING_WINDOW_BYTES_MIN);
        metrics
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self {
            cubic: self.cubic.clone_box(),
            queue: self.queue.clone(),
            loss: self.loss.clone(),
            idle_at: self.idle_at,
        })
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::runtime;

    use super::*;

    #[tokio::test]
    async fn a_loss_shrinks_the_window_but_does_not_slow_the_pacing() {
        let now = runtime::now().into_std();
        let mut controller = Arc::new(CooperativeCubicFactory::default()).build(now, 1_200);
        let first = controller.window();
        controller.on_congestion_event(now, now, true, false, 1_200, 0);
        assert!(controller.window() < first);
        assert_eq!(controller.metrics().congestion_window, PACING_WINDOW_BYTES_MIN);
    }

    #[tokio::test]
    async fn lost_handshakes_and_heartbeats_leave_the_window_alone() {
        let mut sent = runtime::now().into_std();
        let mut controller = Arc::new(CooperativeCubicFactory::default()).build(sent, 1_200);
        let first = controller.window();
        let acks = [(20_000, false), (200, true), (200, false)];
        let is_kept = acks.map(|(in_flight, is_app_limited)| {
            let now = sent + std::time::Duration::from_secs(1);
            controller.on_end_acks(now, in_flight, is_app_limited, None);
            controller.on_congestion_event(now, sent, true, false, in_flight, 0);
            sent = now;
            controller.window() == first
        });
        assert_eq!(is_kept, [true, true, false]);
    }

    #[tokio::test]
    async fn the_window_is_closed_until_a_task_without_budget_is_polled_again() {
        let controller =
            Arc::new(CooperativeCubicFactory::default()).build(runtime::now().into_std(), 1_200);
        while has_budget_remaining() {
            assert!(controller.window() > CLOSED_WINDOW_BYTES);
            runtime::cooperate().await;
        }
        assert_eq!(controller.window(), CLOSED_WINDOW_BYTES);
        runtime::cooperate().await;
        assert!(controller.window() > CLOSED_WINDOW_BYTES);
    }
}
