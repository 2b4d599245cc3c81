//! Congestion control: CUBIC, with a window that is closed while a packet would be dropped here.
//!
//! A connection's task that has received a burst has used up its budget in tokio's cooperative
//! scheduling. The socket then answers "pending", and iroh 1.4 drops the packet: the window
//! shrinks, and both sides may wait 25 ms for a probe. A task without budget is polled again at
//! once, so the packet can wait for that.

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use iroh::endpoint::{Controller, ControllerFactory, ControllerMetrics, RttEstimator};
use noq_proto::congestion::CubicConfig;
use tokio::task::coop::has_budget_remaining;

/// Too little for any packet. The library does not expect 0.
const CLOSED_WINDOW_BYTES: u64 = 1;

/// Builds the controller of each path.
pub(super) struct CooperativeCubicFactory;

impl ControllerFactory for CooperativeCubicFactory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(CooperativeCubic(Arc::new(CubicConfig::default()).build(now, mtu)))
    }
}

/// Passes on the events that CUBIC uses.
#[derive(Debug)]
struct CooperativeCubic(Box<dyn Controller>);

impl Controller for CooperativeCubic {
    fn window(&self) -> u64 {
        if has_budget_remaining() { self.0.window() } else { CLOSED_WINDOW_BYTES }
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
        self.0.on_ack(now, sent, bytes, packet, is_app_limited, rtt);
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
        self.0.on_congestion_event(now, sent, is_persistent, is_ecn, lost_bytes, last_lost);
    }

    fn on_spurious_congestion_event(&mut self) {
        self.0.on_spurious_congestion_event();
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.0.on_mtu_update(mtu);
    }

    fn metrics(&self) -> ControllerMetrics {
        self.0.metrics()
    }

    fn initial_window(&self) -> u64 {
        self.0.initial_window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self(self.0.clone_box()))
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
    async fn the_window_is_closed_until_a_task_without_budget_is_polled_again() {
        let controller = Arc::new(CooperativeCubicFactory).build(runtime::now().into_std(), 1_200);
        while has_budget_remaining() {
            assert_eq!(controller.window(), controller.initial_window());
            runtime::cooperate().await;
        }
        assert_eq!(controller.window(), CLOSED_WINDOW_BYTES);
        runtime::cooperate().await;
        assert_eq!(controller.window(), controller.initial_window());
    }
}
