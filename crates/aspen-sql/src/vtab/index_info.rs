//! SQLite's question to a virtual table when it plans a query, and the answer.

use std::ffi::{CStr, c_int};
use std::marker::PhantomData;

use aspen_core::ScanOrder;
use rusqlite::types::ValueRef;
use rusqlite::{Result, ffi};

use super::{check, items, to_sqlite, values};

/// The operators that Aspen's tables can use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ConstraintOperator {
    Equal,
    Above,
    From,
    Below,
    UpTo,
    Like,
    Glob,
    /// An equality that also holds between two `NULL`s.
    Is,
}

/// A usable condition on a column, which compares byte by byte.
///
/// For a `GLOB` with a prefix, SQLite adds a `From` and a `Below` with text. Blobs that match the
/// pattern are outside of those bounds, so a `Below` with text must not exclude any blob.
pub struct IndexConstraint<'a> {
    /// Its number among all constraints.
    pub place: usize,
    pub column: c_int,
    pub operator: ConstraintOperator,
    /// The right-hand side, if it is known before the query runs.
    pub constant: Option<ValueRef<'a>>,
    /// Whether it is an `IN` whose values can be passed as one list.
    pub is_list: bool,
}

// SAFETY of the methods: the pointer is valid by `new`, and places are within `nConstraint`.
pub struct IndexInfo<'a>(*mut ffi::sqlite3_index_info, PhantomData<&'a mut ()>);

impl IndexInfo<'_> {
    /// # Safety
    /// `info` must be the argument of a call of `xBestIndex` that outlasts the result.
    pub(super) unsafe fn new(info: *mut ffi::sqlite3_index_info) -> Self {
        Self(info, PhantomData)
    }

    pub fn constraints(&self) -> impl Iterator<Item = IndexConstraint<'_>> {
        self.collated_constraints(|_| None)
    }

    /// Like [`IndexInfo::constraints`], where some columns compare by a collation of their own.
    pub(crate) fn collated_constraints(
        &self,
        own: impl Fn(c_int) -> Option<&'static str>,
    ) -> impl Iterator<Item = IndexConstraint<'_>> {
        let all = unsafe { items((*self.0).aConstraint, (*self.0).nConstraint) };
        let usable = all.iter().enumerate().filter(|(_, constraint)| constraint.usable != 0);
        usable.filter_map(move |(place, constraint)| unsafe {
            let (operator, number) = (operator(constraint.op)?, c_int::try_from(place).ok()?);
            let collation = ffi::sqlite3_vtab_collation(self.0, number);
            let collation = (!collation.is_null()).then(|| CStr::from_ptr(collation))?;
            let mut value = std::ptr::null_mut();
            let constant = match ffi::sqlite3_vtab_rhs_value(self.0, number, &mut value) {
                ffi::SQLITE_OK => Some(values::borrow(value)),
                ffi::SQLITE_NOTFOUND => None,
                _ => return None,
            };
            let is_list = ffi::sqlite3_vtab_in(self.0, number, -1) != 0;
            let found =
                IndexConstraint { place, column: constraint.iColumn, operator, constant, is_list };
            let wanted = own(constraint.iColumn).unwrap_or("BINARY");
            collation.to_bytes().eq_ignore_ascii_case(wanted.as_bytes()).then_some(found)
        })
    }

    /// Returns the column by which the query orders first.
    pub fn first_order(&self) -> Option<(c_int, ScanOrder)> {
        self.order().next()
    }

    /// Returns the columns by which the query orders or groups, if all are this table's.
    pub fn order(&self) -> impl Iterator<Item = (c_int, ScanOrder)> {
        let all = unsafe { items((*self.0).aOrderBy, (*self.0).nOrderBy) };
        all.iter().map(|term| {
            (term.iColumn, if term.desc == 0 { ScanOrder::Forward } else { ScanOrder::Reverse })
        })
    }

    /// Returns whether the order only serves `GROUP BY` or `DISTINCT`.
    pub(crate) fn is_grouping(&self) -> bool {
        matches!(unsafe { ffi::sqlite3_vtab_distinct(self.0) }, 1 | 2)
    }

    /// Returns whether the query requires `column IS NOT NULL`.
    pub(crate) fn excludes_null(&self, column: c_int) -> bool {
        let all = unsafe { items((*self.0).aConstraint, (*self.0).nConstraint) };
        let mut own = all.iter().filter(|it| it.usable != 0 && it.iColumn == column);
        own.any(|it| c_int::from(it.op) == ffi::SQLITE_INDEX_CONSTRAINT_ISNOTNULL)
    }

    /// Returns whether the query may read one of the first 63 columns.
    pub(crate) fn uses_column(&self, column: c_int) -> bool {
        unsafe { (*self.0).colUsed & (1 << column) != 0 }
    }

    /// Has a constraint's value passed to the search as an argument, counted from 1.
    pub fn pass(&mut self, place: usize, argument: c_int, as_list: bool) {
        let count = unsafe { (*self.0).nConstraint };
        let Some(number) = c_int::try_from(place).ok().filter(|it| *it < count) else { return };
        unsafe {
            (*(*self.0).aConstraintUsage.add(place)).argvIndex = argument;
            ffi::sqlite3_vtab_in(self.0, number, as_list.into());
        }
    }

    /// Sets the number and the text that the search receives.
    pub fn set_plan(&mut self, number: c_int, text: &str) -> Result<()> {
        let info = unsafe { &mut *self.0 };
        debug_assert!(info.idxStr.is_null(), "a plan is set once");
        (info.idxNum, info.idxStr, info.needToFreeIdxStr) = (number, to_sqlite(text), 1);
        check(if info.idxStr.is_null() { ffi::SQLITE_NOMEM } else { ffi::SQLITE_OK })
    }

    /// Promises that the rows come in the query's order.
    pub fn set_ordered(&mut self) {
        unsafe { (*self.0).orderByConsumed = 1 };
    }

    /// Promises that a search finds at most one row.
    pub(crate) fn set_unique(&mut self) {
        unsafe { (*self.0).idxFlags = ffi::SQLITE_INDEX_SCAN_UNIQUE };
    }

    pub fn set_estimate(&mut self, rows: i64, cost: f64) {
        unsafe { ((*self.0).estimatedRows, (*self.0).estimatedCost) = (rows, cost) };
    }
}

fn operator(code: u8) -> Option<ConstraintOperator> {
    Some(match c_int::from(code) {
        ffi::SQLITE_INDEX_CONSTRAINT_EQ => ConstraintOperator::Equal,
        ffi::SQLITE_INDEX_CONSTRAINT_GT => ConstraintOperator::Above,
        ffi::SQLITE_INDEX_CONSTRAINT_GE => ConstraintOperator::From,
        ffi::SQLITE_INDEX_CONSTRAINT_LT => ConstraintOperator::Below,
        ffi::SQLITE_INDEX_CONSTRAINT_LE => ConstraintOperator::UpTo,
        ffi::SQLITE_INDEX_CONSTRAINT_LIKE => ConstraintOperator::Like,
        ffi::SQLITE_INDEX_CONSTRAINT_GLOB => ConstraintOperator::Glob,
        ffi::SQLITE_INDEX_CONSTRAINT_IS | ffi::SQLITE_INDEX_CONSTRAINT_ISNULL => {
            ConstraintOperator::Is
        }
        _ => return None,
    })
}
