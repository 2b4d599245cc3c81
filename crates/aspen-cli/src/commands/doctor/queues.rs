//! The check for dead letters.

use std::sync::Arc;

use aspen_client::Client;
use aspen_core::runtime;
use aspen_layers::coordination::{Coordinator, QueueOptions};
use futures_util::{StreamExt, stream};

use super::finding::Finding;
use super::finding::Severity::Note;
use crate::cluster_sample::REPORTS_TIMEOUT;
use crate::text;

const QUEUES_NAMED_MAX: usize = 5;

/// The requests of this many queues share their round trips.
const EXAMINED_AT_ONCE: usize = 128;

/// Looks at the queues of the default namespace. Other checks report why it cannot.
pub(super) async fn examine(client: &Client) -> Option<Finding> {
    let coordinator = &Coordinator::new(Arc::new(client.clone()));
    let search = async {
        let counts = stream::iter(coordinator.queue_names().await.ok()?).map(|name| async move {
            let queue = coordinator.queue(&name, QueueOptions::default()).ok()?;
            let dead = queue.dead_letter_count().await.ok().filter(|dead| *dead > 0)?;
            Some(format!("{dead} in \"{}\"", text::excerpt(&name, 120)))
        });
        let found = counts.buffered(EXAMINED_AT_ONCE).filter_map(std::future::ready);
        Some(found.collect::<Vec<_>>().await)
    };
    let mut found = runtime::timeout(REPORTS_TIMEOUT, search).await.ok()??;
    if found.len() > QUEUES_NAMED_MAX {
        let others = found.split_off(QUEUES_NAMED_MAX).len();
        found.push(format!("and some in {others} more"));
    }
    let action = "`aspen queue peek NAME --dead --details` shows why they failed; then use \
                  `aspen queue retry` or `aspen queue discard`";
    let problem = format!("queues have dead letters: {}", found.join(", "));
    (!found.is_empty()).then(|| Note.of("dead_letters", problem, action))
}
