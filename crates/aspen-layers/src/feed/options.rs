//! The options of a feed: its start, and what its changes include.

use super::FeedPosition;

/// The options of a change feed. By default, it delivers the changes that are made from now on.
#[derive(Clone, Debug, Default)]
pub struct FeedOptions {
    pub(crate) after: Option<FeedPosition>,
    pub(super) initial: bool,
    pub(super) previous: bool,
}

impl FeedOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Resumes after a saved position, if there is one.
    #[must_use]
    pub fn after(self, position: Option<&FeedPosition>) -> Self {
        Self { after: position.cloned(), ..self }
    }

    /// Unless the feed resumes, first delivers all that exists, as if it had just been created.
    ///
    /// This *initial copy* may take longer than the history is kept, and resumes at any of its
    /// positions, because the changes to what it has delivered come in between its pages. See
    /// [`FeedPosition::is_copying`].
    #[must_use]
    pub fn initial(self, initial: bool) -> Self {
        Self { initial, ..self }
    }

    /// Includes the previous value in each change.
    #[must_use]
    pub fn previous(self, previous: bool) -> Self {
        Self { previous, ..self }
    }
}
