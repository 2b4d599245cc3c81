//! The tables, and the plan by which a query reads one: its conditions, order and columns.

use std::ffi::{CStr, CString, c_int};
use std::sync::atomic::Ordering;

use aspen_core::{Projection, ScanOrder};
use rusqlite::types::ValueRef;

use super::pushdown::Pushdown;
use super::session::QuerySession;
use crate::views::DEFINED_TABLE;
use crate::vtab::{ConstraintOperator, IndexInfo};

/// A virtual table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Table {
    /// The keys that exist, as text.
    Kv,
    /// The same as bytes.
    KvRaw,
    /// Every version that can still be read.
    KvHistory,
    /// The revision and horizon of each shard.
    KvState,
}

impl Table {
    pub(super) const ALL: [Self; 4] = [Self::Kv, Self::KvRaw, Self::KvHistory, Self::KvState];

    pub(super) const fn name(self) -> &'static CStr {
        match self {
            Self::Kv => c"kv",
            Self::KvRaw => c"kv_raw",
            Self::KvHistory => c"kv_history",
            Self::KvState => c"kv_state",
        }
    }

    /// The columns of the view of the same name in one shard, and `shard`, which `SELECT *` leaves
    /// out where a row's key determines it.
    pub(super) fn definition(self, has_shard_column: bool) -> CString {
        let shard = match self {
            // The column keeps its place, under a name that no query uses.
            _ if !has_shard_column => r#""shard of the row" INTEGER HIDDEN"#,
            Self::Kv | Self::KvRaw => "shard INTEGER HIDDEN",
            Self::KvHistory | Self::KvState => "shard INTEGER",
        };
        let counters = "version INTEGER, create_revision INTEGER";
        let live = format!("{counters}, mod_revision INTEGER, lease INTEGER, {shard}");
        let columns = match self {
            Self::Kv => format!("key TEXT PRIMARY KEY, value TEXT, {live}"),
            Self::KvRaw => format!("key BLOB PRIMARY KEY, value BLOB, {live}"),
            Self::KvHistory => format!(
                "key TEXT, revision INTEGER, value TEXT, {counters}, lease INTEGER, \
                 superseded_at INTEGER, {shard}, PRIMARY KEY (key, revision)"
            ),
            Self::KvState => format!("revision INTEGER, horizon INTEGER, {shard} PRIMARY KEY"),
        };
        let definition = format!("CREATE TABLE \"{DEFINED_TABLE}\" ({columns}) WITHOUT ROWID");
        CString::new(definition).unwrap_or_default()
    }

    const fn key_column(self) -> Option<c_int> {
        match self {
            Self::Kv | Self::KvRaw | Self::KvHistory => Some(0),
            Self::KvState => None,
        }
    }

    const fn shard_column(self) -> c_int {
        match self {
            Self::Kv | Self::KvRaw => 6,
            Self::KvHistory => 7,
            Self::KvState => 2,
        }
    }

    const fn value_column(self) -> c_int {
        match self {
            Self::Kv | Self::KvRaw => 1,
            Self::KvHistory | Self::KvState => 2,
        }
    }

    /// Whether rows come in the order of their keys, which are unique.
    const fn is_by_key(self) -> bool {
        matches!(self, Self::Kv | Self::KvRaw)
    }

    fn condition(self, column: c_int, operator: ConstraintOperator) -> Option<Condition> {
        if column == self.shard_column() {
            return (operator == ConstraintOperator::Equal).then_some(Condition::Shard);
        }
        if Some(column) != self.key_column() {
            return None;
        }
        match operator {
            ConstraintOperator::Equal => Some(Condition::Equal),
            ConstraintOperator::Above => Some(Condition::Above),
            ConstraintOperator::From => Some(Condition::From),
            ConstraintOperator::Below => Some(Condition::Below),
            ConstraintOperator::UpTo => Some(Condition::UpTo),
            ConstraintOperator::Glob => Some(Condition::Glob),
            ConstraintOperator::Like => Some(Condition::Like),
            ConstraintOperator::Is => None,
        }
    }
}

/// A condition that a table uses to read less. All but the last are on the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Equal,
    /// `Equal`, with a value that is not known when the query is planned.
    Lookup,
    Above,
    From,
    Below,
    UpTo,
    Glob,
    Like,
    Shard,
}

impl Condition {
    const ALL: [Self; 9] = [
        Self::Equal,
        Self::Lookup,
        Self::Above,
        Self::From,
        Self::Below,
        Self::UpTo,
        Self::Glob,
        Self::Like,
        Self::Shard,
    ];

    /// Its letter in the text that SQLite hands from the planning to the reading.
    const fn letter(self) -> char {
        (b'a' + self as u8) as char
    }

    /// The conditions that a text names, one for each value that comes with it.
    pub(super) fn named(text: &str) -> impl Iterator<Item = Self> {
        let condition = |byte: u8| Self::ALL.get(usize::from(byte.wrapping_sub(b'a'))).copied();
        text.bytes().filter_map(condition)
    }
}

/// The number of the plan that reads whole entries in key order.
pub(super) const FORWARD: c_int = 0;
const REVERSE: c_int = 1;
const KEYS_ONLY: c_int = 2;
const COUNT_ONLY: c_int = 4;

/// The order in which rows are read, and what of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TablePlan {
    pub(super) order: ScanOrder,
    pub(super) projection: Projection,
}

impl TablePlan {
    fn number(self) -> c_int {
        let order = if self.order == ScanOrder::Reverse { REVERSE } else { 0 };
        order
            | match self.projection {
                Projection::Full => 0,
                Projection::KeysOnly => KEYS_ONLY,
                Projection::CountOnly => COUNT_ONLY,
            }
    }

    /// The plan that [`choose`] has numbered.
    pub(super) fn of_number(number: c_int) -> Self {
        let order = match number & REVERSE {
            0 => ScanOrder::Forward,
            _ => ScanOrder::Reverse,
        };
        let projection = match number & (KEYS_ONLY | COUNT_ONLY) {
            0 => Projection::Full,
            KEYS_ONLY => Projection::KeysOnly,
            _ => Projection::CountOnly,
        };
        Self { order, projection }
    }
}

/// Chooses how a query that uses columns, or only counts, reads a table.
pub(super) fn choose(
    table: Table,
    info: &mut IndexInfo<'_>,
    session: &QuerySession,
    uses_columns: bool,
) -> rusqlite::Result<()> {
    let pushdown = session.pushdown;
    let conditions = usable(table, info, pushdown);
    for (argument, (place, _)) in (1..).zip(&conditions) {
        info.pass(*place, argument, false);
    }
    let letters: String = conditions.iter().map(|(_, condition)| condition.letter()).collect();
    let order = order(table, info);
    if order.is_some() {
        info.set_ordered();
    }
    let is_on_key = |(_, condition): &(usize, Condition)| *condition != Condition::Shard;
    if table == Table::Kv && (order.is_some() || conditions.iter().any(is_on_key)) {
        session.searches_keys.store(true, Ordering::Relaxed);
    }
    let projection = match info.uses_column(table.value_column()) {
        _ if table.is_by_key() && pushdown.counts && !uses_columns => Projection::CountOnly,
        false => Projection::KeysOnly,
        true => Projection::Full,
    };
    estimate(table, info, &conditions);
    info.set_plan(TablePlan { order: order.unwrap_or_default(), projection }.number(), &letters)
}

/// The conditions that narrow the rows, with their places. Only those that compare byte by byte.
fn usable(table: Table, info: &IndexInfo<'_>, pushdown: Pushdown) -> Vec<(usize, Condition)> {
    let conditions = info.constraints().filter_map(|constraint| {
        let condition = table.condition(constraint.column, constraint.operator)?;
        let condition = match (condition, constraint.constant) {
            (Condition::Shard | Condition::Glob | Condition::Like, _) => Some(condition),
            // Neither affinity nor collation applies to blobs.
            _ if table == Table::KvRaw => Some(condition),
            (_, Some(ValueRef::Integer(_) | ValueRef::Real(_))) => None,
            (_, Some(_)) => Some(condition),
            (Condition::Equal, None) => pushdown.lookups.then_some(Condition::Lookup),
            (_, None) => pushdown.text_stays_text.then_some(condition),
        };
        Some((constraint.place, condition?))
    });
    conditions.collect()
}

/// The order of the keys that the query asks for first. Keys are unique, so whatever it orders by
/// afterwards changes nothing.
fn order(table: Table, info: &IndexInfo<'_>) -> Option<ScanOrder> {
    let (column, order) = info.first_order()?;
    (table.is_by_key() && Some(column) == table.key_column()).then_some(order)
}

/// Tells SQLite roughly what the rows cost, so that it chooses the right side of a join to search:
/// a request to a shard costs as much as reading some hundred rows.
fn estimate(table: Table, info: &mut IndexInfo<'_>, conditions: &[(usize, Condition)]) {
    let has = |wanted: &[Condition]| conditions.iter().any(|(_, it)| wanted.contains(it));
    let rows: u32 = match table {
        Table::KvState => 10,
        Table::Kv | Table::KvRaw if has(&[Condition::Equal, Condition::Lookup]) => 1,
        Table::KvHistory if has(&[Condition::Equal, Condition::Lookup]) => 10,
        _ if has(&[Condition::Glob, Condition::Like]) => 10_000,
        _ if has(&[Condition::Above, Condition::From, Condition::Below, Condition::UpTo]) => 50_000,
        _ => 1_000_000,
    };
    info.set_estimate(rows.into(), f64::from(rows) + 300.0);
    // Not for a lookup, which may turn out to match several keys: SQLite skips an unused LEFT JOIN
    // that it believes to be unique, and then the lookup is never checked.
    if rows == 1 && has(&[Condition::Equal]) {
        info.set_unique();
    }
}
