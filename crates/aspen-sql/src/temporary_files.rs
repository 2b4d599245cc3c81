//! The limit on the temporary files of queries. SQLite has none, so a VFS counts their growth.
#![allow(unsafe_code, reason = "rusqlite has no interface for a VFS")]

use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;
use std::sync::OnceLock;

use aspen_core::runtime::memory::{Budget, Permit};
use rusqlite::ffi::{self, sqlite3_file, sqlite3_io_methods, sqlite3_vfs};
use rusqlite::{Connection, OpenFlags};

const NAME: &CStr = c"aspen-query";

/// Space is reserved in steps of this size.
const STEP_BYTES: usize = 1 << 20;

thread_local! {
    /// The pool of the query that runs on this thread.
    static POOL: RefCell<Option<Budget>> = const { RefCell::new(None) };
}

/// Counts the temporary files that this thread opens until it is dropped.
pub(crate) struct CountingThread(Option<Budget>);

impl CountingThread {
    pub(crate) fn new(pool: Option<Budget>) -> Self {
        Self(POOL.replace(pool))
    }
}

impl Drop for CountingThread {
    fn drop(&mut self) {
        POOL.set(self.0.take());
    }
}

/// Opens a database in memory, or with an empty name in a temporary file.
pub(crate) fn connect(name: &str) -> rusqlite::Result<Connection> {
    static REGISTERED: OnceLock<()> = OnceLock::new();
    REGISTERED.get_or_init(register);
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
        | OpenFlags::SQLITE_OPEN_CREATE
        | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    Connection::open_with_flags_and_vfs(name, flags, NAME)
}

fn parent() -> *mut sqlite3_vfs {
    // SAFETY: the name is a C string.
    unsafe { ffi::sqlite3_vfs_find(c"unix".as_ptr()) }
}

/// After a failure, opening a connection reports that the VFS is missing.
fn register() {
    // SAFETY: the parent is static, and the copy is leaked, as a registered VFS must be.
    unsafe {
        let Some(parent) = parent().as_ref() else { return };
        let vfs = sqlite3_vfs {
            pNext: ptr::null_mut(),
            zName: NAME.as_ptr(),
            xOpen: Some(open),
            ..*parent
        };
        ffi::sqlite3_vfs_register(Box::leak(Box::new(vfs)), 0);
    }
}

unsafe extern "C" fn open(
    _: *mut sqlite3_vfs,
    name: *const c_char,
    file: *mut sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    // SAFETY: the parent exists, since this VFS does, and SQLite's arguments are passed on.
    unsafe {
        let parent = parent();
        let Some(open) = (*parent).xOpen else { return ffi::SQLITE_INTERNAL };
        let opened = open(parent, name, file, flags, flags_out);
        if opened == ffi::SQLITE_OK {
            count_if_temporary(file, flags);
        }
        opened
    }
}

/// A counted file's `pMethods` points to this.
#[repr(C)]
struct Counted {
    methods: sqlite3_io_methods,
    parent: *const sqlite3_io_methods,
    space: Permit,
}

/// Counts a file towards the query on this thread, if it is a temporary one.
///
/// # Safety
/// A Unix VFS must have just opened `file` with `flags`.
pub unsafe fn count_if_temporary(file: *mut sqlite3_file, flags: c_int) {
    let is_temporary = flags & ffi::SQLITE_OPEN_DELETEONCLOSE != 0;
    let Some(pool) = POOL.with_borrow(Clone::clone).filter(|_| is_temporary) else { return };
    // SAFETY: the file is open. `close` frees the box.
    unsafe {
        let parent = (*file).pMethods;
        // Version 1 has no memory mapping, which would bypass `write`.
        let methods =
            sqlite3_io_methods { iVersion: 1, xWrite: Some(write), xClose: Some(close), ..*parent };
        let counted = Counted { methods, parent, space: pool.empty_permit() };
        (*file).pMethods = Box::into_raw(Box::new(counted)).cast();
    }
}

unsafe extern "C" fn write(
    file: *mut sqlite3_file,
    buffer: *const c_void,
    len: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: this method is reached only through a `Counted`, and by one thread at a time.
    unsafe {
        let counted = &mut *(*file).pMethods.cast_mut().cast::<Counted>();
        while (counted.space.amount() as u64) < offset as u64 + len as u64 {
            if counted.space.try_grow(STEP_BYTES, 0).is_err() {
                return ffi::SQLITE_FULL;
            }
        }
        let Some(write) = (*counted.parent).xWrite else { return ffi::SQLITE_INTERNAL };
        write(file, buffer, len, offset)
    }
}

unsafe extern "C" fn close(file: *mut sqlite3_file) -> c_int {
    // SAFETY: as in `write`. SQLite closes a file once.
    unsafe {
        let counted = Box::from_raw((*file).pMethods.cast_mut().cast::<Counted>());
        (*file).pMethods = counted.parent;
        (*counted.parent).xClose.map_or(ffi::SQLITE_OK, |close| close(file))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::runtime::memory::MemoryAccount;
    use rusqlite::ErrorCode;

    use super::*;

    #[test]
    fn a_sort_fails_once_its_files_exceed_the_pool_and_returns_their_space() {
        let pool = MemoryAccount::new(1 << 20).temporary_files.clone();
        let _counting = CountingThread::new(Some(pool.clone()));
        let connection = connect(":memory:").unwrap();
        connection.execute_batch("PRAGMA temp_store = FILE; PRAGMA cache_size = -64").unwrap();
        let sort = |kib: u32| {
            let sql = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?) \
                       SELECT i FROM n ORDER BY randomblob(1024)";
            connection.query_row(sql, [kib], |_| Ok(pool.used()))
        };
        assert!(sort(4_000).unwrap() >= 4_000 << 10);
        assert_eq!(sort(20_000).unwrap_err().sqlite_error_code(), Some(ErrorCode::DiskFull));
        assert_eq!(pool.used(), 0);
    }
}
