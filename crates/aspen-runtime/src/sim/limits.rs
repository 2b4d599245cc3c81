//! Small values for limits that a run would otherwise never reach.

use std::cell::Cell;

thread_local! {
    static CHOICE: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Makes about half of the limits small. `choice` selects them; `u64::MAX` selects all.
pub fn shrink_limits(choice: u64) {
    CHOICE.set(Some(choice));
}

/// Returns the value of a limit in this run. It draws no random number.
pub fn limit(name: &'static str, usual: usize, small: usize) -> usize {
    let bit = || name.bytes().fold(0, |hash, byte| (hash * 31 + u32::from(byte)) % 61);
    if CHOICE.get().is_some_and(|choice| choice >> bit() & 1 == 1) { small } else { usual }
}
