//! Virtual tables on SQLite's C interface.
//!
//! A program can link only one SQLite, so Aspen must accept the application's version of rusqlite.
//! Its traits for virtual tables differ between versions, and a crate cannot tell which one it has
//! got. SQLite's own interface is stable.
#![allow(unsafe_code, reason = "SQLite calls these functions with raw pointers")]

mod index_info;
mod values;

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, Result, ffi};

pub use self::index_info::{ConstraintOperator, IndexConstraint, IndexInfo};
pub use self::values::SearchArguments;

/// A read-only table without row ids.
pub trait VirtualTable: Send + Sync {
    /// Returns its `CREATE TABLE` statement.
    fn definition(&self) -> Result<CString>;

    /// Chooses how to search the table.
    fn plan(&self, info: &mut IndexInfo<'_>) -> Result<()>;

    fn open(&self) -> Result<Box<dyn TableCursor>>;
}

pub trait TableCursor {
    /// Moves to the first row of a search. `number` and `text` are those of its plan.
    fn search(&mut self, number: c_int, text: &str, arguments: &SearchArguments<'_>) -> Result<()>;

    fn next(&mut self) -> Result<()>;

    /// Returns whether the cursor is past the last row.
    fn eof(&self) -> bool;

    fn column(&mut self, column: c_int) -> Result<ValueRef<'_>>;
}

type SharedTable = Arc<dyn VirtualTable>;

/// SQLite's part must come first.
#[repr(C)]
struct RawTable {
    base: ffi::sqlite3_vtab,
    table: SharedTable,
}

#[repr(C)]
struct RawCursor {
    base: ffi::sqlite3_vtab_cursor,
    cursor: Box<dyn TableCursor>,
}

/// Without `xCreate`, a table exists under the name of its module.
static MODULE: ffi::sqlite3_module = ffi::sqlite3_module {
    iVersion: 1,
    xConnect: Some(connect),
    xBestIndex: Some(best_index),
    xDisconnect: Some(disconnect),
    xOpen: Some(open),
    xClose: Some(close),
    xFilter: Some(filter),
    xNext: Some(next),
    xEof: Some(eof),
    xColumn: Some(column),
    // SAFETY: the other fields are optional function pointers.
    ..unsafe { std::mem::zeroed() }
};

/// Adds a table to a connection.
pub fn register(connection: &Connection, name: &CStr, table: SharedTable) -> Result<()> {
    let table = Box::into_raw(Box::new(table)).cast();
    // SAFETY: the connection is open. SQLite copies the name, and passes the box to `release` once,
    // also if this call fails.
    check(unsafe {
        let database = connection.handle();
        ffi::sqlite3_create_module_v2(database, name.as_ptr(), &MODULE, table, Some(release))
    })
}

fn check(code: c_int) -> Result<()> {
    match code {
        ffi::SQLITE_OK => Ok(()),
        code => Err(Error::SqliteFailure(ffi::Error::new(code), None)),
    }
}

/// Copies a text into memory that SQLite frees. Returns null if there is none.
fn to_sqlite(text: &str) -> *mut c_char {
    let text = CString::new(text.replace('\0', " ")).unwrap_or_default();
    // SAFETY: the format takes one string.
    unsafe { ffi::sqlite3_mprintf(c"%s".as_ptr(), text.as_ptr()) }
}

/// Runs the body of a callback, and reports its error or panic.
///
/// # Safety
/// `message` must be writable, and hold null or a string that SQLite has allocated.
unsafe fn report(message: *mut *mut c_char, body: impl FnOnce() -> Result<()>) -> c_int {
    // A panic ends the query, which alone uses the tables and cursors.
    let (code, text) = match catch_unwind(AssertUnwindSafe(body)) {
        Ok(Ok(())) => return ffi::SQLITE_OK,
        Ok(Err(error)) => {
            let code = crate::errors::extended_code(&error);
            (code.unwrap_or(ffi::SQLITE_ERROR), error.to_string())
        }
        Err(_) => (ffi::SQLITE_ERROR, "a virtual table has panicked".to_owned()),
    };
    // SAFETY: the caller guarantees it.
    unsafe { ffi::sqlite3_free(message.replace(to_sqlite(&text)).cast()) };
    code
}

// SAFETY of the callbacks: SQLite passes back only pointers that `register`, `connect` and `open`
// have given it. It releases each once, after its last use, and makes one call at a time for each.

unsafe extern "C" fn release(table: *mut c_void) {
    drop(unsafe { Box::from_raw(table.cast::<SharedTable>()) });
}

unsafe extern "C" fn connect(
    database: *mut ffi::sqlite3,
    table: *mut c_void,
    _: c_int,
    _: *const *const c_char,
    created: *mut *mut ffi::sqlite3_vtab,
    message: *mut *mut c_char,
) -> c_int {
    unsafe {
        let table = (*table.cast::<SharedTable>()).clone();
        report(message, || {
            check(ffi::sqlite3_declare_vtab(database, table.definition()?.as_ptr()))?;
            *created = Box::into_raw(Box::new(RawTable { base: Default::default(), table })).cast();
            Ok(())
        })
    }
}

unsafe extern "C" fn disconnect(raw: *mut ffi::sqlite3_vtab) -> c_int {
    drop(unsafe { Box::from_raw(raw.cast::<RawTable>()) });
    ffi::SQLITE_OK
}

/// Runs a callback of a table.
unsafe fn with_table(
    raw: *mut ffi::sqlite3_vtab,
    body: impl FnOnce(&dyn VirtualTable) -> Result<()>,
) -> c_int {
    unsafe { report(&raw mut (*raw).zErrMsg, || body(&*(*raw.cast::<RawTable>()).table)) }
}

unsafe extern "C" fn best_index(
    raw: *mut ffi::sqlite3_vtab,
    info: *mut ffi::sqlite3_index_info,
) -> c_int {
    unsafe { with_table(raw, |table| table.plan(&mut IndexInfo::new(info))) }
}

unsafe extern "C" fn open(
    raw: *mut ffi::sqlite3_vtab,
    opened: *mut *mut ffi::sqlite3_vtab_cursor,
) -> c_int {
    unsafe {
        with_table(raw, |table| {
            let cursor = RawCursor { base: Default::default(), cursor: table.open()? };
            *opened = Box::into_raw(Box::new(cursor)).cast();
            Ok(())
        })
    }
}

unsafe extern "C" fn close(raw: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    drop(unsafe { Box::from_raw(raw.cast::<RawCursor>()) });
    ffi::SQLITE_OK
}

/// Runs a callback of a cursor. SQLite has set its `pVtab`.
unsafe fn with_cursor(
    raw: *mut ffi::sqlite3_vtab_cursor,
    body: impl FnOnce(&mut dyn TableCursor) -> Result<()>,
) -> c_int {
    unsafe {
        report(&raw mut (*(*raw).pVtab).zErrMsg, || body(&mut *(*raw.cast::<RawCursor>()).cursor))
    }
}

unsafe extern "C" fn filter(
    raw: *mut ffi::sqlite3_vtab_cursor,
    number: c_int,
    text: *const c_char,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) -> c_int {
    unsafe {
        let text = if text.is_null() { c"" } else { CStr::from_ptr(text) }.to_string_lossy();
        let arguments = SearchArguments::new(values, count);
        with_cursor(raw, |cursor| cursor.search(number, &text, &arguments))
    }
}

unsafe extern "C" fn next(raw: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    unsafe { with_cursor(raw, |cursor| cursor.next()) }
}

unsafe extern "C" fn eof(raw: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    unsafe { (*raw.cast::<RawCursor>()).cursor.eof().into() }
}

unsafe extern "C" fn column(
    raw: *mut ffi::sqlite3_vtab_cursor,
    context: *mut ffi::sqlite3_context,
    column: c_int,
) -> c_int {
    unsafe { with_cursor(raw, |cursor| values::set_result(context, cursor.column(column)?)) }
}

/// Borrows an array of SQLite's, whose pointer may be null if it is empty.
///
/// # Safety
/// `first` must point to `count` items that stay unchanged for `'a`.
unsafe fn items<'a, T>(first: *const T, count: c_int) -> &'a [T] {
    match usize::try_from(count) {
        // SAFETY: the caller guarantees it.
        Ok(count) if !first.is_null() => unsafe { std::slice::from_raw_parts(first, count) },
        _ => &[],
    }
}
