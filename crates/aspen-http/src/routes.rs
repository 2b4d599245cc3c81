//! The table of routes. Add a new one here and to `openapi.yaml`.

mod browse;
mod cluster;
mod collections;
mod commit;
mod document_token;
mod documents;
mod expiry;
mod feeds;
mod keys;
mod leases;
mod locks;
mod queues;
mod ranges;
mod sql;
mod table_keys;
mod tables;
#[cfg(test)]
mod tests;
mod time_series;
mod transactions;
mod watch;

use axum::http::HeaderMap;
use axum::http::header::{CONTENT_ENCODING, CONTENT_RANGE, IF_MATCH, IF_NONE_MATCH};
use axum::routing::MethodFilter;
use futures_util::future::BoxFuture;

use crate::call::Call;
use crate::problem::{Code, Result, invalid};
use crate::reply::Reply;

pub(crate) struct Route {
    pub(crate) method: MethodFilter,
    pub(crate) path: &'static str,
    /// The allowed query parameters, separated by spaces.
    pub(crate) query: &'static str,
    pub(crate) kind: Kind,
    pub(crate) handler: fn(&mut Call) -> BoxFuture<'_, Result<Reply>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Reads or writes one key, and supports conditional headers.
    Key,
    /// Only reads, but possibly a lot.
    Query,
    /// Writes in one commit, through `idempotency` if the request has a key.
    Commit,
    Write,
    /// Spends most of its time waiting.
    Wait,
}

impl Route {
    pub(crate) fn writes(&self) -> bool {
        self.method != MethodFilter::GET && self.kind != Kind::Query
    }

    /// Returns whether the handler records its response in the commit of its write.
    pub(crate) fn is_one_commit(&self) -> bool {
        matches!(self.kind, Kind::Key | Kind::Commit)
    }

    /// Refuses headers that change the meaning of a request, and that the route would ignore.
    pub(crate) fn check_headers(&self, headers: &HeaderMap) -> Result<()> {
        let is_conditional = headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH);
        if is_conditional && self.kind != Kind::Key {
            let detail = "only single keys and table entries support If-Match and If-None-Match";
            return Err(Code::Invalid.because(detail));
        }
        if [MethodFilter::GET, MethodFilter::DELETE].contains(&self.method) {
            return Ok(());
        }
        if headers.contains_key(CONTENT_RANGE) {
            return Err(invalid("Content-Range", "not supported; send the whole body"));
        }
        if headers.get_all(CONTENT_ENCODING).iter().any(|value| names_coding(value.as_bytes())) {
            let advice = "not supported; decode the body, or omit the header to store it as it is";
            return Err(invalid("Content-Encoding", advice));
        }
        Ok(())
    }

    /// Returns whether the handler stops if the caller disconnects. An abandoned commit or snapshot
    /// would leave keys locked for seconds, so routes that may have one run to their end.
    pub(crate) fn is_cancellable(&self) -> bool {
        matches!(self.kind, Kind::Key | Kind::Wait)
    }
}

/// Returns whether a `Content-Encoding` changes the body. Some clients put a charset there.
fn names_coding(header: &[u8]) -> bool {
    let codings = "aes128gcm base64 br bzip2 chunked compress dcb dcz deflate exi gzip lz4 lzma \
                   snappy xz zlib zstd";
    let mut words = header.split(|byte| !byte.is_ascii_alphanumeric());
    words.any(|word| codings.split(' ').any(|name| word.eq_ignore_ascii_case(name.as_bytes())))
}

macro_rules! routes {
    ($($method:ident $path:literal $query:literal => $kind:ident $handler:path;)+) => {
        &[$(Route {
            method: MethodFilter::$method,
            path: concat!("/v1", $path),
            query: $query,
            kind: Kind::$kind,
            handler: |call| Box::pin($handler(call)),
        }),+]
    };
}

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/kv/{*key}" "raw etcd snapshot" => Key keys::get;
    PUT "/kv/{*key}" "ttl_ms expires_at keep_ttl lease" => Key keys::put;
    DELETE "/kv/{*key}" "" => Key keys::delete;
    GET "/ttl/{*key}" "" => Query expiry::of_key;
    PUT "/ttl/{*key}" "ttl_ms expires_at persist" => Write expiry::change_key;
    GET "/range" "prefix from to limit reverse cursor paged keys_only etcd snapshot"
        => Query ranges::page;
    DELETE "/range" "namespace prefix from to" => Commit ranges::delete;
    GET "/count" "prefix from to etcd snapshot" => Query ranges::count;
    GET "/tree" "prefix from etcd" => Query browse::tree;
    GET "/history" "key limit etcd" => Query browse::history;
    GET "/watch" "key prefix from to after previous etcd" => Wait watch::open;
    GET "/watch/tables/{name}" "namespace after snapshot initial previous batch lag"
        => Wait feeds::table;
    GET "/watch/collections/{name}" "namespace after snapshot initial previous batch lag"
        => Wait feeds::collection;

    POST "/snapshot" "" => Query transactions::snapshot;
    POST "/read" "snapshot" => Query transactions::read;
    POST "/commit" "namespace" => Commit commit::commit;
    POST "/txn" "" => Commit transactions::conditional;

    POST "/leases" "" => Write leases::grant;
    GET "/leases/{lease}" "keys" => Query leases::status;
    DELETE "/leases/{lease}" "" => Write leases::revoke;
    POST "/leases/{lease}/keep-alive" "" => Write leases::keep_alive;

    GET "/locks" "namespace" => Query locks::list;
    GET "/locks/{name}" "namespace" => Query locks::holder;
    POST "/locks/{name}" "namespace" => Wait locks::acquire;

    GET "/queues" "namespace" => Query queues::list;
    GET "/queues/{name}" "namespace limit dead delayed from" => Query queues::peek;
    POST "/queues/{name}" "namespace delay_ms" => Commit queues::send;
    POST "/queues/{name}/receive" "namespace" => Wait queues::receive;
    POST "/queues/{name}/ack" "namespace" => Commit queues::ack;
    POST "/queues/{name}/extend" "namespace" => Write queues::extend;
    POST "/queues/{name}/retry" "namespace" => Write queues::retry;
    POST "/queues/{name}/discard" "namespace" => Write queues::discard;
    POST "/queues/{name}/cancel" "namespace" => Write queues::cancel;
    POST "/queues/{name}/purge" "namespace dead" => Write queues::purge;
    DELETE "/queues/{name}" "namespace" => Write queues::remove;

    GET "/tables" "namespace snapshot" => Query tables::list;
    GET "/tables/{name}" "namespace key_type from to limit reverse cursor paged snapshot"
        => Query tables::page;
    GET "/tables/{name}/{key}" "namespace key_type snapshot" => Key tables::get;
    PUT "/tables/{name}/{key}" "namespace key_type ttl_ms expires_at keep_ttl lease"
        => Key tables::put;
    DELETE "/tables/{name}/{key}" "namespace key_type" => Key tables::delete;
    GET "/tables/{name}/{key}/ttl" "namespace key_type" => Query expiry::of_entry;
    PUT "/tables/{name}/{key}/ttl" "namespace key_type ttl_ms expires_at persist"
        => Write expiry::change_entry;

    GET "/collections" "namespace snapshot" => Query collections::list;
    GET "/collections/{name}" "namespace" => Query collections::describe;
    PUT "/collections/{name}" "namespace" => Write collections::create;
    DELETE "/collections/{name}" "namespace" => Write collections::remove;
    PATCH "/collections/{name}/kinds" "namespace" => Write collections::set_kinds;
    POST "/collections/{name}/find" "namespace snapshot" => Query documents::find;
    POST "/collections/{name}/explain" "namespace" => Query documents::explain;
    POST "/collections/{name}/update" "namespace" => Write documents::update_matching;
    POST "/collections/{name}/delete" "namespace" => Write documents::delete_matching;
    POST "/collections/{name}/documents" "namespace id" => Commit documents::insert;
    GET "/collections/{name}/documents/{id}" "namespace snapshot" => Query documents::get;
    PUT "/collections/{name}/documents/{id}" "namespace" => Commit documents::put;
    PATCH "/collections/{name}/documents/{id}" "namespace" => Commit documents::patch;
    DELETE "/collections/{name}/documents/{id}" "namespace" => Commit documents::delete;

    GET "/timeseries" "namespace" => Query time_series::list;
    GET "/timeseries/{name}" "namespace" => Query time_series::series;
    PUT "/timeseries/{name}" "namespace" => Write time_series::create;
    DELETE "/timeseries/{name}" "namespace" => Write time_series::remove;
    POST "/timeseries/{name}" "namespace" => Write time_series::ingest;
    POST "/timeseries/{name}/drop" "namespace" => Write time_series::drop_series;
    POST "/timeseries/{name}/latest" "namespace" => Query time_series::latest;
    PUT "/timeseries/{name}/retention" "namespace" => Write time_series::set_retention;
    POST "/timeseries/{name}/expire" "namespace" => Write time_series::expire;
    POST "/timeseries/{name}/query" "namespace" => Query time_series::query;
    POST "/timeseries/{name}/read" "namespace" => Query time_series::read;

    POST "/sql" "namespace" => Query sql::query;

    GET "/ticket" "" => Wait cluster::ticket;
    GET "/cluster" "" => Query cluster::status;
    GET "/cluster/doctor" "" => Query cluster::doctor;
    GET "/cluster/load" "" => Wait cluster::load;
};
