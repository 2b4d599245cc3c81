//! Refusals of requests, each in the form of its answer.

use aspen_core::{
    ClientRequest, ClientResponse, ControlError, Moved, ReadError, Revision, WriteFailure,
};

/// The reason why a request is not executed.
pub(super) enum Refusal {
    /// The caller lacks the right.
    Denied(String),
    /// This node does not belong to the cluster. Its state is soon out of date, and it does not
    /// learn of that; the caller tries another node.
    NoMember(String),
    /// This node's registry is too old to judge the request.
    Behind(String),
    /// The caller has too much in flight, and may retry.
    Overloaded(String),
    /// The group's replicas differ, and it is unknown which are right.
    Disputed(String),
    /// The keys are in another group.
    Moved(Moved),
    /// The history that is asked for is gone.
    Compacted {
        /// The oldest revision that can still be read.
        horizon: Revision,
    },
}

impl Refusal {
    pub(super) fn answer(self, request: &ClientRequest) -> ClientResponse {
        let (read, write, control) = match self {
            Self::Denied(why) => (
                ReadError::Denied(why.clone()),
                WriteFailure::Denied(why.clone()),
                ControlError::Denied(why),
            ),
            Self::NoMember(why) | Self::Behind(why) | Self::Disputed(why) => (
                ReadError::Unavailable(why.clone()),
                WriteFailure::Unavailable(why.clone()),
                ControlError::Unavailable(why),
            ),
            Self::Overloaded(why) => (
                ReadError::Overloaded(why.clone()),
                WriteFailure::Overloaded(why.clone()),
                ControlError::Unavailable(why),
            ),
            Self::Moved(moved) => (
                ReadError::Moved(moved),
                WriteFailure::Moved(moved),
                ControlError::Unavailable(moved.to_string()),
            ),
            Self::Compacted { horizon } => {
                let gone = ReadError::Compacted { requested: Revision::ZERO, horizon };
                let why = gone.to_string();
                (gone, WriteFailure::Unavailable(why.clone()), ControlError::Unavailable(why))
            }
        };
        request.refusal(read, write, control)
    }
}
