//! The catalog of a collection: its placement and its indexes, in one value.
//!
//! Every write reads it, so a write conflicts with a change of an index's state.

use aspen_core::Value;

use super::definition::SUCCESSOR_SUFFIX;
use super::keys::next_index;
use super::{Codec, IndexDefinition, IndexError, IndexState, Placement};
use crate::tuple::{self, Element, Tuple, UnpackError};

/// The version of the stored format.
const VERSION: u8 = 1;

/// The catalog of a collection, or of one of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Catalog {
    pub(crate) placement: Placement,
    /// The generation of the definition that it matches.
    pub(crate) generation: u64,
    /// The number of the newest index.
    pub(crate) last: u32,
    pub(crate) indexes: Vec<StoredIndex>,
}

/// An index as the catalog has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredIndex {
    /// Never reused for another index.
    pub(crate) number: u32,
    pub(crate) name: String,
    pub(crate) state: IndexState,
    /// The definition in words.
    definition: String,
}

impl Catalog {
    pub(crate) fn new(placement: Placement) -> Self {
        Self { placement, generation: 0, last: 0, indexes: Vec::new() }
    }

    /// What is stored; `None` when nothing is.
    pub(crate) fn decode(value: Option<&Value>) -> Result<Option<Self>, IndexError> {
        let Some(value) = value else { return Ok(None) };
        let damaged = |error: UnpackError| IndexError::corrupt("the list of indexes", error);
        let bytes = value.as_bytes();
        let (version, partitions, generation, last, indexes): (u8, u8, u64, u32, Tuple) =
            tuple::unpack(bytes).map_err(damaged)?;
        if version != VERSION {
            let why = format!("unsupported version {version}, expected {VERSION}");
            return Err(IndexError::corrupt("the list of indexes", why));
        }
        let placement = match partitions {
            0 => Placement::Global,
            partitions => Placement::Local { partitions },
        };
        let indexes = indexes.into_elements().into_iter().map(StoredIndex::decode);
        let indexes = indexes.collect::<Result<_, _>>()?;
        Ok(Some(Self { placement, generation, last, indexes }))
    }

    pub(crate) fn encode(&self) -> Result<Value, IndexError> {
        let partitions = match self.placement {
            Placement::Global => 0,
            Placement::Local { partitions } => partitions,
        };
        let indexes: Tuple = self.indexes.iter().map(StoredIndex::encode).collect();
        let generation = self.generation;
        Ok(Value::new(tuple::pack(&(VERSION, partitions, generation, self.last, indexes))?)?)
    }

    /// The index with this name, unless it is being dropped.
    pub(crate) fn index(&self, name: &str) -> Option<&StoredIndex> {
        self.indexes.iter().find(|it| it.name == name && it.state != IndexState::Dropping)
    }

    pub(crate) fn index_mut(&mut self, number: u32) -> Option<&mut StoredIndex> {
        self.indexes.iter_mut().find(|it| it.number == number)
    }

    /// Updates it to match a definition: new indexes start in `state`; indexes whose definition
    /// differs are dropped, and so are those that a new generation lacks. Returns whether anything
    /// changed.
    pub(crate) fn adopt<C: Codec>(
        &mut self,
        generation: u64,
        indexes: &[IndexDefinition<C>],
        state: IndexState,
    ) -> bool {
        let before = self.clone();
        if generation > self.generation {
            self.generation = generation;
            self.promote_successors(indexes);
            for stored in &mut self.indexes {
                if indexes.iter().all(|index| index.name != stored.name) {
                    stored.state = IndexState::Dropping;
                }
            }
        }
        for index in indexes {
            let described = index.to_string();
            let of_this_name = self.indexes.iter_mut();
            let mut of_this_name =
                of_this_name.filter(|it| it.name == index.name && it.state != IndexState::Dropping);
            match of_this_name.next() {
                Some(stored) if stored.definition == described => continue,
                Some(stored) => stored.state = IndexState::Dropping,
                None => {}
            }
            self.last = next_index(self.last);
            let (number, name) = (self.last, index.name.clone());
            self.indexes.push(StoredIndex { number, name, state, definition: described });
        }
        *self != before
    }

    /// Gives a successor the name of the index that it replaces, once that has its definition.
    fn promote_successors<C: Codec>(&mut self, indexes: &[IndexDefinition<C>]) {
        for index in indexes {
            let name = format!("{}{SUCCESSOR_SUFFIX}", index.name);
            let successor = self.index(&name).filter(|it| it.definition == index.to_string());
            let is_left = indexes.iter().all(|other| other.name != name);
            let Some(number) = successor.filter(|_| is_left).map(|it| it.number) else { continue };
            for stored in &mut self.indexes {
                if stored.number == number {
                    stored.name.clone_from(&index.name);
                } else if stored.name == index.name {
                    stored.state = IndexState::Dropping;
                }
            }
        }
    }

    /// The indexes that writes update, with their definitions.
    ///
    /// # Errors
    /// [`IndexError::UnknownIndex`] when one has no definition here.
    pub(crate) fn maintained<'a, C: Codec>(
        &'a self,
        definitions: &'a [IndexDefinition<C>],
    ) -> Result<Vec<(&'a StoredIndex, &'a IndexDefinition<C>)>, IndexError> {
        let maintained = self.indexes.iter().filter(|index| index.state.is_maintained());
        maintained
            .map(|stored| match stored.definition_in(definitions) {
                Some(definition) => Ok((stored, definition)),
                None => Err(IndexError::UnknownIndex {
                    name: stored.name.clone(),
                    stored: stored.definition.clone(),
                }),
            })
            .collect()
    }
}

impl StoredIndex {
    /// The definition in words.
    pub(crate) fn definition(&self) -> &str {
        &self.definition
    }

    /// The matching definition, if it is among these.
    pub(crate) fn definition_in<'a, C: Codec>(
        &self,
        definitions: &'a [IndexDefinition<C>],
    ) -> Option<&'a IndexDefinition<C>> {
        let mut same = definitions.iter().filter(|it| it.name == self.name);
        same.find(|it| it.to_string() == self.definition)
    }

    fn decode(element: Element) -> Result<Self, IndexError> {
        let damaged = || IndexError::corrupt("the list of indexes", "an entry is malformed");
        let Element::Tuple(tuple) = element else { return Err(damaged()) };
        let bytes = tuple::pack(&tuple)?;
        let (number, name, state, definition): (u32, String, u8, String) =
            tuple::unpack(&bytes).map_err(|_| damaged())?;
        let state = IndexState::of(state).ok_or_else(damaged)?;
        Ok(Self { number, name, state, definition })
    }

    fn encode(&self) -> Element {
        let tuple = Tuple::new().with(self.number).with(self.name.as_str());
        tuple.with(self.state as u8).with(self.definition.as_str()).into()
    }
}
