//! The values that SQLite passes to a cursor, and those that it gets back.

use std::ffi::c_int;

use aspen_core::SqlValue;
use rusqlite::types::ValueRef;
use rusqlite::{Result, ffi};

use super::{check, items};
use crate::run;

/// The values of the constraints that a plan has asked for.
pub struct SearchArguments<'a>(&'a [*mut ffi::sqlite3_value]);

impl SearchArguments<'_> {
    /// # Safety
    /// These must be the arguments of a call of `xFilter` that outlasts the result.
    pub(super) unsafe fn new(values: *mut *mut ffi::sqlite3_value, count: c_int) -> Self {
        // SAFETY: the caller guarantees it.
        Self(unsafe { items(values, count) })
    }

    pub fn iter(&self) -> impl Iterator<Item = ValueRef<'_>> {
        // SAFETY: nothing converts or frees the arguments during the call.
        self.0.iter().map(|value| unsafe { borrow(*value) })
    }

    /// Returns the values of an `IN` list that the plan has asked for as a whole.
    pub fn list(&self, place: usize) -> impl Iterator<Item = Result<SqlValue>> {
        let (list, mut is_first) = (self.0.get(place).copied(), true);
        std::iter::from_fn(move || {
            let mut value = std::ptr::null_mut();
            // SAFETY: SQLite checks that the argument is a list.
            let code = unsafe {
                match std::mem::take(&mut is_first) {
                    true => ffi::sqlite3_vtab_in_first(list?, &mut value),
                    false => ffi::sqlite3_vtab_in_next(list?, &mut value),
                }
            };
            // SAFETY: after a success, the value is valid until the next step. It is copied here.
            let copy = |()| run::value(unsafe { borrow(value) });
            (code != ffi::SQLITE_DONE).then(|| check(code).map(copy))
        })
    }
}

/// # Safety
/// `value` must stay valid and unconverted for `'a`.
pub(super) unsafe fn borrow<'a>(value: *mut ffi::sqlite3_value) -> ValueRef<'a> {
    // SAFETY: the caller guarantees it. The length is read after the pointer, as SQLite requires.
    unsafe {
        let bytes = |first: *const u8| items(first, ffi::sqlite3_value_bytes(value));
        match ffi::sqlite3_value_type(value) {
            ffi::SQLITE_INTEGER => ValueRef::Integer(ffi::sqlite3_value_int64(value)),
            ffi::SQLITE_FLOAT => ValueRef::Real(ffi::sqlite3_value_double(value)),
            ffi::SQLITE_TEXT => ValueRef::Text(bytes(ffi::sqlite3_value_text(value))),
            ffi::SQLITE_BLOB => ValueRef::Blob(bytes(ffi::sqlite3_value_blob(value).cast())),
            _ => ValueRef::Null,
        }
    }
}

/// # Safety
/// `context` must be that of a running call of `xColumn`.
pub(super) unsafe fn set_result(
    context: *mut ffi::sqlite3_context,
    value: ValueRef<'_>,
) -> Result<()> {
    let bytes = if let ValueRef::Text(bytes) | ValueRef::Blob(bytes) = value { bytes } else { &[] };
    let Ok(length) = c_int::try_from(bytes.len()) else { return check(ffi::SQLITE_TOOBIG) };
    // The pointer of an empty slice may dangle.
    let first = if bytes.is_empty() { c"".as_ptr() } else { bytes.as_ptr().cast() };
    // SAFETY: the caller guarantees the context, and SQLite copies the bytes.
    unsafe {
        let copy = ffi::SQLITE_TRANSIENT();
        match value {
            ValueRef::Null => ffi::sqlite3_result_null(context),
            ValueRef::Integer(integer) => ffi::sqlite3_result_int64(context, integer),
            ValueRef::Real(real) => ffi::sqlite3_result_double(context, real),
            ValueRef::Text(_) => ffi::sqlite3_result_text(context, first, length, copy),
            ValueRef::Blob(_) => ffi::sqlite3_result_blob(context, first.cast(), length, copy),
        }
    }
    Ok(())
}
