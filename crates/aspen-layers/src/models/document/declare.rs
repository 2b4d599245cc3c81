//! Tells a collection the kinds of its fields, and brings its indexes into line.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::runtime::boxed;
use aspen_core::{ErrorKind, InvalidRequest};

use super::field::{FieldPath, ID_PATH};
use super::filter::with_paths;
use super::model::{Model, Shape, ValueType};
use super::place::Vocabulary;
use super::reading::Reading;
use super::{Collection, DocumentError, DocumentIndex};
use crate::FieldKind;
use crate::index::{IndexState, SUCCESSOR_SUFFIX};
use crate::models::declared::{Declared, Fallback, Missing};

impl Collection {
    /// Returns a handle whose queries and patches follow a model.
    #[must_use]
    pub fn with_model(&self, model: Arc<Model>) -> Self {
        let mut handle = self.clone();
        handle.model = Some(model);
        handle
    }

    pub(super) fn model(&self) -> Option<&Model> {
        self.model.as_deref().map(Model::latest)
    }

    /// Returns the kinds of its fields by their paths, as last seen by this handle.
    pub fn kinds(&self) -> BTreeMap<String, FieldKind> {
        self.opened().declared.kinds.clone()
    }

    /// Declares the kinds at some paths, or forgets those that are `None`. The indexes on them are
    /// rebuilt before this returns, while reads and writes continue.
    ///
    /// # Errors
    /// If a field has another kind already, or documents are duplicates under the new one. The
    /// kinds that it has added are then forgotten again.
    pub async fn set_kinds(
        &self,
        kinds: &[(impl AsRef<str>, Option<FieldKind>)],
    ) -> Result<(), DocumentError> {
        let parse =
            |(path, kind): &(_, _)| Ok((FieldPath::new(AsRef::<str>::as_ref(path))?, *kind));
        let kinds: Vec<_> = kinds.iter().map(parse).collect::<Result<_, DocumentError>>()?;
        let change = |declared: &mut Declared| {
            kinds.iter().try_for_each(|(path, kind)| declared.set(path, *kind))
        };
        self.refresh().await?;
        let before = self.kinds();
        self.change_declared(&change).await?;
        let updated = self.update_indexes(&[]).await;
        if updated.as_ref().is_err_and(|error| error.kind() == ErrorKind::Conflict) {
            // Otherwise, a unique index would go on taking values that filters find equal.
            let added = kinds.iter().filter(|(path, _)| !before.contains_key(&path.to_string()));
            let forget = |declared: &mut Declared| {
                added.clone().try_for_each(|(path, _)| declared.set(path, None))
            };
            self.change_declared(&forget).await?;
            self.update_indexes(&[]).await?;
        }
        updated
    }

    /// Tells the collection the kinds in this handle's model, and builds the indexes that it lacks
    /// or has with another meaning. Other indexes are kept. Without the right to write, existing
    /// indexes stay as they are, and queries do without those that would mislead them.
    ///
    /// # Errors
    /// As [`Collection::set_kinds`] and [`Collection::create_index`], or if an index names a field
    /// that the model lacks.
    #[boxed]
    pub async fn declare(&self, indexes: &[DocumentIndex]) -> Result<(), DocumentError> {
        let (mut indexes, before) = (indexes.to_vec(), self.opened().declared.clone());
        self.complete_model().await?;
        if let Some(model) = self.model() {
            indexes = model.stored_indexes(&indexes)?;
            let all = [self.options().indexes, indexes.clone()].concat();
            unless_denied(self.change_declared(&|declared| model.teach(declared, &all)).await)?;
        }
        let taught = self.opened().declared.clone();
        let updated = self.update_indexes(&indexes).await;
        if taught != before && updated.as_ref().is_err_and(|it| it.kind() == ErrorKind::Conflict) {
            // The duplicates must be repaired through a handle that can still be opened.
            let forget = |declared: &mut Declared| {
                if *declared == taught {
                    declared.clone_from(&before);
                }
                Ok(())
            };
            self.change_declared(&forget).await?;
            self.update_indexes(&[]).await?;
        }
        updated
    }

    async fn change_declared(
        &self,
        change: &(dyn Fn(&mut Declared) -> Result<(), DocumentError> + Sync),
    ) -> Result<(), DocumentError> {
        let opened = self.opened();
        let mut declared = opened.declared.clone();
        change(&mut declared)?;
        match declared == opened.declared {
            true => Ok(()),
            false => self.change_metadata(|_, declared| change(declared)).await,
        }
    }

    #[boxed]
    async fn update_indexes(&self, wanted: &[DocumentIndex]) -> Result<(), DocumentError> {
        let existing = self.indexes().await?;
        let is_other = |index: &&DocumentIndex| {
            !index.name.ends_with(SUCCESSOR_SUFFIX) && wanted.iter().all(|it| it.name != index.name)
        };
        for index in wanted.iter().chain(existing.iter().map(|(index, _)| index).filter(is_other)) {
            let state =
                existing.iter().find(|(it, _)| it.name == index.name).map(|(_, state)| *state);
            if state.is_some() && !self.is_as_wanted(index)? {
                unless_denied(self.replace_index(index).await)?;
            } else if state != Some(IndexState::Readable) && wanted.contains(index) {
                self.create_index(index.clone(), |_| {}).await?;
            }
        }
        Ok(())
    }

    fn is_as_wanted(&self, index: &DocumentIndex) -> Result<bool, DocumentError> {
        let opened = self.opened();
        let reading = opened.metadata.reading(&index.name);
        Ok(opened.metadata.options.indexes.contains(index)
            && Reading::of(index, self.vocabulary(&opened.declared), &reading)? == reading)
    }

    /// Builds a successor beside the index, so that its unique values stay unique meanwhile, and so
    /// that a failure changes nothing.
    async fn replace_index(&self, index: &DocumentIndex) -> Result<(), DocumentError> {
        let successor =
            DocumentIndex { name: format!("{}{SUCCESSOR_SUFFIX}", index.name), ..index.clone() };
        // One that was left behind may have an outdated reading.
        if self.options().indexes.contains(&successor) && !self.is_as_wanted(&successor)? {
            self.drop_index(&successor.name).await?;
        }
        let built = self.create_index(successor.clone(), |_| {}).await;
        if built.is_err() && self.refresh().await.is_ok() && self.is_as_wanted(index)? {
            // Another client has finished first.
            return Ok(());
        }
        built?;
        self.change_metadata(|metadata, _| metadata.promote(&successor, index)).await?;
        self.build_index(&index.name, |_| {}).await.map(drop)
    }

    pub(super) fn vocabulary<'a>(&'a self, declared: &'a Declared) -> Vocabulary<'a> {
        Vocabulary { model: self.model(), declared }
    }
}

fn unless_denied(result: Result<(), DocumentError>) -> Result<(), DocumentError> {
    result.or_else(|error| (error.kind() == ErrorKind::Denied).ok_or(error))
}

impl Model {
    /// Returns the position of a path's shape, for a caller that converts operands by it.
    #[doc(hidden)]
    pub fn shape_at(&self, path: &str) -> Option<usize> {
        let words = Vocabulary { model: Some(self), declared: &Declared::default() };
        words.locate(&FieldPath::new(path).ok()?).ok()?.shape
    }

    /// Returns whether a path leads into a type that hides its names, such as an untagged enum.
    pub(super) fn cannot_confirm(&self, path: &str) -> bool {
        let words = Vocabulary { model: Some(self), declared: &Declared::default() };
        FieldPath::new(path).is_ok_and(|it| words.locate(&it).is_ok_and(|it| it.is_unconfirmed))
    }

    /// Checks the paths of indexes, and gives them stored names.
    pub(super) fn stored_indexes(
        &self,
        indexes: &[DocumentIndex],
    ) -> Result<Vec<DocumentIndex>, DocumentError> {
        let words = Vocabulary { model: Some(self), declared: &Declared::default() };
        let stored = |text: &str| {
            let Some(path) = (text != ID_PATH).then(|| FieldPath::new(text)).transpose()? else {
                return Ok(text.to_owned());
            };
            let renamed = words.locate(&path)?.renamed;
            Ok(if renamed == path { text.to_owned() } else { renamed.to_string() })
        };
        let all = |paths: &[String]| {
            paths.iter().map(|path| stored(path)).collect::<Result<_, DocumentError>>()
        };
        let index = |index: &DocumentIndex| {
            let only = index.only.as_ref().map(|only| with_paths(only, &stored)).transpose()?;
            Ok(DocumentIndex {
                fields: all(&index.fields)?,
                covering: all(&index.covering)?,
                only,
                ..index.clone()
            })
        };
        indexes.iter().map(index).collect()
    }

    /// Adds its kinds and defaults to those of a collection that has these indexes.
    pub(super) fn teach(
        &self,
        declared: &mut Declared,
        indexes: &[DocumentIndex],
    ) -> Result<(), DocumentError> {
        let own = Vocabulary { model: Some(self), declared: &Declared::default() };
        for (path, kind) in &declared.kinds {
            let Ok(found) = own.locate(&FieldPath::new(path)?) else { continue };
            let holds = if found.place.added > 0 { ValueType::LIST } else { found.holds };
            holds.allows(*kind).ok_or_else(|| contradiction(path, *kind, holds))?;
        }
        let mut kinds = self.kinds();
        // Those of a map's values and of recursive types are declared as far as they are indexed.
        for path in
            indexes.iter().flat_map(|index| &index.fields).filter_map(|it| FieldPath::new(it).ok())
        {
            let found = own.locate(&path).ok();
            kinds.extend(found.and_then(|found| Some((found.place.path, found.holds.kind()?))));
        }
        for (path, kind) in kinds {
            declared.add(path.to_string(), kind)?;
        }
        let document = self.shape(Some(0));
        for (name, fallback) in document.variant_defaults() {
            declared.add_fallback(name, fallback);
        }
        for member in &document.members {
            declared.add_fallback(&member.name, &member.fallback);
            let Shape { choices, variant_aliases, .. } = self.shape(Some(member.shape));
            if !choices.is_empty() {
                declared.variant_aliases.insert(member.name.clone(), variant_aliases.clone());
            }
        }
        declared.variant_aliases.retain(|_, aliases| !aliases.is_empty());
        Ok(())
    }
}

impl Declared {
    fn set(&mut self, path: &FieldPath, kind: Option<FieldKind>) -> Result<(), DocumentError> {
        let place = Vocabulary { model: None, declared: self }.locate(path)?.place;
        let path = place.whole().path;
        let Some(kind) = kind else {
            self.kinds.retain(|other, _| {
                !FieldPath::new(other).is_ok_and(|it| it.segments.starts_with(&path.segments))
            });
            return Ok(());
        };
        for list in path.lists() {
            self.add(list.to_string(), FieldKind::List)?;
        }
        self.add(path.to_string(), kind)
    }

    /// Keeps the aliases of all models. A default is unknown once two of them disagree on it.
    fn add_fallback(&mut self, name: &str, Fallback { aliases, missing }: &Fallback) {
        let has_default = matches!(missing, Missing::Value(_) | Missing::Classes(_));
        if aliases.is_empty() && !has_default {
            return;
        }
        let known = self.fallbacks.entry(name.to_owned()).or_default();
        known.add_aliases(aliases);
        known.missing = match (&known.missing, missing) {
            _ if !has_default => return,
            (Missing::Value(_) | Missing::Unknown, Missing::Value(_))
                if known.missing != *missing =>
            {
                Missing::Unknown
            }
            _ => missing.clone(),
        };
    }

    fn add(&mut self, path: String, kind: FieldKind) -> Result<(), DocumentError> {
        let known = *self.kinds.entry(path.clone()).or_insert(kind);
        ValueType::Kind(kind)
            .allows(known)
            .ok_or_else(|| contradiction(&path, known, ValueType::Kind(kind)))?;
        if known == FieldKind::Datetime {
            self.kinds.insert(path, kind);
        }
        Ok(())
    }
}

impl Fallback {
    pub(super) fn add_aliases(&mut self, aliases: &[String]) {
        let new = Vec::from_iter(aliases.iter().filter(|it| !self.aliases.contains(it)).cloned());
        self.aliases.extend(new);
    }
}

fn contradiction(path: &str, known: FieldKind, holds: ValueType) -> InvalidRequest {
    InvalidRequest::new(format!(
        "the collection's field `{path}` has the kind {known}, and cannot also hold {holds}; use another field, or forget its kind with `set_kinds` or `aspen doc kinds --forget`"
    ))
}
