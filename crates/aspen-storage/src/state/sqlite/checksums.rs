//! Page checksums for the state's database and its write-ahead log.
//!
//! SQLite reserves the last bytes of every page. The VFS fills them when a page is written, and
//! verifies and clears them when it is read. SQLite only ever sees zeros there, so its own
//! checksums of log frames, which it computes before the write, stay valid.

pub(crate) mod page;
mod read_errors;
pub(crate) mod vfs;
pub(crate) mod wal;
