//! One replica's part in a comparison: a digest right after the entry that names the round.
//!
//! The leader announces a round before it proposes that entry. So entries are inspected only while
//! one is expected, and a replica that replays its log takes no digests.

use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_core::request::integrity::Pace;
use aspen_core::runtime::{self, Instant};
use aspen_core::{InternalCommand, LogIndex};
use aspen_storage::state::apply::log_batch;
use aspen_storage::state::{CopyId, DigestScan, StateDigest};
use aspen_storage::{StateError, StateMachine};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::adapter::types::{Payload, RaftEntry};

/// How long a round lasts without a message from its leader.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// How many times as long as its last step a background scan pauses: it takes 4 % of one core.
const PAUSE_PER_STEP: u32 = 24;

/// Keeps a scan at about 1 MB/s if its steps wait for something else.
const STEP_PAUSE_MAX: Duration = Duration::from_millis(400);

/// A message from the leader that runs a round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum DigestMessage {
    Expect {
        round: u64,
        pace: Pace,
        version: u32,
    },
    Poll {
        round: u64,
    },
    /// A majority of the voters has another digest.
    Differs {
        round: u64,
    },
    /// Every replica has the same digest.
    Confirmed {
        round: u64,
    },
    /// This replica has the digest of a majority that has overruled another.
    Upheld {
        round: u64,
    },
    /// The digests differ, and none has such a majority.
    Disputed {
        round: u64,
    },
}

/// The response to every [`DigestMessage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DigestProgress {
    Expected,
    Running,
    Done { index: LogIndex, digest: StateDigest, is_copy: bool },
    Damaged(String),
    Failed(String),
}

/// The latest round of a replica.
pub(crate) struct DigestRounds(Mutex<Rounds>);

struct Rounds {
    current: Option<Round>,
    /// When this process last completed a digest, in Unix milliseconds.
    digested_ms: Option<u64>,
}

struct Round {
    id: u64,
    pace: Pace,
    /// Whether no other replica's digest is compared with this one.
    is_alone: bool,
    progress: DigestProgress,
    abandoned_at: Instant,
    /// The unconfirmed copy that the digest is of.
    copy: Option<CopyId>,
}

impl Default for DigestRounds {
    fn default() -> Self {
        Self(Mutex::new(Rounds { current: None, digested_ms: None }))
    }
}

impl DigestRounds {
    pub(crate) fn handle(
        &self,
        state: &Arc<dyn StateMachine>,
        message: &DigestMessage,
    ) -> DigestProgress {
        if let Some(reason) = state.integrity().damage() {
            return DigestProgress::Damaged(reason);
        }
        let abandoned_at = runtime::now() + ABANDONED_AFTER;
        let (DigestMessage::Expect { round: id, .. }
        | DigestMessage::Poll { round: id }
        | DigestMessage::Differs { round: id }
        | DigestMessage::Confirmed { round: id }
        | DigestMessage::Upheld { round: id }
        | DigestMessage::Disputed { round: id }) = *message;
        if let DigestMessage::Expect { pace, version, .. } = *message {
            if version != StateDigest::VERSION {
                return DigestProgress::Failed("it uses a different digest version".to_owned());
            }
            let (progress, current) = (DigestProgress::Expected, &mut self.0.lock().current);
            if current.as_ref().is_none_or(|round| round.id != id) {
                let (is_alone, copy) = (false, None);
                *current = Some(Round { id, pace, is_alone, progress, abandoned_at, copy });
            }
        }
        let progress = self.with_round(id, |round| {
            round.abandoned_at = abandoned_at;
            round.progress.clone()
        });
        if let Some(DigestProgress::Done { index, .. }) = progress {
            let copy = self.with_round(id, |round| round.copy).flatten();
            accept_verdict(state, message, index, copy);
        }
        let lost = "it was reopened, or another comparison has started";
        progress.unwrap_or_else(|| DigestProgress::Failed(lost.to_owned()))
    }

    /// Lets an expected round in the background continue the scan of an earlier process.
    pub(crate) fn note_alone(&self, id: u64) {
        self.with_round(id, |round| round.is_alone = true);
    }

    pub(crate) fn digested_ms(&self) -> Option<u64> {
        self.0.lock().digested_ms
    }

    fn with_round<T>(&self, id: u64, look: impl FnOnce(&mut Round) -> T) -> Option<T> {
        self.0.lock().current.as_mut().filter(|round| round.id == id).map(look)
    }

    /// Returns the expected round and the position of its entry, if that is among `entries`.
    pub(crate) fn find<'e>(
        &self,
        mut entries: impl Iterator<Item = &'e RaftEntry>,
    ) -> Option<(u64, usize)> {
        let is_expected = |it: &&Round| {
            it.progress == DigestProgress::Expected && runtime::now() < it.abandoned_at
        };
        let round = self.0.lock().current.as_ref().filter(is_expected)?.id;
        let names_round = |entry: &RaftEntry| {
            let Payload::Normal(batch) = &entry.payload else { return false };
            let digest = InternalCommand::Digest { round }.into();
            log_batch::decode(&batch.bytes).is_ok_and(|batch| batch.proposals.contains(&digest))
        };
        Some((round, entries.position(names_round)?))
    }

    /// Starts the digest. Nothing may be applied until this returns.
    pub(crate) async fn start(self: &Arc<Self>, id: u64, state: &dyn StateMachine) {
        let index = state.applied().position.map_or(LogIndex::new(0), |position| position.index);
        // At the start, or each short-lived process would repeat a comparison that outlasts it.
        state.files().upkeep().inspect(|upkeep| upkeep.note_verified());
        state.files().save_upkeep();
        let resumes = self.with_round(id, |it| it.is_alone && it.pace == Pace::Background);
        let scan = state.integrity().begin_digest().await;
        let scan = if resumes == Some(true) { scan.map(DigestScan::resumable) } else { scan };
        let copy = state.integrity().unconfirmed_copy();
        self.with_round(id, |round| (round.progress, round.copy) = (DigestProgress::Running, copy));
        let rounds = Arc::downgrade(self);
        runtime::spawn(async move {
            let progress = match async { run(scan?, &rounds, id).await }.await {
                Ok(digest) => DigestProgress::Done { index, digest, is_copy: copy.is_some() },
                Err(error) => DigestProgress::Failed(error.to_string()),
            };
            let Some(rounds) = rounds.upgrade() else { return };
            if matches!(progress, DigestProgress::Done { .. }) {
                rounds.0.lock().digested_ms = Some(runtime::unix_time_ms());
            }
            rounds.with_round(id, |round| round.progress = progress);
        });
    }
}

/// Acts on the leader's verdict about the digest that a state had at `index`.
fn accept_verdict(
    state: &Arc<dyn StateMachine>,
    message: &DigestMessage,
    index: LogIndex,
    copy: Option<CopyId>,
) {
    let (is_disputed, confirmed) = match message {
        DigestMessage::Expect { .. } | DigestMessage::Poll { .. } => return,
        DigestMessage::Differs { .. } => {
            state
                .integrity()
                .mark_damaged(&format!("it differs from the other replicas at index {index}"));
            (false, None)
        }
        DigestMessage::Confirmed { .. } => (false, copy),
        DigestMessage::Upheld { .. } => (false, None),
        DigestMessage::Disputed { .. } => (true, None),
    };
    let state = state.clone();
    runtime::spawn(async move {
        if let Err(error) = state.integrity().set_disputed(is_disputed).await {
            tracing::warn!(%error, "failed to record the result of a comparison");
        }
        if let Some(copy) = confirmed {
            // After a failure the state remains a copy, and is compared again.
            let _ = state.integrity().confirm_copy(copy).await;
        }
    });
}

async fn run(
    mut scan: DigestScan,
    rounds: &Weak<DigestRounds>,
    id: u64,
) -> Result<StateDigest, StateError> {
    loop {
        let began = runtime::now();
        let wanted = |round: &mut Round| (began < round.abandoned_at).then_some(round.pace);
        let pace = rounds.upgrade().and_then(|rounds| rounds.with_round(id, wanted)).flatten();
        let pace =
            pace.ok_or_else(|| StateError::Stopped("the digest is no longer needed".to_owned()))?;
        if let Some(digest) = scan.step().await? {
            return Ok(digest);
        }
        if pace == Pace::Background && !scan.is_urgent() {
            let took = runtime::now().saturating_duration_since(began);
            runtime::sleep((took * PAUSE_PER_STEP).min(STEP_PAUSE_MAX)).await;
        }
    }
}
