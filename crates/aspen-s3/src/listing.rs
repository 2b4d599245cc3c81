//! Listings, page by page, so that a failed request repeats only one page.

use std::collections::BTreeSet;
use std::io;

use aspen_backup::StorageFailure;
use object_store::ListResult;
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;

use crate::bucket::Bucket;

/// The size of the first page if few names are wanted.
const SHORT_PAGE_NAMES: usize = 100;

/// The arguments of [`aspen_backup::ObjectStorage::list_from`].
pub(crate) struct NameQuery<'a> {
    pub(crate) bucket: &'a Bucket,
    pub(crate) directory: Path,
    pub(crate) prefix: &'a str,
    pub(crate) after: &'a str,
    pub(crate) count_max: usize,
}

impl NameQuery<'_> {
    /// Lets the server filter, and lists the whole directory if it cannot.
    pub(crate) fn run(&self) -> io::Result<Vec<String>> {
        let is_filtered = !self.prefix.is_empty() || !self.after.is_empty();
        match self.collect(self.prefix, self.after) {
            Err(error)
                if is_filtered && StorageFailure::of(&error) == StorageFailure::Permanent =>
            {
                self.collect("", "")
            }
            // A server that takes every prefix for a directory finds nothing.
            Ok(names) if names.is_empty() && !self.prefix.is_empty() => {
                let sample = self.page("", self.after, None, true)?;
                let is_confirmed = self.wanted_names(&sample.result).is_empty();
                if is_confirmed { Ok(names) } else { self.collect("", self.after) }
            }
            listed => listed,
        }
    }

    fn collect(&self, prefix: &str, after: &str) -> io::Result<Vec<String>> {
        let (mut names, mut seen_tokens) = (BTreeSet::new(), BTreeSet::new());
        let mut token = None;
        loop {
            let is_short = token.is_none() && self.count_max <= SHORT_PAGE_NAMES;
            let page = self.page(prefix, after, token, is_short)?;
            names.extend(self.wanted_names(&page.result));
            token = page.page_token.filter(|token| !token.is_empty());
            if token.is_none() || (names.len() >= self.count_max && self.sorts_by_name()?) {
                return Ok(names.into_iter().take(self.count_max).collect());
            }
            if !seen_tokens.insert(token.clone()) {
                return Err(StorageFailure::Permanent.error("the server repeats a listing's page"));
            }
        }
    }

    /// Returns whether later pages hold only later names. A server that sorts differently, such as
    /// rclone, reveals it by ignoring or refusing an offset. The directory must not be empty.
    fn sorts_by_name(&self) -> io::Result<bool> {
        if let Some(known) = self.bucket.sorts_by_name.get() {
            return Ok(*known);
        }
        let is_sorted = match self.page("", "zz", None, true) {
            Ok(page) => self.names(&page.result).all(|name| name >= "z"),
            Err(error) if StorageFailure::of(&error) == StorageFailure::Permanent => false,
            Err(error) => return Err(error),
        };
        Ok(*self.bucket.sorts_by_name.get_or_init(|| is_sorted))
    }

    fn page(
        &self,
        prefix: &str,
        after: &str,
        page_token: Option<String>,
        is_short: bool,
    ) -> io::Result<PaginatedListResult> {
        let key =
            |name: &str| format!("{}/{name}", self.directory).trim_start_matches('/').to_owned();
        // rclone sorts by time, and skips everything older than an offset that names an object.
        let after = after.strip_suffix(|_: char| true).unwrap_or_default();
        let options = PaginatedListOptions {
            offset: (page_token.is_none() && !after.is_empty()).then(|| key(after)),
            delimiter: Some("/".into()),
            max_keys: is_short.then_some(SHORT_PAGE_NAMES),
            page_token,
            ..PaginatedListOptions::default()
        };
        let prefix = Some(key(prefix)).filter(|prefix| !prefix.is_empty());
        let page = self.bucket.start((prefix, options), |store, (prefix, options)| async move {
            store.list_paginated(prefix.as_deref(), options).await
        });
        page.wait()
    }

    fn names<'p>(&self, page: &'p ListResult) -> impl Iterator<Item = &'p str> {
        let objects = page.objects.iter().map(|object| &object.location);
        let entries = objects.chain(&page.common_prefixes).filter(|path| **path != self.directory);
        entries.filter_map(Path::filename)
    }

    fn wanted_names(&self, page: &ListResult) -> Vec<String> {
        let is_wanted = |name: &&str| name.starts_with(self.prefix) && *name > self.after;
        self.names(page).filter(is_wanted).map(str::to_owned).collect()
    }
}
