//! Opening a database, and the operations on its keys.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use aspen_db::raw::core::runtime;
use aspen_db::{Aspen, RestoreOptions, Rights};
use futures_util::TryStreamExt;
use pyo3::prelude::*;

use crate::call::Call;
use crate::connection::{Connection, Handle};
use crate::convert::{Data, Seconds, to_count};
use crate::cursor::{Cursor, ScanOptions, half_open};
use crate::expiry::{ExpiryArguments, to_expiry};
use crate::failure::{Failure, Result};
use crate::feed;
use crate::process::Process;
use crate::sql::{SqlArguments, from_rows, to_parameters};

/// Opens a directory. `listen` is an address and a cookie, and `join` a node id and a ticket.
#[pyfunction]
pub(crate) fn open(
    py: Python<'_>,
    path: PathBuf,
    sharing: (bool, bool),
    shards: Option<i64>,
    listen: Option<(String, String)>,
    join: Option<(i64, String)>,
    tuning: (Option<Seconds>, Vec<(String, String)>),
) -> PyResult<Call> {
    let ((shared, may_host), (request_timeout, settings)) = (sharing, tuning);
    start(py, async move {
        let mut builder = Aspen::builder(path);
        if shared {
            builder = if may_host { builder.shared() } else { builder.guest() };
        }
        if let Some(shards) = shards {
            builder = builder.shards(to_count("shards", shards)?);
        }
        if let Some((address, cookie)) = listen {
            builder = builder.listen(to_address(&address)?, cookie);
        }
        if let Some((node_id, ticket)) = join {
            builder = builder.join(to_count("node_id", node_id)?, ticket);
        }
        if let Some(timeout) = request_timeout {
            builder = builder.request_timeout(timeout.0);
        }
        for (name, value) in settings {
            builder = builder.setting(&name, value)?;
        }
        Ok(builder.open().await?)
    })
}

#[pyfunction]
pub(crate) fn connect(
    py: Python<'_>,
    ticket: String,
    request_timeout: Option<Seconds>,
) -> PyResult<Call> {
    start(py, async move {
        match request_timeout {
            Some(timeout) => Ok(Aspen::connect_with_timeout(ticket, timeout.0).await?),
            None => Ok(Aspen::connect(ticket).await?),
        }
    })
}

#[pyfunction]
pub(crate) fn memory(py: Python<'_>, shards: i64) -> PyResult<Call> {
    start(py, async move { Ok(Aspen::memory_with_shards(to_count("shards", shards)?).await?) })
}

/// Closes every database of this process, which is about to exit.
#[pyfunction]
pub(crate) fn close_all(py: Python<'_>) -> Option<Call> {
    let process = Process::started(py)?;
    let calls_ended = crate::exit::begin();
    Some(Call::new(process, async {
        process.connections.close().await;
        calls_ended.await;
        Ok(())
    }))
}

fn start(
    py: Python<'_>,
    opening: impl Future<Output = Result<Aspen>> + Send + 'static,
) -> PyResult<Call> {
    let process = Process::current(py)?;
    Ok(Call::new(process, async move {
        // A task of its own, so that a cancelled call leaves no half-started node behind.
        let opened = runtime::spawn(opening).await;
        let db = opened.map_err(|error| Failure::Panicked(error.to_string()))??;
        Ok(Database(Handle::new(Connection::new(process, db.clone()), db)))
    }))
}

fn to_address(text: &str) -> Result<SocketAddr> {
    text.parse().map_err(|_| {
        Failure::invalid(format!(
            "listen={text:?} is not an IP address and port, like 0.0.0.0:7400"
        ))
    })
}

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Database(pub(crate) Handle<Aspen>);

#[pymethods]
impl Database {
    fn get(&self, key: Data) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.get(key).await?.map(Data)) })
    }

    fn get_many(&self, keys: Vec<Data>) -> Result<Call> {
        self.0.call(|db| async move { Ok(Data::each(db.get_many(keys).await?)) })
    }

    fn get_number(&self, key: Data) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.get_number(key).await?) })
    }

    fn add(&self, key: Data, delta: i64) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.add(key, delta).await?) })
    }

    fn put(&self, key: Data, value: Data, expiry: ExpiryArguments) -> Result<Call> {
        let expiry = to_expiry(expiry)?;
        self.0.call(|db| async move { Ok(db.put_with(key, value, expiry).await?) })
    }

    fn put_if_absent(&self, key: Data, value: Data, expiry: ExpiryArguments) -> Result<Call> {
        let expiry = to_expiry(expiry)?;
        self.0.call(|db| async move { Ok(db.put_if_absent_with(key, value, expiry).await?) })
    }

    fn ttl(&self, key: Data) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.ttl(key).await?.map(|ttl| ttl.as_secs_f64())) })
    }

    fn expire(&self, key: Data, expiry: ExpiryArguments) -> Result<Call> {
        let expiry = to_expiry(expiry)?;
        self.0.call(|db| async move { Ok(db.expire(key, expiry).await?) })
    }

    fn compare_and_swap(&self, key: Data, expected: Data, value: Data) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.compare_and_swap(key, expected, value).await?) })
    }

    fn delete(&self, key: Data) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.delete(key).await?) })
    }

    fn delete_prefix(&self, prefix: Data) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.delete_prefix(prefix).await?) })
    }

    fn range(
        &self,
        start: Option<Data>,
        end: Option<Data>,
        options: ScanOptions,
    ) -> Result<Cursor> {
        self.0.with(|db| Cursor::scan::<Data, Data>(db, db.range(half_open(start, end)), options))
    }

    fn prefix(&self, prefix: Data, options: ScanOptions) -> Result<Cursor> {
        self.0.with(|db| Cursor::scan::<Data, Data>(db, db.prefix(prefix), options))
    }

    fn watch(&self, prefix: Data, arguments: feed::FeedArguments) -> Result<Call> {
        let options = feed::options(arguments)?;
        self.0.call(|db| async move {
            let watch = db.watch_with(prefix, &options).await?;
            Ok(feed::of_keys::<Data, Data>(&db, watch))
        })
    }

    fn watch_key(&self, key: Data, after: Option<&str>) -> Result<Call> {
        let after = feed::parse_position(after)?;
        self.0.call(|db| async move {
            let watch = match &after {
                Some(position) => db.watch_key_after(key, position).await?,
                None => db.watch_key(key).await?,
            };
            Ok(feed::of_keys::<Data, Data>(&db, watch))
        })
    }

    fn snapshot_and_watch(&self, prefix: Data) -> Result<Call> {
        self.0.call(|db| async move {
            let (scan, watch) = db.snapshot_and_watch(prefix).await?;
            let scan = Cursor::scan::<Data, Data>(&db, scan, ScanOptions::default())?;
            Ok((scan, feed::of_keys::<Data, Data>(&db, watch)))
        })
    }

    fn collection_names(&self) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.collection_names().await?) })?.spawned()
    }

    fn drop_collection(&self, name: String) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.drop_collection(&name).await?) })?.spawned()
    }

    fn table_names(&self) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.table_names().await?) })?.spawned()
    }

    fn sql_pages(&self, query: String, params: SqlArguments) -> Result<Cursor> {
        self.0.with(|db| {
            let pages = db.sql_pages(query, to_parameters(params));
            Ok(Cursor::endless(db, pages.map_ok(from_rows)).spawning())
        })
    }

    fn sql(&self, query: String, params: SqlArguments) -> Result<Call> {
        self.0.call(
            |db| async move { Ok(from_rows(db.sql_with(query, to_parameters(params)).await?)) },
        )
    }

    fn backup(&self, path: PathBuf) -> Result<Call> {
        let call = self.0.call(|db| async move {
            let report = db.backup_with_report(path).await?;
            Ok((report.summary.keys, report.header.taken_ms, report.warnings))
        });
        call?.spawned()
    }

    fn restore(
        &self,
        path: PathBuf,
        at_ms: Option<u64>,
        branch: Option<String>,
        prefix: Option<Data>,
        collection: Option<String>,
    ) -> Result<Call> {
        let mut options = RestoreOptions::default();
        if let Some(at_ms) = at_ms {
            options = options.at(UNIX_EPOCH + Duration::from_millis(at_ms));
        }
        if let Some(branch) = branch {
            options = options.branch(branch);
        }
        if let Some(prefix) = prefix {
            options = options.prefix(prefix);
        }
        if let Some(collection) = collection {
            options = options.collection(collection);
        }
        let call = self.0.call(|db| async move {
            let report = db.restore_with(path, options).await?;
            Ok((report.summary.keys, report.state.time_ms, report.warnings))
        });
        call?.spawned()
    }

    fn ticket(&self, rights: &str) -> Result<Call> {
        let rights = match rights {
            "read" => Rights::Read,
            "write" => Rights::Write,
            "admin" => Rights::Admin,
            _ => return Err(Failure::invalid("rights must be \"read\", \"write\" or \"admin\"")),
        };
        self.0.call(|db| async move { Ok(db.ticket(rights).await?) })
    }

    fn with_timeouts(&self, attempt: Seconds, transaction: Seconds) -> Result<Self> {
        self.0.with(|db| Ok(Self(db.attach(db.with_timeouts(attempt.0, transaction.0)?))))
    }

    fn namespace(&self, prefix: Data) -> Result<Self> {
        self.0.with(|db| Ok(Self(db.attach(db.namespace(prefix)?))))
    }

    /// Returns `None` in a forked child, which has nothing to close.
    fn close(&self) -> Option<Call> {
        let connection = self.0.even_if_closed().ok()?.connection.clone();
        Some(Call::new(connection.process, async move {
            connection.close().await;
            Ok(())
        }))
    }
}
