//! Injected faults: rare but legal paths, and planted bugs.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use madsim::rand::Rng;
use madsim::runtime::Handle;

thread_local! {
    static FAULTS: RefCell<Faults> = const { RefCell::new(Faults::new()) };
}

struct Faults {
    /// The probability that a point is enabled when it is first reached, and the probability with
    /// which an enabled point fires each time.
    everywhere: Option<(f64, f64)>,
    /// The probability with which each known point fires.
    points: BTreeMap<String, f64>,
    fired: BTreeMap<String, u64>,
    planted: BTreeSet<String>,
    reached: BTreeMap<String, u64>,
}

impl Faults {
    const fn new() -> Self {
        Self {
            everywhere: None,
            points: BTreeMap::new(),
            fired: BTreeMap::new(),
            planted: BTreeSet::new(),
            reached: BTreeMap::new(),
        }
    }

    fn chance(&mut self, point: &str) -> f64 {
        if let Some(chance) = self.points.get(point) {
            return *chance;
        }
        let Some((enabled, fires)) = self.everywhere else { return 0.0 };
        let chance = if draw(enabled) { fires } else { 0.0 };
        self.points.insert(point.to_owned(), chance);
        chance
    }
}

fn draw(chance: f64) -> bool {
    chance > 0.0 && madsim::rand::thread_rng().gen_bool(chance.min(1.0))
}

/// Enables each point that has no probability of its own with probability `enabled`, decided once
/// when the point is first reached. An enabled point then fires with probability `fires` each time,
/// so every run has a different mix.
pub fn buggify_everywhere(enabled: f64, fires: f64) {
    FAULTS.with_borrow_mut(|faults| faults.everywhere = Some((enabled, fires)));
}

/// Sets the probability with which one point fires.
pub fn buggify_at(point: &str, chance: f64) {
    FAULTS.with_borrow_mut(|faults| faults.points.insert(point.to_owned(), chance));
}

/// Disables every point, for the time in which the system must recover.
pub fn buggify_nowhere() {
    FAULTS.with_borrow_mut(|faults| {
        faults.everywhere = None;
        faults.points.clear();
    });
}

/// How often each point has fired.
pub fn buggified() -> BTreeMap<String, u64> {
    FAULTS.with_borrow(|faults| faults.fired.clone())
}

/// Plants a bug, from now on.
pub fn plant(bug: &str) {
    FAULTS.with_borrow_mut(|faults| faults.planted.insert(bug.to_owned()));
}

/// Removes a planted bug.
pub fn uproot(bug: &str) {
    FAULTS.with_borrow_mut(|faults| faults.planted.remove(bug));
}

/// Returns how often each planted bug was reached. A bug that no code reaches is misspelt.
pub fn planted_reached() -> BTreeMap<String, u64> {
    FAULTS.with_borrow(|faults| faults.reached.clone())
}

/// Whether something rare but legal is to happen at this point.
pub fn buggify(point: &'static str) -> bool {
    if Handle::try_current().is_err() {
        return false;
    }
    FAULTS.with_borrow_mut(|faults| {
        let chance = faults.chance(point);
        let fires = draw(chance);
        if fires {
            *faults.fired.entry(point.to_owned()).or_default() += 1;
        }
        fires
    })
}

/// Whether this bug is planted.
pub fn planted(bug: &'static str) -> bool {
    FAULTS.with_borrow_mut(|faults| {
        let planted = faults.planted.contains(bug);
        if planted {
            *faults.reached.entry(bug.to_owned()).or_default() += 1;
        }
        planted
    })
}
