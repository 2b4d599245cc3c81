//! An authenticated request, as handlers see it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::txn::Database;
use aspen_client::{Client, ShardClient};
use aspen_core::runtime::memory::Permit;
use aspen_core::{InvalidRequest, KeyValueStore, VALUE_BYTES_MAX, Value, runtime};
use aspen_layers::Namespace;
use aspen_layers::coordination::Coordinator;
use axum::body::Body;
use axum::http::request::Parts;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use crate::Server;
use crate::body::{self, JSON_SIZE, SizeLimit};
use crate::clients::Caller;
use crate::idempotency::Idempotency;
use crate::params::Params;
use crate::problem::{Code, Result, invalid};
use crate::routes::Route;
use crate::snapshot::Snapshot;

/// A body that takes longer counts as an upload.
const UPLOAD_THRESHOLD: Duration = Duration::from_millis(250);

pub(crate) struct Call {
    pub(crate) server: Arc<Server>,
    pub(crate) caller: Arc<Caller>,
    pub(crate) params: Params,
    pub(crate) namespace: Namespace,
    pub(crate) snapshot: Option<Arc<Snapshot>>,
    /// Reads the snapshot if the request names one.
    database: Database,
    pub(crate) head: Parts,
    pub(crate) idempotency: Option<Idempotency>,
    /// The mutex only makes the call `Sync`.
    body: Mutex<Body>,
    received: Option<Bytes>,
    memory: Permit,
    /// Counts it among the requests, the waits or the uploads.
    permit: Option<Permit>,
}

impl Call {
    pub(crate) fn new(
        server: Arc<Server>,
        caller: Arc<Caller>,
        route: &Route,
        head: Parts,
        body: Body,
    ) -> Result<Self> {
        route.check_headers(&head.headers)?;
        let params = Params::parse(route.path, route.query, &head.uri)?;
        let namespace = params.bytes("namespace").map(Namespace::new).transpose()?;
        let namespace = namespace.unwrap_or_else(|| server.namespace.clone());
        // A feed reconnects with its first URL, whose snapshot may have expired.
        let is_resumed =
            head.uri.path().starts_with("/v1/watch/") && head.headers.contains_key("last-event-id");
        let snapshot = if is_resumed { None } else { Snapshot::of_request(&caller, &params)? };
        let database = match &snapshot {
            Some(snapshot) => Database::new(snapshot.clone()),
            None => caller.database.clone(),
        };
        if caller.limits.is_crowded() {
            caller.client.shed_stalled_requests();
        }
        let memory = caller.limits.memory.budget.empty_permit();
        let (body, permit) = (Mutex::new(body), Some(caller.limits.requests.take(1)?));
        Ok(Self {
            server,
            caller,
            params,
            namespace,
            snapshot,
            database,
            head,
            idempotency: None,
            body,
            received: None,
            memory,
            permit,
        })
    }

    /// Makes room for another request if this one may wait.
    pub(crate) fn may_wait(&mut self, time: Duration) -> Result<()> {
        if !time.is_zero() {
            self.permit = Some(self.caller.limits.waits.take(1)?);
        }
        Ok(())
    }

    pub(crate) fn client(&self) -> &Client {
        &self.caller.client
    }

    pub(crate) fn database(&self) -> &Database {
        &self.database
    }

    pub(crate) fn coordinator(&self) -> Coordinator {
        self.caller.coordinator.clone().in_namespace(&self.namespace)
    }

    /// Returns the etcd keyspace if the request selects it.
    pub(crate) async fn etcd(&self) -> Result<Option<ShardClient>> {
        if !self.params.flag("etcd")? {
            return Ok(None);
        }
        let keyspace = Box::pin(self.client().etcd_keyspace()).await?;
        keyspace.map(Some).ok_or_else(|| Code::NotFound.because("the cluster has no etcd keyspace"))
    }

    /// Returns the keyspace that the request reads.
    pub(crate) async fn store(&self) -> Result<Arc<dyn KeyValueStore>> {
        Ok(match self.etcd().await? {
            Some(etcd) => Arc::new(etcd),
            None => self.database().store().clone(),
        })
    }

    pub(crate) fn header(&self, name: &'static str) -> Result<Option<&str>> {
        let mut values = self.head.headers.get_all(name).iter();
        match (values.next().map(|value| value.to_str()).transpose(), values.next()) {
            (Ok(value), None) => Ok(value),
            _ => Err(invalid(name, "expected a single header in ASCII")),
        }
    }

    /// Receives the body as a value, byte for byte.
    pub(crate) async fn value(&mut self) -> Result<Value> {
        let bytes = self.receive(("VALUE_BYTES_MAX", VALUE_BYTES_MAX)).await?;
        Ok(Value::new(bytes).map_err(InvalidRequest::from)?)
    }

    /// Receives the body as JSON, whatever its content type: `curl -d` declares a form.
    pub(crate) async fn json(&mut self) -> Result<Json> {
        let text = self.receive(JSON_SIZE).await?;
        body::parse(text, &self.caller.limits.memory, &mut self.memory).await
    }

    /// Receives a JSON object. An empty body stands for an empty object.
    pub(crate) async fn arguments(&mut self) -> Result<Json> {
        let text = self.receive(JSON_SIZE).await?;
        if text.is_empty() {
            return Ok(json!({}));
        }
        let mut json = body::parse(text, &self.caller.limits.memory, &mut self.memory).await?;
        let fields =
            json.as_object_mut().ok_or_else(|| invalid("the body", "expected an object"))?;
        // Responses use null for "no cursor", so a paging loop can start with it.
        fields.retain(|name, value| name != "cursor" || !value.is_null());
        Ok(json)
    }

    /// Receives the body before the handler asks for it.
    pub(crate) async fn receive_early(&mut self) -> Result<Bytes> {
        let bytes = self.receive(JSON_SIZE).await?;
        Ok(self.received.insert(bytes).clone())
    }

    async fn receive(&mut self, limit: SizeLimit) -> Result<Bytes> {
        if let Some(bytes) = self.received.take() {
            return body::check(limit, bytes.len()).map(|()| bytes);
        }
        let (body, limits) = (std::mem::take(self.body.get_mut()), &self.caller.limits);
        // Stalled uploads must not keep out other requests, such as renewals.
        self.permit = None;
        let mut receiving = pin!(body::receive(body, limit, &limits.memory));
        let (bytes, permit) = match runtime::timeout(UPLOAD_THRESHOLD, receiving.as_mut()).await {
            Ok(received) => received?,
            Err(_) => {
                self.permit = Some(limits.uploads.take(1)?);
                receiving.await?
            }
        };
        self.permit = Some(limits.requests.take(1)?);
        self.memory.merge(permit);
        Ok(bytes)
    }
}
