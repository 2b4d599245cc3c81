//! Cost-based query planner.

mod doubts;
mod estimates;
mod probe;

use std::sync::Arc;

use aspen_core::InvalidRequest;

use super::matching::{IndexMatch, as_list};
use super::ordering::IndexOrder;
use super::plan::{Choice, IndexAccess, Plan, PlannedAccess};
use super::route::Route;
use super::{IndexPath, ORDER_FIELDS_MAX, Predicate, Query, QueryError};
use crate::index::{Codec, Collection, IndexDefinition, IndexState, PlannerStatistics, Reader};

/// Costs relative to reading one entry in a scan: a record in a scan, a record looked up by its
/// key, the start of a range, a sorted record. They are weights and not times: only the ranking of
/// plans matters, and when two plans are close, either is fine.
const RECORD_COST: f64 = 1.5;
const FETCH_COST: f64 = 6.0;
const RANGE_COST: f64 = 10.0;
const SORT_COST: f64 = 0.5;

/// The most indexes that are intersected: a third one seldom saves more than it costs.
const INTERSECTED_MAX: usize = 2;

/// The assumed number of records if it is unknown.
const RECORDS_UNKNOWN: f64 = 1_000.0;

/// A readable index that matches the query.
struct UsableIndex {
    /// `None` for the primary index.
    definition: Option<usize>,
    numbers: Vec<u32>,
    found: IndexMatch,
    /// The estimated number of entries in the ranges, over all partitions.
    entries: f64,
}

pub(crate) struct Planner<'a, C: Codec> {
    collection: &'a Collection<C>,
    query: Query,
    /// The selected fields; `None` for whole records.
    select: Option<&'a [String]>,
    /// The only route that may be chosen, from a cursor.
    route: Option<&'a Route>,
    statistics: Arc<PlannerStatistics>,
    records: f64,
    unused: Vec<(String, String)>,
    indexes: Vec<(Option<usize>, Vec<u32>)>,
}

/// Plans a query: with the given route, or else at the lowest estimated cost.
pub(crate) async fn plan<C: Codec>(
    collection: &Collection<C>,
    reader: &Reader,
    query: Query,
    select: Option<&[String]>,
    route: Option<&Route>,
) -> Result<Plan, QueryError> {
    InvalidRequest::check_limit("ORDER_FIELDS_MAX", ORDER_FIELDS_MAX, query.order.len())?;
    let Collection { inner, hints, view } = collection;
    let catalogs = match &hints.catalogs {
        Some(catalogs) => catalogs.clone(),
        None => inner.catalogs(reader).await?.into(),
    };
    let is_allowed =
        |index: &IndexDefinition<C>| hints.index.as_ref().is_none_or(|name| name == index.name());
    let (mut indexes, mut unused) = (Vec::new(), Vec::new());
    for (at, definition) in inner.indexes.iter().enumerate() {
        if !is_allowed(definition) {
            continue;
        }
        let stored = catalogs.iter().map(|catalog| {
            let index = catalog.index(definition.name());
            let index = index.filter(|it| it.definition_in(&inner.indexes).is_some());
            index.map_or(Err("not built".to_owned()), |index| match index.state {
                IndexState::Readable => Ok(index.number),
                state => Err(state.to_string()),
            })
        });
        match stored.collect::<Result<Vec<u32>, String>>() {
            Ok(numbers) => indexes.push((Some(at), numbers)),
            Err(state) => unused.push((definition.name().to_owned(), format!("it is {state}"))),
        }
    }
    let partitions = indexes.iter().flat_map(|(_, numbers)| numbers.iter().copied().enumerate());
    let statistics = inner.planner_statistics(reader, partitions.collect()).await?;
    let counted: u64 = statistics.records.iter().sum();
    let records = if counted == 0 { RECORDS_UNKNOWN } else { counted as f64 };
    if !inner.primary.columns.is_empty() && is_allowed(&inner.primary) {
        indexes.push((None, vec![0; inner.keys.len()]));
    }
    let filter = flattened(query.filter);
    let hash = seahash::hash(format!("{:?} {filter}", query.order).as_bytes());
    let query = Query { filter, order: hints.order.clone().unwrap_or(query.order), ..query };
    let mut plan =
        Planner { collection, query, select, route, statistics, records, unused, indexes }
            .plan(hash)?;
    probe::prefer_short_key_range(collection, reader, &mut plan).await?;
    if let Some(view) = view {
        doubts::settle(collection, &**view, reader, &mut plan).await?;
    }
    Ok(plan)
}

/// Flattens nested conjunctions.
fn flattened(predicate: Predicate) -> Predicate {
    match predicate {
        Predicate::And(parts) => {
            parts.into_iter().map(flattened).fold(Predicate::Everything, |all, part| all & part)
        }
        Predicate::Or(parts) if parts.len() == 1 => {
            parts.into_iter().map(flattened).fold(Predicate::Everything, |all, part| all & part)
        }
        other => other,
    }
}

impl<C: Codec> Planner<'_, C> {
    fn plan(mut self, hash: u64) -> Result<Plan, QueryError> {
        let hints = &self.collection.hints;
        let mut conjuncts = self.query.filter.conjuncts().to_vec();
        conjuncts.extend(self.query.filter.conjuncts().iter().filter_map(as_list));
        conjuncts.extend(hints.implied.iter().cloned());
        let usable = self.usable(&conjuncts)?;
        let rows = self.rows(&usable);
        let mut choices = Vec::from_iter(hints.index.is_none().then(|| self.scan(rows)));
        let may_be_rare = usable.iter().any(|index| self.may_find_few(index));
        choices.extend(usable.iter().filter_map(|index| self.index(index, rows, may_be_rare)));
        choices.extend(self.intersection(&usable));
        choices.extend(self.union(&conjuncts[..self.query.filter.conjuncts().len()], &usable)?);
        if let Some(name) = hints.index.as_ref().filter(|_| choices.is_empty()) {
            return Err(self.refusal(name).into());
        }
        // The primary index is the same scan, without the records that cannot match.
        let is_primary = |choice: &Choice| {
            matches!(choice.access, PlannedAccess::Index(IndexAccess { definition: None, .. }))
        };
        if choices.iter().any(is_primary) {
            choices.retain(|choice| !matches!(choice.access, PlannedAccess::Scan { .. }));
        }
        if let Some(route) = self.route {
            choices.retain(|choice| choice.route() == *route);
        }
        // At equal cost, prefer the one that uses more conditions.
        let conditions = |choice: &Choice| std::cmp::Reverse(choice.access.path().conditions());
        choices.sort_by(|one, other| {
            one.cost.total_cmp(&other.cost).then(conditions(one).cmp(&conditions(other)))
        });
        if choices.is_empty() {
            let detail = "it is for a different filter, order or set of indexes".to_owned();
            return Err(QueryError::Cursor { detail });
        }
        let choice = choices.remove(0);
        let Self { query, unused, .. } = self;
        Ok(Plan { query, hash, choice, rows, others: choices, unused })
    }

    /// Explains why the named index, the only one that was considered, gave no plan.
    fn refusal(&self, name: &str) -> InvalidRequest {
        let reason = match self.unused.first() {
            Some((_, reason)) => reason.as_str(),
            None if self.indexes.is_empty() => "the collection has no such index",
            None => "its leading fields match neither the filter nor the order",
        };
        InvalidRequest::new(format!("index `{name}` cannot serve the query: {reason}"))
    }

    /// The indexes that contain every record that can match.
    fn usable(&mut self, conjuncts: &[Predicate]) -> Result<Vec<UsableIndex>, QueryError> {
        let mut usable = Vec::new();
        let mut unused = Vec::new();
        for (definition, numbers) in &self.indexes {
            let index = self.definition(*definition);
            let doubts = self.collection.view.as_ref().map(|view| view.doubts(index));
            let key = &self.collection.inner.primary.columns;
            let found = match doubts.unwrap_or(Some(Vec::new())) {
                Some(doubts) => IndexMatch::of(index, key, conjuncts, &doubts)?,
                None => Err("it reads arrays, defaults or former names otherwise than the query"),
            };
            match found {
                Ok(found) => {
                    let entries = self.entries(*definition, numbers, &found);
                    let (definition, numbers) = (*definition, numbers.clone());
                    usable.push(UsableIndex { definition, numbers, found, entries });
                }
                Err(why) => unused.push((index.name().to_owned(), why.to_owned())),
            }
        }
        self.unused.extend(unused);
        Ok(usable)
    }

    fn definition(&self, at: Option<usize>) -> &IndexDefinition<C> {
        self.collection.inner.definition(at)
    }

    fn scan(&self, rows: f64) -> Choice {
        let sorts = !self.query.order.is_empty();
        let sorted = if sorts { rows * SORT_COST } else { 0.0 };
        let cost =
            RANGE_COST + self.records * RECORD_COST * self.fraction_read(rows, sorts) + sorted;
        Choice { access: PlannedAccess::Scan { records: self.records }, sorts, cost }
    }

    fn index(&self, index: &UsableIndex, rows: f64, may_be_rare: bool) -> Option<Choice> {
        let definition = self.definition(index.definition);
        let order = self.order(index);
        let sorts = order.fields < self.query.order.len();
        let is_covering = index.definition.is_some() && self.is_covered(definition);
        // A sort can stop at the limit if the entries follow its first fields.
        let stops_early = order.fields > 0 && self.query.limit.is_some();
        // Reading a whole index and looking up each record is worse than a scan, unless the index
        // provides the order.
        let gives_order = stops_early || !self.query.order.is_empty() && !sorts;
        // A partial index matches the filter by what it leaves out.
        let is_named_partial =
            self.collection.hints.index.is_some() && definition.only != Predicate::Everything;
        if index.found.conditions.is_empty() && !is_covering && !gives_order && !is_named_partial {
            return None;
        }
        let each = match index.definition {
            None => RECORD_COST,
            Some(_) if is_covering => 1.0,
            Some(_) => 1.0 + FETCH_COST,
        };
        let fraction = match sorts && stops_early {
            // In the order of the keys, a few matches can be anywhere.
            _ if may_be_rare && index.definition.is_none() => 1.0,
            true => (self.fraction_read(rows, false) + self.tied_fraction(index, order)).min(1.0),
            false => self.fraction_read(rows, sorts),
        };
        let sorted = if sorts { rows * SORT_COST } else { 0.0 };
        let cost = self.range_cost(index) + (index.entries * each + sorted) * fraction;
        let access = self.access(index, order, is_covering);
        Some(Choice { access: PlannedAccess::Index(access), sorts, cost })
    }

    /// The part of the query's order that an index provides.
    fn order(&self, index: &UsableIndex) -> IndexOrder {
        let own = index.definition.map_or(&[][..], |at| self.definition(Some(at)).columns());
        let columns = [own, self.key_columns()].concat();
        let order = IndexOrder::best(&index.found, &columns, own.len(), &self.query.order);
        let is_complete = order.fields == self.query.order.len();
        // The cursor's position is then a sort key.
        let must_sort = order.is_extended && self.route.is_some_and(|route| !route.is_extended);
        match is_complete {
            true if must_sort => IndexOrder::default(),
            false if self.query.limit.is_none() => IndexOrder::default(),
            _ => order,
        }
    }

    fn range_cost(&self, index: &UsableIndex) -> f64 {
        let IndexMatch { ranges, fixed, .. } = &index.found;
        // Whole keys are looked up together, each in its own partition.
        match index.definition.is_none() && *fixed == self.key_columns().len() {
            true => ranges.len() as f64,
            false => RANGE_COST * (ranges.len() * index.numbers.len()) as f64,
        }
    }

    fn access(&self, index: &UsableIndex, order: IndexOrder, is_covering: bool) -> IndexAccess {
        let definition = self.definition(index.definition);
        let IndexMatch { ranges, conditions, fixed, .. } = &index.found;
        let is_one = ranges.len() <= 1 && *fixed >= definition.columns().len();
        let path = IndexPath {
            index: definition.name().to_owned(),
            conditions: conditions.iter().map(ToString::to_string).collect(),
            ranges: ranges.len(),
            is_covering: is_covering || index.definition.is_none(),
            is_reverse: order.is_reverse,
            entries: index.entries,
        };
        IndexAccess {
            definition: index.definition,
            numbers: index.numbers.clone(),
            ranges: ranges.clone(),
            fixed: *fixed,
            order,
            is_covering,
            is_trusted: true,
            is_lookup: index.definition.is_none() && *fixed == definition.columns().len(),
            has_several: definition.is_multi_valued() && !is_one,
            path,
        }
    }

    /// Whether an index's entries contain every field that the query names.
    fn is_covered(&self, index: &IndexDefinition<C>) -> bool {
        let Some(select) = self.select else { return false };
        let mut paths = Vec::new();
        self.query.filter.paths(&mut paths);
        paths.extend(select.iter().map(|path| &path[..]));
        paths.extend(self.query.order.iter().map(|order| &order.path[..]));
        !index.is_multi_valued() && paths.iter().all(|path| index.holds(path))
    }

    /// An intersection of indexes that have the records in the order of their keys.
    fn intersection(&self, usable: &[UsableIndex]) -> Option<Choice> {
        let by_key = self.intersected(usable);
        if by_key.len() < 2 {
            return None;
        }
        let read: f64 = by_key.iter().map(|index| index.entries + self.range_cost(index)).sum();
        let shares = by_key.iter().map(|index| (index.entries / self.records).min(1.0));
        let found = self.records * shares.product::<f64>();
        let sorts = !self.query.order.is_empty();
        let sorted = if sorts { found * SORT_COST } else { 0.0 };
        let cost = read + found * FETCH_COST + sorted;
        let all = by_key
            .into_iter()
            .map(|index| self.access(index, IndexOrder::default(), false))
            .collect();
        Some(Choice { access: PlannedAccess::Intersection(all), sorts, cost })
    }

    /// The indexes to intersect: the most selective ones, or those of the route.
    fn intersected<'u>(&self, usable: &'u [UsableIndex]) -> Vec<&'u UsableIndex> {
        let mut by_key: Vec<&UsableIndex> = usable
            .iter()
            .filter(|index| {
                let definition = self.definition(index.definition);
                !definition.is_unique() && index.found.is_by_key(definition.columns().len())
            })
            .collect();
        if let Some(route) = self.route {
            let place =
                |index: &&UsableIndex| route.place(self.definition(index.definition).name());
            by_key.retain(|index| place(index).is_some());
            by_key.sort_by_key(place);
            return by_key;
        }
        by_key.sort_by(|one, other| one.entries.total_cmp(&other.entries));
        // An index that only repeats conditions adds nothing.
        let mut conditions: Vec<&Predicate> = Vec::new();
        by_key.retain(|index| {
            let is_new = index.found.conditions.iter().all(|it| !conditions.contains(&it));
            conditions.extend(index.found.conditions.iter().filter(|_| is_new));
            is_new
        });
        by_key.truncate(INTERSECTED_MAX);
        by_key
    }

    /// A union, if there is a selective index for each alternative. `whole` has the indexes for the
    /// whole filter.
    fn union(
        &mut self,
        conjuncts: &[Predicate],
        whole: &[UsableIndex],
    ) -> Result<Option<Choice>, QueryError> {
        let alternatives = conjuncts.iter().enumerate().find_map(|(at, conjunct)| match conjunct {
            Predicate::Or(any) => Some((at, any.clone())),
            _ => None,
        });
        let Some((at, alternatives)) = alternatives else { return Ok(None) };
        let mut rest = conjuncts.to_vec();
        rest.remove(at);
        let (mut any, mut cost, mut found) = (Vec::new(), 0.0, 0.0);
        for (number, alternative) in alternatives.into_iter().enumerate() {
            let all = rest.iter().cloned().fold(flattened(alternative.clone()), |all, it| all & it);
            let unused = self.unused.len();
            let mut usable = self.usable(all.conjuncts())?;
            self.unused.truncate(unused);
            usable.retain(|index| !index.found.conditions.is_empty());
            if let Some(route) = self.route {
                let name = route.indexes.get(number).map(String::as_str);
                usable.retain(|index| Some(self.definition(index.definition).name()) == name);
            }
            usable.sort_by(|one, other| one.entries.total_cmp(&other.entries));
            let Some(best) = usable.first() else { return Ok(None) };
            cost += self.range_cost(best) + best.entries * (1.0 + FETCH_COST);
            found += best.entries;
            any.push((alternative, self.access(best, IndexOrder::default(), false)));
        }
        // One index that has the ranges of all alternatives reads no more, and can keep an order.
        let is_same = |index: &UsableIndex| {
            index.found.conditions.contains(&conjuncts[at])
                && any.iter().all(|(_, access)| access.definition == index.definition)
        };
        if self.route.is_none() && whole.iter().any(is_same) {
            return Ok(None);
        }
        // A position names the alternative by one byte.
        if any.len() > usize::from(u8::MAX) {
            return Ok(None);
        }
        let sorts = !self.query.order.is_empty();
        let cost = cost + if sorts { found * SORT_COST } else { 0.0 };
        Ok(Some(Choice { access: PlannedAccess::Union(any), sorts, cost }))
    }
}
