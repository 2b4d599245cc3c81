//! Generates queries whose rows do not depend on the query plan.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const TEXTS: [&str; 16] = [
    "'a'", "'A'", "'a '", "'b'", "'1'", "'01'", "'1.0'", "'2'", "'10'", "'!'", "''", "'USER/1'",
    "'user/'", "'é'", "'z'", "'g1'",
];
const OTHER_LITERALS: [&str; 9] =
    ["1", "2", "10", "1.0", "-1", "NULL", "x'61'", "x'31'", "CAST(x'ff01' AS TEXT)"];
pub(super) const PATTERNS: [&str; 12] = [
    "GLOB 'a*'",
    "GLOB 'user/?'",
    "GLOB '[aA1]*'",
    "GLOB '1*'",
    "GLOB 'é*'",
    "LIKE 'a%'",
    "LIKE 'USER/%'",
    "LIKE 'a_b'",
    "LIKE 'a!_b' ESCAPE '!'",
    "LIKE '1%'",
    "LIKE 'É'",
    "NOT GLOB 'a*'",
];
const OPERATORS: [&str; 10] = ["=", "=", "=", "<", "<=", ">", ">=", "<>", "IS", "IS NOT"];
const COLLATIONS: [&str; 3] = ["NOCASE", "RTRIM", "BINARY"];
const TYPES: [&str; 5] = ["INTEGER", "TEXT", "NUMERIC", "REAL", "BLOB"];
const JOINS: [&str; 6] = ["JOIN", "JOIN", "CROSS JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"];

/// Every source has the columns `key`, `value`, `version` and `create_revision`.
const SOURCES: [&str; 12] = [
    "kv",
    "kv",
    "kv",
    "kv",
    "kv",
    "kv_raw",
    "kv_history",
    "(SELECT key, value, version, superseded_at AS create_revision FROM kv_history)",
    "(SELECT key COLLATE NOCASE AS key, value, version, create_revision FROM kv)",
    "(SELECT version AS key, key AS value, version, create_revision FROM kv WHERE key < 'a')",
    "(SELECT * FROM kv ORDER BY key DESC LIMIT 9)",
    r#"(SELECT value AS key, key AS value, 1 AS version, 2 AS create_revision
        FROM json_each('[1, 2, "a", "01", "B", null]'))"#,
];

pub(super) struct Generator {
    rng: StdRng,
    /// The number of table aliases in scope: `t0`, `t1` and so on.
    tables: usize,
    /// The number of enclosing subqueries and Boolean operators.
    depth: usize,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), tables: 0, depth: 0 }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.rng.random_range(0..bound)
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }

    /// Returns a query. It ends in `-- ordered` if the order of its rows is defined.
    pub(super) fn query(&mut self) -> String {
        let from = self.from();
        let (a, b) = (self.column(), self.column());
        let (order, collation) = (self.pick(&["ASC", "DESC"]), self.pick(&COLLATIONS));
        match self.below(12) {
            0 | 1 => format!("SELECT count(*) {from}"),
            2 => format!("SELECT DISTINCT {a} COLLATE BINARY {from}"),
            3 => format!(
                "SELECT t0.key, {a} {from} ORDER BY t0.key COLLATE BINARY {order}, \
                 {a} COLLATE BINARY LIMIT {} OFFSET {} -- ordered",
                1 + self.below(20),
                self.below(3)
            ),
            4 => format!(
                "SELECT count(*), count(DISTINCT {a}), max({a} COLLATE BINARY), sum(t0.version) \
                 {from} GROUP BY {b} COLLATE {collation} HAVING count(*) > {}",
                self.below(2)
            ),
            5 => format!(
                "SELECT count({a}), group_concat(hex({b}) ORDER BY hex({b}) {order}) {from}"
            ),
            6 => format!(
                "SELECT t0.key, rank() OVER w, count({a}) OVER w, sum(t0.version) OVER w {from} \
                 WINDOW w AS (PARTITION BY {b} COLLATE {collation} ORDER BY t0.key {order})"
            ),
            7 => {
                self.tables = 0;
                let operator = self.pick(&["UNION", "UNION ALL", "EXCEPT", "INTERSECT"]);
                format!("SELECT {a} COLLATE BINARY {from} {operator} SELECT t0.key {}", self.from())
            }
            8 => format!("SELECT t0.key, {} {from}", self.condition()),
            _ => format!("SELECT t0.key, {a}, {b} {from}"),
        }
    }

    /// Returns a `FROM` clause and maybe a `WHERE` clause.
    fn from(&mut self) -> String {
        let mut from = format!("FROM {}", self.source());
        for joined in 0..[0, 0, 0, 1, 1, 1, 1, 2][self.below(8)] {
            let (join, source) = (self.pick(&JOINS), self.source());
            from += &match self.below(if joined == 0 { 6 } else { 1 }) {
                // After the first join, a column name can be ambiguous.
                1 => format!(" {join} {source} USING (key)"),
                2 => format!(" {join} {source} USING ({})", self.pick(&["value", "key, version"])),
                3 if !source.starts_with("kv") => format!(" NATURAL {join} {source}"),
                4 => format!(" {join} {source} ON {}", self.condition()),
                _ => {
                    let other = self.column_of(joined);
                    let other = self.converted(other);
                    format!(" {join} {source} ON t{}.key = {other}", joined + 1)
                }
            };
        }
        if self.below(5) == 0 { from } else { format!("{from} WHERE {}", self.condition()) }
    }

    fn source(&mut self) -> String {
        self.tables += 1;
        format!("{} t{}", self.pick(&SOURCES), self.tables - 1)
    }

    fn column_of(&mut self, table: usize) -> String {
        let names = ["key", "key", "key", "key", "value", "value", "version", "create_revision"];
        format!("t{table}.{}", self.pick(&names))
    }

    fn column(&mut self) -> String {
        let table = self.below(self.tables);
        self.column_of(table)
    }

    /// Sometimes changes the affinity or collation of an expression.
    fn converted(&mut self, expression: String) -> String {
        match self.below(12) {
            0 | 1 => format!("CAST({expression} AS {})", self.pick(&TYPES)),
            2 => format!("{expression} COLLATE {}", self.pick(&COLLATIONS)),
            3 => format!("{}({expression})", self.pick(&["+", "lower", "trim", "unlikely"])),
            _ => expression,
        }
    }

    fn operand(&mut self) -> String {
        let operand = match self.below(12) {
            0..6 => self.pick(&TEXTS).to_owned(),
            6 | 7 => self.pick(&OTHER_LITERALS).to_owned(),
            // Text with numeric affinity.
            8 => format!("(SELECT {} UNION ALL SELECT CAST(1 AS INTEGER))", self.pick(&TEXTS)),
            _ => self.column(),
        };
        self.converted(operand)
    }

    fn condition(&mut self) -> String {
        let column = self.column();
        let left = if self.below(3) == 0 { self.converted(column) } else { column };
        let not = self.pick(&["", "", "", "NOT "]);
        self.depth += 1;
        let condition = match self.below(if self.depth > 2 { 9 } else { 17 }) {
            0..3 => format!("{left} {} {}", self.pick(&OPERATORS), self.operand()),
            3 => format!("{} {} {left}", self.operand(), self.pick(&OPERATORS)),
            4 => format!("{left} {not}BETWEEN {} AND {}", self.operand(), self.operand()),
            5 => format!("{left} {}", self.pick(&PATTERNS)),
            6 | 7 => {
                let values = [self.operand(), self.operand(), self.operand()];
                format!("{left} {not}IN ({})", values[self.below(3)..].join(", "))
            }
            8 => {
                let (second, operator) = (self.column(), self.pick(&OPERATORS));
                format!("({left}, {second}) {operator} ({}, {})", self.operand(), self.operand())
            }
            9 | 10 => format!("({} AND {})", self.condition(), self.condition()),
            11 | 12 => format!("{not}({} OR {})", self.condition(), self.condition()),
            13 | 14 => format!("{left} {not}IN ({})", self.subquery(1)),
            15 => format!("({left}, {}) IN ({})", self.column(), self.subquery(2)),
            _ => format!("{not}EXISTS ({})", self.subquery(1)),
        };
        self.depth -= 1;
        condition
    }

    /// Returns a subquery, which may be correlated.
    fn subquery(&mut self, columns: usize) -> String {
        let source = self.source();
        let column = |_| {
            let column = self.column_of(self.tables - 1);
            self.converted(column)
        };
        let columns = (0..columns).map(column).collect::<Vec<_>>().join(", ");
        let condition = if self.below(2) == 0 { self.condition() } else { "1".to_owned() };
        self.tables -= 1;
        format!("SELECT {columns} FROM {source} WHERE {condition}")
    }
}
