//! Opening a database, and the operations on its keys.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use aspen_db::raw::core::runtime;
use aspen_db::{Aspen, RestoreOptions, Rights};
use pyo3::prelude::*;

use crate::call::Call;
use crate::connection::{Connection, Handle};
use crate::convert::{Data, Seconds, SqlCell, to_count};
use crate::cursor::{Cursor, ScanOptions, half_open};
use crate::failure::{Failure, Result};
use crate::process::Process;

/// Opens a directory. `listen` is an address and a cookie, and `join` a node id and a ticket.
#[pyfunction]
pub(crate) fn open(
    py: Python<'_>,
    path: PathBuf,
    shared: bool,
    may_host: bool,
    shards: Option<i64>,
    listen: Option<(String, String)>,
    join: Option<(i64, String)>,
) -> PyResult<Call> {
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
        Ok(builder.open().await?)
    })
}

#[pyfunction]
pub(crate) fn connect(py: Python<'_>, ticket: String) -> PyResult<Call> {
    start(py, async { Ok(Aspen::connect(ticket).await?) })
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

    fn put(&self, key: Data, value: Data, ttl: Option<Seconds>) -> Result<Call> {
        self.0.call(|db| async move {
            match ttl {
                Some(ttl) => Ok(db.put_with_ttl(key, value, ttl.0).await?),
                None => Ok(db.put(key, value).await?),
            }
        })
    }

    fn put_if_absent(&self, key: Data, value: Data) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.put_if_absent(key, value).await?) })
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

    fn watch(&self, prefix: Data) -> Result<Call> {
        self.0
            .call(|db| async move { Ok(Cursor::watch::<Data, Data>(&db, db.watch(prefix).await?)) })
    }

    fn watch_key(&self, key: Data) -> Result<Call> {
        self.0.call(
            |db| async move { Ok(Cursor::watch::<Data, Data>(&db, db.watch_key(key).await?)) },
        )
    }

    fn snapshot_and_watch(&self, prefix: Data) -> Result<Call> {
        self.0.call(|db| async move {
            let (scan, watch) = db.snapshot_and_watch(prefix).await?;
            let scan = Cursor::scan::<Data, Data>(&db, scan, ScanOptions::default())?;
            Ok((scan, Cursor::watch::<Data, Data>(&db, watch)))
        })
    }

    fn table_names(&self) -> Result<Call> {
        self.0.call(|db| async move { Ok(db.table_names().await?) })?.spawned()
    }

    fn sql(&self, query: String) -> Result<Call> {
        let call = self.0.call(|db| async move {
            let result = db.sql(query).await?;
            let rows = result.rows().iter().map(|row| row.iter().cloned().map(SqlCell).collect());
            Ok((rows.collect::<Vec<Vec<_>>>(), result.columns().to_vec()))
        });
        call?.spawned()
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
