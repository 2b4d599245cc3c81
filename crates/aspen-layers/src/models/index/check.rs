//! Consistency checks and repairs of indexes.

use std::collections::BTreeMap;

use aspen_core::{Key, KeyRange, Value};
use aspen_txn::{RangeQuery, Transaction};

use super::build_step::find_index;
use super::catalog::{Catalog, StoredIndex};
use super::entry::{IndexEntry, display_key};
use super::keys::{Keys, packed, rest_after, unpacked};
use super::{Codec, Collection, IndexDefinition, IndexError, Reader};
use crate::subspace::Subspace;

/// The maximum number of findings that a report lists. Any others are only counted.
pub const FINDINGS_MAX: usize = 100;

/// How many records or entries one transaction compares; fewer where a record may have many
/// entries.
const PAGE: u32 = 500;
const PAGE_MULTI_VALUED: u32 = 50;

/// A difference between an index and the records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// A record's entry is missing, or has another value.
    Missing {
        /// The record.
        record: String,
        /// The entry's key.
        entry: Key,
    },
    /// An entry belongs to no record.
    Dangling {
        /// The entry's key.
        entry: Key,
    },
    /// Two records have the same tuple of a unique index; only one can have the entry.
    NotUnique {
        /// The record that has no entry.
        record: String,
        /// The entry's key.
        entry: Key,
    },
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckReport {
    /// The records that were compared.
    pub records: u64,
    /// The entries that were compared.
    pub entries: u64,
    /// The number of differences, repaired ones included.
    pub differences: u64,
    /// The number of repaired differences.
    pub repaired: u64,
    /// The first differences, at most [`FINDINGS_MAX`].
    pub findings: Vec<Finding>,
}

/// Whether differences are only reported, or repaired too.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CheckMode {
    Check,
    Repair,
}

impl<C: Codec> Collection<C> {
    /// Checks an index against the records in both directions: every record must have its entries,
    /// and every entry its record. Each page is compared at its own revision, so writes can
    /// continue and no history has to be retained.
    ///
    /// # Errors
    /// [`IndexError::NoSuchIndex`]; [`IndexError::State`] when writes do not update it; read
    /// errors.
    pub async fn check(&self, name: &str) -> Result<CheckReport, IndexError> {
        self.compare(name, CheckMode::Check).await
    }

    /// Like [`Collection::check`], but also repairs the index, using one transaction per page.
    ///
    /// # Errors
    /// As [`Collection::check`]; errors of the transactions.
    pub async fn repair(&self, name: &str) -> Result<CheckReport, IndexError> {
        self.compare(name, CheckMode::Repair).await
    }

    async fn compare(&self, name: &str, mode: CheckMode) -> Result<CheckReport, IndexError> {
        let reader = Reader::from(&self.inner.database.begin());
        let mut report = CheckReport::default();
        for (catalog, keys) in
            self.inner.catalogs(&reader).await?.iter().zip(self.inner.keys.iter())
        {
            let index = find_index(catalog, name)?;
            let (definition, entries) = (self.checked(index)?, keys.entries(index.number)?);
            let comparison =
                Comparison { collection: self, keys, index, definition, entries, mode };
            // Dangling entries first: a unique one may occupy the key of a missing one.
            comparison.run(Direction::Entries, &mut report).await?;
            comparison.run(Direction::Records, &mut report).await?;
        }
        Ok(report)
    }

    /// The definition of an index; an error if writes do not update it.
    fn checked(&self, index: &StoredIndex) -> Result<&IndexDefinition<C>, IndexError> {
        let name = index.name.clone();
        if !index.state.is_maintained() {
            return Err(IndexError::State { name, state: index.state.to_string() });
        }
        let definition = index.definition_in(&self.inner.indexes);
        let stored = index.definition().to_owned();
        definition.ok_or(IndexError::UnknownIndex { name, stored })
    }
}

/// The side that is scanned and compared with the other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Entries,
    Records,
}

/// The comparison of one partition's index with its records.
struct Comparison<'a, C: Codec> {
    collection: &'a Collection<C>,
    keys: &'a Keys,
    index: &'a StoredIndex,
    definition: &'a IndexDefinition<C>,
    entries: Subspace,
    mode: CheckMode,
}

/// The result of one page.
struct ComparedPage {
    looked_at: u64,
    findings: Vec<Finding>,
    /// The number of repaired differences.
    repaired: u64,
    /// The rest of the range.
    left: Option<KeyRange>,
}

impl<C: Codec> Comparison<'_, C> {
    async fn run(&self, direction: Direction, report: &mut CheckReport) -> Result<(), IndexError> {
        let mut left = Some(match direction {
            Direction::Entries => self.entries.range(),
            Direction::Records => self.keys.records.range(),
        });
        while let Some(range) = left {
            let database = &self.collection.inner.database;
            let page =
                database.run(async |tx| self.page(&tx, direction, range.clone()).await).await?;
            match direction {
                Direction::Entries => report.entries += page.looked_at,
                Direction::Records => report.records += page.looked_at,
            }
            report.differences += page.findings.len() as u64;
            report.repaired += page.repaired;
            let room = FINDINGS_MAX - report.findings.len();
            report.findings.extend(page.findings.into_iter().take(room));
            left = page.left;
        }
        Ok(())
    }

    async fn page(
        &self,
        tx: &Transaction,
        direction: Direction,
        range: KeyRange,
    ) -> Result<ComparedPage, IndexError> {
        self.check_state(tx).await?;
        let size = match self.definition.is_multi_valued() {
            true => PAGE_MULTI_VALUED,
            false => PAGE,
        };
        let page = tx.get_range(RangeQuery::new(range.clone()).page(size)).await?;
        let left = match (&page.next, page.entries.last()) {
            (Some(_), Some((last, _))) => Some(rest_after(&range, last)),
            (Some(_), None) => Some(range),
            (None, _) => None,
        };
        let looked_at = page.entries.len() as u64;
        let findings = match direction {
            Direction::Entries => self.dangling(tx, page.entries).await?,
            Direction::Records => self.missing(tx, page.entries).await?,
        };
        let repaired = findings.iter().filter(|it| self.is_repaired(it)).count() as u64;
        Ok(ComparedPage { looked_at, findings, repaired, left })
    }

    /// Makes sure that writes still update the index when the transaction commits: an entry that is
    /// repaired in a disabled or dropped index would stay forever.
    async fn check_state(&self, tx: &Transaction) -> Result<(), IndexError> {
        let catalog = Catalog::decode(tx.get(&self.keys.catalog_key()?).await?.as_ref())?;
        let catalog = catalog.ok_or_else(|| self.collection.inner.no_collection())?;
        let StoredIndex { number, name, .. } = self.index;
        match catalog.indexes.iter().find(|it| it.number == *number) {
            Some(index) => self.collection.checked(index).map(drop),
            None => Err(IndexError::NoSuchIndex { name: name.clone() }),
        }
    }

    fn is_repaired(&self, finding: &Finding) -> bool {
        self.mode == CheckMode::Repair && !matches!(finding, Finding::NotUnique { .. })
    }

    /// The entries of a page that belong to no record.
    async fn dangling(
        &self,
        tx: &Transaction,
        page: Vec<(Key, Value)>,
    ) -> Result<Vec<Finding>, IndexError> {
        let columns = self.definition.columns.len();
        let decoded = page.iter().map(|(key, value)| {
            IndexEntry::<C::Key>::decode(&self.entries, columns, key, value).ok().map(|it| it.key)
        });
        let owners: Vec<Option<C::Key>> = decoded.collect();
        let keys: Vec<C::Key> = owners.iter().flatten().cloned().collect();
        let mut records = self.collection.get_many(tx, &keys).await?.into_iter();
        let mut findings = Vec::new();
        for ((entry, value), owner) in page.into_iter().zip(owners) {
            let expected = match &owner {
                Some(key) => self.expected(key, records.next().flatten())?,
                None => BTreeMap::new(),
            };
            if expected.get(&entry) == Some(&value) {
                continue;
            }
            if self.mode == CheckMode::Repair {
                tx.delete(entry.clone())?;
            }
            findings.push(Finding::Dangling { entry });
        }
        Ok(findings)
    }

    fn expected(
        &self,
        key: &C::Key,
        record: Option<C::Record>,
    ) -> Result<BTreeMap<Key, Value>, IndexError> {
        let Some(record) = record else { return Ok(BTreeMap::new()) };
        let codec = &self.collection.inner.codec;
        self.definition.entries_of(codec, &self.entries, key, &record)
    }

    /// The entries that the records of a page lack.
    async fn missing(
        &self,
        tx: &Transaction,
        page: Vec<(Key, Value)>,
    ) -> Result<Vec<Finding>, IndexError> {
        let reader = Reader::from(tx);
        let mut expected: Vec<(String, Key, Value)> = Vec::new();
        for (stored, value) in page {
            let key: C::Key = unpacked(&stored, &self.keys.records)?;
            let (record, _) = self.collection.inner.decode(&reader, &key, &stored, value).await?;
            let entries = self.expected(&key, Some(record))?;
            let name = display_key(&key);
            expected.extend(entries.into_iter().map(|(key, value)| (name.clone(), key, value)));
        }
        let keys: Vec<Key> = expected.iter().map(|(_, key, _)| key.clone()).collect();
        let found = reader.get_in_batches(&keys).await?;
        let found = keys.into_iter().zip(found).filter_map(|(key, found)| Some((key, found?)));
        let mut found: BTreeMap<Key, Value> = found.collect();
        let mut findings = Vec::new();
        for (record, entry, value) in expected {
            match found.get(&entry) {
                Some(found) if *found == value => continue,
                Some(found) if self.is_of_another(&entry, found, &value) => {
                    findings.push(Finding::NotUnique { record, entry });
                    continue;
                }
                _ => {}
            }
            if self.mode == CheckMode::Repair {
                tx.set(entry.clone(), value.clone())?;
                found.insert(entry.clone(), value);
            }
            findings.push(Finding::Missing { record, entry });
        }
        Ok(findings)
    }

    /// Whether the entry found belongs to another record.
    fn is_of_another(&self, entry: &Key, found: &Value, expected: &Value) -> bool {
        let owner = |value| {
            let columns = self.definition.columns.len();
            let entry = IndexEntry::<C::Key>::decode(&self.entries, columns, entry, value).ok()?;
            packed(&entry.key).ok()
        };
        owner(found) != owner(expected)
    }
}
