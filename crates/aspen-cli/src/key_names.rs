//! Names the keys of collections, whose bytes say nothing to a reader.

use std::sync::Arc;

use aspen_client::Client;
use aspen_client::sharding::partition;
use aspen_client::txn::Database;
use aspen_core::request::contention::ContendedKey;
use aspen_core::{Key, runtime};
use aspen_layers::Namespace;
use aspen_layers::document::Collections;

use crate::cluster_sample::REPORTS_TIMEOUT;

/// Reports show only the most contended keys.
const DESCRIBED_KEYS_MAX: usize = 5;

/// Returns the namespaces in which a key could belong to a directory, whose prefix is its
/// namespace and a tuple-encoded number.
pub(crate) fn possible_namespaces(key: &[u8]) -> impl Iterator<Item = Namespace> {
    let bytes = partition(key);
    let ends = (0..bytes.len()).filter(|at| matches!(bytes[*at], 0x14..=0x1c));
    ends.map_while(|end| Namespace::new(bytes[..end].to_vec()).ok())
}

/// Replaces the first keys by descriptions such as `users: document 17`, where it can find them.
pub(crate) async fn name_contended(client: &Client, contended: &mut [ContendedKey]) {
    let database = Database::new(Arc::new(client.clone()));
    let naming = async {
        for contended in contended.iter_mut().take(DESCRIBED_KEYS_MAX) {
            let Ok(key) = Key::new(contended.key.clone()) else { continue };
            for namespace in possible_namespaces(key.as_bytes()) {
                let collections = Collections::in_namespace(&namespace);
                if let Ok(Some(name)) = collections.describe_key(&database, &key).await {
                    contended.key = name.into();
                    break;
                }
            }
        }
    };
    let _ = runtime::timeout(REPORTS_TIMEOUT, naming).await;
}
