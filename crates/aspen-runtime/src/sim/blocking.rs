//! The simulated time that blocking work takes.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use super::sleep;

/// How often a step that hangs asks for its time again.
const HANG_POLL: Duration = Duration::from_millis(100);

type BlockingTime = Rc<dyn Fn(&str) -> Duration>;

thread_local! {
    static BLOCKING_TIME: RefCell<Option<BlockingTime>> = const { RefCell::new(None) };
}

/// Sets how long each step of blocking work takes. The function is called with the worker's name
/// (`blocking` for work without a worker), in a task of the node that works. Zero costs no time at
/// all, and [`Duration::MAX`] makes the step hang until the function returns another time.
pub fn set_blocking_time(time: impl Fn(&str) -> Duration + 'static) {
    BLOCKING_TIME.set(Some(Rc::new(time)));
}

/// Waits as long as a step of this worker takes.
pub(super) async fn wait(worker: &str) {
    // Called before the await, because the function cannot leave this thread.
    let ask = || BLOCKING_TIME.with_borrow(Clone::clone).map(|time| time(worker));
    loop {
        match ask().unwrap_or_default() {
            Duration::ZERO => return,
            Duration::MAX => sleep::sleep(HANG_POLL).await,
            time => return sleep::sleep(time).await,
        }
    }
}
