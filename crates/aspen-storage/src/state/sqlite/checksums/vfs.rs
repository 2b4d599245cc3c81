//! The SQLite VFS through which every connection to a state is opened.
//!
//! It extends `unix-excl`, which keeps the index of the write-ahead log in memory instead of a
//! `-shm` file that no checksum would cover. For a database with checksums it replaces the methods
//! that read and write. It is not the default VFS, because applications share Aspen's SQLite.
#![allow(unsafe_code, reason = "rusqlite has no interface for a VFS")]

use std::ffi::{CStr, c_char, c_int, c_void};
use std::path::Path;
use std::sync::OnceLock;
use std::{io, ptr};

use aspen_core::runtime;
use rusqlite::ffi::{self, sqlite3_file, sqlite3_io_methods, sqlite3_vfs};
use rusqlite::{Connection, OpenFlags};

use super::page::{DatabaseId, FileKind, PAGE_BYTES, Page, TRAILER_BYTES};
use super::read_errors::{Verdict, elsewhere, judge};
use super::wal::{FRAME_BYTES, FRAME_HEADER_BYTES, HEADER_BYTES};
use crate::state::StateError;
use crate::state::sqlite::disk::sql::from_sql;

const NAME: &CStr = c"aspen";

/// SQLite reads parts of the database header before it reads, and we verify, the first page.
const DATABASE_HEADER_BYTES: u64 = 100;

/// The parent VFS, once ours is registered.
static PARENT: OnceLock<Option<Parent>> = OnceLock::new();

#[derive(Clone, Copy)]
struct Parent(*mut sqlite3_vfs);

// SAFETY: SQLite's built-in VFS objects are static, and shared by all threads.
unsafe impl Send for Parent {}
// SAFETY: as above.
unsafe impl Sync for Parent {}

/// Follows the parent's part of a file object. The file's `pMethods` points here if, and only if,
/// the file has checksums.
#[repr(C)]
struct Checksummed {
    methods: sqlite3_io_methods,
    parent: *const sqlite3_io_methods,
    id: DatabaseId,
    kind: FileKind,
}

/// Opens a database, with or without checksums.
pub(crate) fn connect(path: &Path, flags: OpenFlags) -> Result<Connection, StateError> {
    require_version(rusqlite::version_number(), rusqlite::version())?;
    if PARENT.get_or_init(register).is_none() {
        return Err(StateError::Io("sqlite: cannot register the VFS".to_owned()));
    }
    let flags = flags | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    Connection::open_with_flags_and_vfs(path, flags, NAME).map_err(from_sql)
}

/// Before 3.51, `wal_checkpoint(NOOP)` is a real checkpoint, which would run without a seal.
fn require_version(number: i32, name: &str) -> Result<(), StateError> {
    if number >= 3_051_000 {
        return Ok(());
    }
    Err(StateError::Incompatible(format!(
        "this program links SQLite {name}, but Aspen needs 3.51 or later; link a newer one, or \
         build without LIBSQLITE3_SYS_USE_PKG_CONFIG to get the bundled one"
    )))
}

/// Turns checksums on for an empty database from [`connect`].
pub(crate) fn enable_checksums(connection: &Connection) -> Result<(), StateError> {
    let mut reserved = TRAILER_BYTES as c_int;
    let file = file_of(connection);
    if file.is_null() || !control(connection, ffi::SQLITE_FCNTL_RESERVE_BYTES, &mut reserved) {
        return Err(StateError::Io("sqlite: cannot reserve space for checksums".to_owned()));
    }
    // SAFETY: `open` has opened the file, and found no checksums in it.
    unsafe { attach(file, DatabaseId::random(), FileKind::Database) };
    Ok(())
}

/// Returns the id of a database from [`connect`] if it has checksums.
pub(crate) fn database_id(connection: &Connection) -> Option<DatabaseId> {
    let file = file_of(connection);
    // SAFETY: `open` has opened the file.
    (!file.is_null()).then(|| unsafe { id_of(file) }).flatten()
}

/// Returns null for a database in memory.
fn file_of(connection: &Connection) -> *mut sqlite3_file {
    let mut file: *mut sqlite3_file = ptr::null_mut();
    control(connection, ffi::SQLITE_FCNTL_FILE_POINTER, &mut file);
    // SAFETY: the file object lives as long as the connection.
    let is_open = unsafe { file.as_ref() }.is_some_and(|file| !file.pMethods.is_null());
    if is_open { file } else { ptr::null_mut() }
}

fn control<T>(connection: &Connection, operation: c_int, argument: &mut T) -> bool {
    let argument = ptr::from_mut(argument).cast();
    // SAFETY: both callers pass the type that their operation expects.
    unsafe {
        ffi::sqlite3_file_control(connection.handle(), c"main".as_ptr(), operation, argument)
            == ffi::SQLITE_OK
    }
}

fn register() -> Option<Parent> {
    // SAFETY: the parent is static, and the copy is leaked, as a registered VFS must be.
    unsafe {
        let parent = ffi::sqlite3_vfs_find(c"unix-excl".as_ptr());
        let vfs = sqlite3_vfs {
            szOsFile: (parent_bytes(parent.as_ref()?) + size_of::<Checksummed>()) as c_int,
            pNext: ptr::null_mut(),
            zName: NAME.as_ptr(),
            xOpen: Some(open),
            ..*parent
        };
        let registered = ffi::sqlite3_vfs_register(Box::leak(Box::new(vfs)), 0);
        (registered == ffi::SQLITE_OK).then_some(Parent(parent))
    }
}

fn parent_bytes(parent: &sqlite3_vfs) -> usize {
    (parent.szOsFile as usize).next_multiple_of(align_of::<Checksummed>())
}

/// # Safety
/// Here and below, `file` must be a file object of this VFS.
unsafe fn extension(file: *mut sqlite3_file) -> Option<*mut Checksummed> {
    let Parent(parent) = (*PARENT.get()?)?;
    // SAFETY: SQLite has allocated `szOsFile` bytes, aligned to 8.
    Some(unsafe { file.byte_add(parent_bytes(&*parent)) }.cast())
}

unsafe fn id_of(file: *mut sqlite3_file) -> Option<DatabaseId> {
    // SAFETY: the extension is initialized if `pMethods` points to it.
    unsafe {
        let extension = extension(file)?;
        ptr::eq((*file).pMethods.cast(), extension).then(|| (*extension).id)
    }
}

unsafe fn attach(file: *mut sqlite3_file, id: DatabaseId, kind: FileKind) {
    // SAFETY: the file is open. The other methods get the object that the parent has set up.
    unsafe {
        let (Some(extension), parent) = (extension(file), (*file).pMethods) else { return };
        let methods = sqlite3_io_methods {
            // Version 2 has no memory mapping, which would bypass `read`.
            iVersion: (*parent).iVersion.min(2),
            xRead: Some(read),
            xWrite: Some(write),
            xDeviceCharacteristics: Some(characteristics),
            ..*parent
        };
        extension.write(Checksummed { methods, parent, id, kind });
        (*file).pMethods = extension.cast();
    }
}

unsafe extern "C" fn open(
    _: *mut sqlite3_vfs,
    name: *const c_char,
    file: *mut sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    let Some(Some(Parent(parent))) = PARENT.get().copied() else { return ffi::SQLITE_INTERNAL };
    // SAFETY: SQLite's arguments are passed on. It opens a log only for an open database.
    unsafe {
        let Some(open) = (*parent).xOpen else { return ffi::SQLITE_INTERNAL };
        let opened = open(parent, name, file, flags, flags_out);
        if opened != ffi::SQLITE_OK {
            return opened;
        }
        aspen_sql::local::count_if_temporary(file, flags);
        if flags & ffi::SQLITE_OPEN_MAIN_DB != 0 {
            let mut page = [0; PAGE_BYTES];
            match read_raw((*file).pMethods, file, page.as_mut_ptr().cast(), PAGE_BYTES as c_int, 0)
            {
                ffi::SQLITE_OK | ffi::SQLITE_IOERR_SHORT_READ => {}
                // SQLite closes a file whose `pMethods` is set.
                error => return error,
            }
            if let Some(id) = DatabaseId::of_first_page(&page) {
                attach(file, id, FileKind::Database);
            }
        } else if flags & ffi::SQLITE_OPEN_WAL != 0
            && let Some(id) = id_of(ffi::sqlite3_database_file_object(name))
        {
            attach(file, id, FileKind::Wal);
        }
    }
    ffi::SQLITE_OK
}

/// Reads without verifying. SQLite would take every `EIO` for a corrupt database.
///
/// # Safety
/// `methods` must be the parent's for this file, and `buffer` must have `len` bytes.
unsafe fn read_raw(
    methods: *const sqlite3_io_methods,
    file: *mut sqlite3_file,
    buffer: *mut c_void,
    len: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: see above. The other read goes into a buffer of its own.
    unsafe {
        let Some(read) = (*methods).xRead else { return ffi::SQLITE_INTERNAL };
        let mut code = read(file, buffer, len, offset);
        if code != ffi::SQLITE_IOERR_CORRUPTFS {
            return code;
        }
        let read_again = || {
            code = read(file, buffer, len, offset);
            code != ffi::SQLITE_IOERR_CORRUPTFS
        };
        let other = elsewhere(offset as u64) as i64;
        let read_elsewhere = || read(file, [0_u8].as_mut_ptr().cast(), 1, other) == ffi::SQLITE_OK;
        match judge(read_again, read_elsewhere) {
            Verdict::Passed => code,
            Verdict::Outage => ffi::SQLITE_IOERR_READ,
            Verdict::BadSector => {
                tracing::error!(offset, "a page of a state cannot be read; check the disk");
                code
            }
        }
    }
}

/// What SQLite reads or writes in one call.
enum Extent {
    Page,
    /// A page of the log with its header, which SQLite reads during recovery.
    Frame,
    Header,
    /// Only a damaged page size leads to this.
    Other,
}

fn extent(kind: FileKind, offset: u64, len: usize) -> Extent {
    let end = offset + len as u64;
    let Some(in_frames) = offset.checked_sub(HEADER_BYTES as u64).filter(|_| kind == FileKind::Wal)
    else {
        return match kind {
            FileKind::Database if len == PAGE_BYTES && offset.is_multiple_of(len as u64) => {
                Extent::Page
            }
            FileKind::Database if end <= DATABASE_HEADER_BYTES => Extent::Header,
            FileKind::Wal if end <= HEADER_BYTES as u64 => Extent::Header,
            _ => Extent::Other,
        };
    };
    match ((in_frames % FRAME_BYTES as u64) as usize, len) {
        (FRAME_HEADER_BYTES, PAGE_BYTES) => Extent::Page,
        (0, FRAME_BYTES) => Extent::Frame,
        (start, _) if start + len <= FRAME_HEADER_BYTES => Extent::Header,
        _ => Extent::Other,
    }
}

unsafe extern "C" fn read(
    file: *mut sqlite3_file,
    buffer: *mut c_void,
    len: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: this method is reached only through an extension, and the buffer has `len` bytes,
    // which the parent initializes unless it fails.
    unsafe {
        let Checksummed { parent, id, kind, .. } = *(*file).pMethods.cast::<Checksummed>();
        let code = read_raw(parent, file, buffer, len, offset);
        if code != ffi::SQLITE_OK && code != ffi::SQLITE_IOERR_SHORT_READ {
            return code;
        }
        let offset = offset as u64;
        match extent(kind, offset, len as usize) {
            Extent::Page if id.verify(&mut *buffer.cast::<Page>(), kind, offset) => code,
            Extent::Page if runtime::planted("checksum-skipped") => code,
            Extent::Page | Extent::Other => ffi::SQLITE_IOERR_DATA,
            Extent::Frame => {
                let page = &mut *buffer.byte_add(FRAME_HEADER_BYTES).cast::<Page>();
                if !id.verify(page, kind, offset + FRAME_HEADER_BYTES as u64) {
                    // A torn frame ends the log. SQLite's checksum would accept a zeroed trailer.
                    buffer.cast::<u8>().write_bytes(0, FRAME_HEADER_BYTES);
                }
                code
            }
            Extent::Header => code,
        }
    }
}

unsafe extern "C" fn write(
    file: *mut sqlite3_file,
    buffer: *const c_void,
    len: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: this method is reached only through an extension, and the buffer has `len` bytes.
    unsafe {
        let Checksummed { parent, id, kind, .. } = *(*file).pMethods.cast::<Checksummed>();
        let Some(write) = (*parent).xWrite else { return ffi::SQLITE_INTERNAL };
        let write = |file, buffer, len, offset| {
            let code = write(file, buffer, len, offset);
            // SQLite itself takes only `ENOSPC` for a full disk.
            let is_over_quota = code == ffi::SQLITE_IOERR_WRITE
                && io::Error::last_os_error().kind() == io::ErrorKind::QuotaExceeded;
            if is_over_quota { ffi::SQLITE_FULL } else { code }
        };
        match extent(kind, offset as u64, len as usize) {
            Extent::Page => {
                let mut page = *buffer.cast::<Page>();
                id.stamp(&mut page, kind, offset as u64);
                write(file, page.as_ptr().cast(), len, offset)
            }
            Extent::Header if kind == FileKind::Wal => write(file, buffer, len, offset),
            _ => ffi::SQLITE_IOERR_WRITE,
        }
    }
}

/// Makes SQLite read and write whole pages: it would read large values directly, and split the
/// last frame of a commit at a sector boundary.
unsafe extern "C" fn characteristics(file: *mut sqlite3_file) -> c_int {
    // SAFETY: this method is reached only through an extension.
    let of_parent = unsafe {
        let parent = (*(*file).pMethods.cast::<Checksummed>()).parent;
        (*parent).xDeviceCharacteristics.map_or(0, |method| method(file))
    };
    of_parent & !ffi::SQLITE_IOCAP_SUBPAGE_READ | ffi::SQLITE_IOCAP_POWERSAFE_OVERWRITE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sqlite_without_the_noop_checkpoint_is_refused() {
        let refused = require_version(3_040_001, "3.40.1");
        assert!(matches!(refused, Err(StateError::Incompatible(why)) if why.contains("3.40.1")));
        assert!(require_version(3_051_000, "3.51.0").is_ok());
    }
}
