//! Arguments of `aspen queue`.

use std::ffi::OsString;
use std::time::Duration;

use aspen_layers::coordination::MessageRef;
use clap::Subcommand;

use super::parse_duration;

/// The most messages that `queue peek` prints.
pub(crate) const PEEKED_MAX: u32 = 10_000;

#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    /// List queues with their depth, dead letters, and the age of the oldest ready message.
    List,
    /// Print the oldest ready messages, and leave them in the queue.
    Peek {
        /// The queue name.
        name: OsString,
        /// Print dead letters instead.
        #[arg(long)]
        dead: bool,
        /// Print the messages that wait for a delay or backoff instead.
        #[arg(long, conflicts_with = "dead")]
        delayed: bool,
        /// Also print why a dead letter failed, or the reference that `cancel` takes.
        #[arg(long)]
        details: bool,
        /// Maximum number of messages (default: all, or 10 on a terminal).
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(PEEKED_MAX)))]
        limit: Option<u32>,
    },
    /// Send a message and print its id.
    Send {
        /// The queue name.
        name: OsString,
        /// The message, or `-` to read it verbatim from standard input.
        #[arg(allow_negative_numbers = true)]
        body: OsString,
        /// Deliver it after this time, such as 5m. It has no id until then.
        #[arg(long, value_parser = parse_duration)]
        delay: Option<Duration>,
    },
    /// Put dead letters back into the queue. Exits with 3 if an id is not a dead letter.
    Retry {
        /// The queue name.
        name: OsString,
        /// The message ids, as printed by `peek --dead`.
        #[arg(required_unless_present = "all")]
        ids: Vec<u64>,
        /// Retry all dead letters.
        #[arg(long, conflicts_with = "ids")]
        all: bool,
    },
    /// Delete dead letters. Exits with 3 if an id is not a dead letter.
    Discard {
        /// The queue name.
        name: OsString,
        /// The message ids, as printed by `peek --dead`.
        #[arg(required_unless_present = "all")]
        ids: Vec<u64>,
        /// Delete all dead letters.
        #[arg(long, conflicts_with = "ids")]
        all: bool,
    },
    /// Delete waiting messages. Exits with 3 if one is not waiting.
    Cancel {
        /// The queue name.
        name: OsString,
        /// The ids or references, as printed by `send` and `peek --details`.
        #[arg(required = true)]
        messages: Vec<MessageRef>,
    },
    /// Delete all waiting and delayed messages. Dead letters and messages in flight stay.
    Purge {
        /// The queue name.
        name: OsString,
    },
    /// Delete a queue with all its messages.
    Drop {
        /// The queue name.
        name: OsString,
    },
}
