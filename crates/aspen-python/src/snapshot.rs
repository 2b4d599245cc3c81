//! Snapshots, and the reads of their keys.

use pyo3::prelude::*;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::Data;
use crate::cursor::{Cursor, ScanOptions, half_open};
use crate::database::Database;
use crate::failure::Result;

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Snapshot(pub(crate) Handle<aspen_db::Snapshot>);

#[pymethods]
impl Snapshot {
    #[staticmethod]
    fn take(db: &Database) -> Result<Call> {
        db.0.call(|db| async move { Ok(Self(db.attach_view(db.snapshot().await?))) })
    }

    fn get(&self, key: Data) -> Result<Call> {
        self.0.call(|snapshot| async move { Ok(snapshot.get(key).await?.map(Data)) })
    }

    fn get_many(&self, keys: Vec<Data>) -> Result<Call> {
        self.0.call(|snapshot| async move { Ok(Data::each(snapshot.get_many(keys).await?)) })
    }

    fn get_number(&self, key: Data) -> Result<Call> {
        self.0.call(|snapshot| async move { Ok(snapshot.get_number(key).await?) })
    }

    fn range(
        &self,
        start: Option<Data>,
        end: Option<Data>,
        options: ScanOptions,
    ) -> Result<Cursor> {
        let range = half_open(start, end);
        self.0.with(|snapshot| Cursor::scan::<Data, Data>(snapshot, snapshot.range(range), options))
    }

    fn prefix(&self, prefix: Data, options: ScanOptions) -> Result<Cursor> {
        self.0
            .with(|snapshot| Cursor::scan::<Data, Data>(snapshot, snapshot.prefix(prefix), options))
    }
}
