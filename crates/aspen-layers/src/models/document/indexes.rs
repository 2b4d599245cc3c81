//! Index operations of document collections: add, build, drop, check, repair.

use super::error::id_in;
use super::{Collection, DocumentError, DocumentIndex};
use crate::RemovalProgress;
use crate::index::{CheckReport, IndexError, IndexState, IndexStatistics, Intent, Progress};

impl Collection {
    /// Adds an index. Writes update it at once; queries use it once it is built
    /// ([`Collection::build_index`]), or at once when the collection is empty. An index of the same
    /// name with another definition is replaced.
    ///
    /// # Errors
    /// When a path or the filter cannot be parsed, or the definition breaks a limit, which the
    /// message names.
    pub async fn add_index(&self, index: DocumentIndex) -> Result<(), DocumentError> {
        self.change_options(|options| {
            options.indexes.retain(|other| other.name != index.name);
            options.indexes.push(index.clone());
            Ok(())
        })
        .await?;
        // Removes the entries of a replaced index.
        Ok(self.opened().records.clear_dropped(&RemovalProgress::default()).await?)
    }

    /// Adds an index and builds it, as [`Collection::add_index`] and [`Collection::build_index`]
    /// do. If interrupted, call it again to resume the build.
    ///
    /// # Errors
    /// As those two. If the existing documents violate a unique index or exceed a limit, the index
    /// is dropped again, so that it does not reject later writes.
    pub async fn create_index(
        &self,
        index: DocumentIndex,
        observe: impl FnMut(Progress),
    ) -> Result<Progress, DocumentError> {
        let name = index.name.clone();
        let began = self.refresh().await?;
        if !began.metadata.options.indexes.contains(&index) {
            self.add_index(index).await?;
        }
        let error = match self.build_index(&name, observe).await {
            Ok(progress) => return Ok(progress),
            Err(error) => error,
        };
        if !matches!(
            error,
            DocumentError::NotUnique { .. } | DocumentError::Invalid(_) | DocumentError::Pack(_)
        ) {
            let since = began.metadata.generation;
            return Err(self.build_failure(&name, since).await.ok().flatten().unwrap_or(error));
        }
        // Without the note, others only get a less helpful error.
        let _ = self.note_build_failure(&name, &error).await;
        match self.drop_index(&name).await {
            Ok(()) | Err(DocumentError::Index(IndexError::NoSuchIndex { .. })) => Err(error),
            Err(other) => Err(other),
        }
    }

    /// Builds an index online, without blocking writes. The step size adapts to the store's load,
    /// and `observe` receives the progress after each step. If interrupted, call it again to resume
    /// the build.
    ///
    /// # Errors
    /// [`DocumentError::NotUnique`] when two documents have the same values: change one of them,
    /// and call it again.
    pub async fn build_index(
        &self,
        name: &str,
        mut observe: impl FnMut(Progress),
    ) -> Result<Progress, DocumentError> {
        let opened = self.refresh().await?;
        // The replacement of an index may have been interrupted.
        Box::pin(opened.records.clear_dropped(&RemovalProgress::default())).await?;
        let mut build = opened.records.index_build(name);
        while Box::pin(build.step()).await.map_err(naming_both)? {
            observe(build.progress().await?);
        }
        let progress = build.progress().await?;
        opened.records.analyze(name).await?;
        Ok(progress)
    }

    /// Rebuilds an index. Queries do not use it until it is done.
    ///
    /// # Errors
    /// As [`Collection::build_index`].
    pub async fn rebuild_index(
        &self,
        name: &str,
        observe: impl FnMut(Progress),
    ) -> Result<Progress, DocumentError> {
        self.refresh().await?.records.disable(name).await?;
        self.build_index(name, observe).await
    }

    /// Drops an index with its entries. If interrupted, call it again to resume.
    ///
    /// # Errors
    /// [`crate::index::IndexError::NoSuchIndex`].
    pub async fn drop_index(&self, name: &str) -> Result<(), DocumentError> {
        self.drop_index_with_progress(name, &RemovalProgress::default()).await
    }

    /// Like [`Collection::drop_index`], but reports the deleted entries to `progress`.
    ///
    /// # Errors
    /// As [`Collection::drop_index`].
    pub async fn drop_index_with_progress(
        &self,
        name: &str,
        progress: &RemovalProgress,
    ) -> Result<(), DocumentError> {
        self.refresh_for(Intent::Read).await?;
        let states = self.index_states().await?;
        let is_resumed = states.contains(&(name.to_owned(), IndexState::Dropping))
            && self.options().indexes.iter().all(|index| index.name != name);
        if !is_resumed {
            self.remove_definition(name).await?;
        }
        Ok(self.opened().records.clear_dropped(progress).await?)
    }

    async fn remove_definition(&self, name: &str) -> Result<(), DocumentError> {
        self.change_options(|options| {
            let before = options.indexes.len();
            options.indexes.retain(|index| index.name != name);
            match options.indexes.len() < before {
                true => Ok(()),
                false => Err(DocumentError::no_index(name)),
            }
        })
        .await
    }

    /// Returns the states of all indexes, including those that are being dropped.
    pub(crate) async fn index_states(&self) -> Result<Vec<(String, IndexState)>, IndexError> {
        let opened = self.opened();
        opened.records.states(&opened.records.snapshot().await?).await
    }

    /// The indexes and their states, in the order in which they were added.
    ///
    /// # Errors
    /// Read errors.
    pub async fn indexes(&self) -> Result<Vec<(DocumentIndex, IndexState)>, DocumentError> {
        let opened = self.refresh_for(Intent::Read).await?;
        let snapshot = opened.records.snapshot().await?;
        let states = opened.records.states(&snapshot).await?;
        let of = |name: &str| {
            let state = states.iter().find(|(found, _)| found == name);
            state.map_or(IndexState::Building, |(_, state)| *state)
        };
        let indexes = opened.metadata.options.indexes.iter();
        Ok(indexes.map(|index| (index.clone(), of(&index.name))).collect())
    }

    /// The statistics of an index in each partition, from when it was last built or analyzed.
    ///
    /// # Errors
    /// [`crate::index::IndexError::NoSuchIndex`].
    pub async fn index_statistics(
        &self,
        name: &str,
    ) -> Result<Vec<IndexStatistics>, DocumentError> {
        let opened = self.refresh_for(Intent::Read).await?;
        let snapshot = opened.records.snapshot().await?;
        Ok(opened.records.statistics(&snapshot, name).await?)
    }

    /// Recomputes the statistics of an index.
    ///
    /// # Errors
    /// [`crate::index::IndexError::NoSuchIndex`].
    pub async fn analyze_index(&self, name: &str) -> Result<(), DocumentError> {
        Ok(self.refresh().await?.records.analyze(name).await?)
    }

    /// Checks an index against the documents, without blocking writes.
    ///
    /// # Errors
    /// [`crate::index::IndexError::NoSuchIndex`].
    pub async fn check_index(&self, name: &str) -> Result<CheckReport, DocumentError> {
        Ok(self.refresh_for(Intent::Read).await?.records.check(name).await?)
    }

    /// Checks an index against the documents, and repairs any differences.
    ///
    /// # Errors
    /// As [`Collection::check_index`].
    pub async fn repair_index(&self, name: &str) -> Result<CheckReport, DocumentError> {
        Ok(self.refresh().await?.records.repair(name).await?)
    }
}

/// In a build, the caller knows neither of two duplicates.
fn naming_both(error: IndexError) -> DocumentError {
    let own =
        if let IndexError::NotUnique { key, .. } = &error { id_in(key) } else { String::new() };
    match error.into() {
        DocumentError::NotUnique { index, values, other } => {
            DocumentError::NotUnique { index, values: format!("{values} of document {own}"), other }
        }
        error => error,
    }
}
