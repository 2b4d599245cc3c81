//! The token of a document. It holds a hash, because a large document has no single revision.

use aspen_client::txn::Transaction;
use aspen_core::ClusterId;
use aspen_layers::Namespace;
use aspen_layers::document::{Collection, Document, DocumentId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::collections::OpenCollections;
use crate::call::Call;
use crate::opaque;
use crate::problem::{Code, Result};

const KIND: &str = "document token";

/// `None` for an absent document.
type ContentHash = Option<[u8; 32]>;

#[derive(Serialize, Deserialize)]
pub(super) struct DocumentToken {
    cluster: ClusterId,
    namespace: Bytes,
    collection: String,
    id: String,
    content: ContentHash,
}

pub(super) struct DocumentRead {
    documents: Collection,
    id: DocumentId,
    content: ContentHash,
}

fn content_hash(found: Option<&Document>) -> ContentHash {
    found.map(|document| blake3::hash(document.text().as_bytes()).into())
}

impl DocumentToken {
    pub(super) fn encode(call: &Call, id: &DocumentId, found: Option<&Document>) -> Result<String> {
        let token = Self {
            cluster: call.caller.ticket.cluster,
            namespace: call.namespace.join(""),
            collection: call.params.required("name")?.to_owned(),
            id: id.as_str().to_owned(),
            content: content_hash(found),
        };
        opaque::encode(KIND, &token)
    }

    /// Returns `None` for any other kind of token.
    pub(super) fn decode(text: &str) -> Option<Self> {
        opaque::decode(KIND, text).ok()
    }

    pub(super) async fn open(
        self,
        call: &Call,
        collections: &mut OpenCollections,
    ) -> Result<DocumentRead> {
        if self.cluster != call.caller.ticket.cluster {
            return Err(Code::TokenExpired.because("a token is from another cluster; read again"));
        }
        let namespace = Namespace::new(self.namespace)?;
        let documents = collections.open(call, &namespace, &self.collection).await?;
        Ok(DocumentRead {
            documents,
            id: DocumentId::new(self.id.as_str())?,
            content: self.content,
        })
    }
}

impl DocumentRead {
    pub(super) async fn require_current(&self, tx: &Transaction) -> Result<()> {
        if content_hash(self.documents.get(tx, &self.id).await?.as_ref()) == self.content {
            return Ok(());
        }
        Err(Code::Conflict.because(format!("document {} has changed; read it again", self.id)))
    }
}
