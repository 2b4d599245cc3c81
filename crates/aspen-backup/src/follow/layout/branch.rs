//! The branches of a backup directory, and the names of their files.
//!
//! Within a branch, times and revisions only grow. The first branch is the directory itself. Later
//! ones are numbered subdirectories, so their order does not depend on any clock.

use crate::{BackupError, BackupHeader, Location};

const BRANCH_PREFIX: &str = "branch-";
const FORK_SUFFIX: &str = "-fork";

/// One history of a store. The methods that list its files block.
#[derive(Clone, Debug)]
pub(crate) struct Branch {
    /// Its number, as users name it.
    pub(crate) name: String,
    pub(crate) path: Location,
    /// Whether the next branch continues this one, rather than abandoning it.
    pub(crate) is_continued: bool,
    number: u64,
}

/// What the name of a base says.
#[derive(Clone, Debug)]
pub(crate) struct BaseName {
    pub(crate) path: Location,
    pub(crate) taken_ms: u64,
    /// See [`first_segment_in`].
    pub(crate) first_segment: Option<u64>,
}

/// Returns the branches of a directory that has these entries, the oldest first.
pub(crate) fn branches(directory: &Location, names: &[String]) -> Vec<Branch> {
    let numbered = names.iter().filter_map(|name| {
        let digits = name.strip_prefix(BRANCH_PREFIX)?.trim_end_matches(FORK_SUFFIX);
        Some((digits.parse::<u64>().ok()?, name))
    });
    let mut numbered: Vec<_> = numbered.collect();
    numbered.sort();
    let (mut found, mut last) = (Vec::new(), Branch::new(1, directory.clone()));
    for (number, name) in numbered {
        found.push(Branch { is_continued: !name.ends_with(FORK_SUFFIX), ..last });
        last = Branch::new(number, directory.join(name));
    }
    found.push(last);
    found
}

/// Returns the segment that a base's name refers to. It belongs to the base's chain, and the base
/// needs no earlier one. Periodic backups and those of versions up to 0.1.3 name none.
pub(crate) fn first_segment_in(name: &str) -> Option<u64> {
    name.strip_suffix(".aspen")?.split('-').nth(3)?.parse().ok()
}

impl Branch {
    fn new(number: u64, path: Location) -> Self {
        Self { name: number.to_string(), path, is_continued: false, number }
    }

    pub(crate) fn all(directory: &Location) -> Result<Vec<Self>, BackupError> {
        Ok(branches(directory, &directory.list_from(BRANCH_PREFIX, "", usize::MAX)?))
    }

    /// Returns the branch that is being written.
    pub(crate) fn newest(directory: &Location) -> Result<Self, BackupError> {
        Ok(Self::all(directory)?.pop().unwrap_or_else(|| Self::new(1, directory.clone())))
    }

    pub(crate) fn successor(&self, directory: &Location, is_fork: bool) -> Self {
        let number = self.number.saturating_add(1);
        let suffix = if is_fork { FORK_SUFFIX } else { "" };
        Self::new(number, directory.join(format!("{BRANCH_PREFIX}{number:06}{suffix}")))
    }

    pub(crate) fn is_subdirectory(&self) -> bool {
        self.number > 1
    }

    pub(crate) fn base_path(&self, header: &BackupHeader, first_segment: Option<u64>) -> Location {
        let id = data_encoding::HEXLOWER.encode(&header.id[..4]);
        let segment = first_segment.map(|number| format!("-{number}")).unwrap_or_default();
        self.path.join(format!("base-{:014}-{id}{segment}.aspen", header.taken_ms))
    }

    pub(crate) fn segment_path(&self, number: u64) -> Location {
        self.path.join(segment_name(number))
    }

    /// Lists the bases, the oldest first.
    pub(crate) fn bases(&self) -> Result<Vec<BaseName>, BackupError> {
        let parse = |name: &String| {
            let taken_ms = name.strip_suffix(".aspen")?.split('-').nth(1)?.parse().ok()?;
            let first_segment = first_segment_in(name);
            Some(BaseName { path: self.path.join(name), taken_ms, first_segment })
        };
        Ok(self.path.list_from("base-", "", usize::MAX)?.iter().filter_map(parse).collect())
    }

    /// Lists the numbers of the segments in a range, without fetching the rest of the listing.
    pub(crate) fn segments(&self, range: std::ops::Range<u64>) -> Result<Vec<u64>, BackupError> {
        const PAGE_NAMES: usize = 1_000;
        let parse = |name: &String| {
            let number = name.strip_prefix("changes-")?.strip_suffix(".aspen")?.parse().ok()?;
            (range.contains(&number) && *name == segment_name(number)).then_some(number)
        };
        let count_max = if range.end == u64::MAX { usize::MAX } else { PAGE_NAMES };
        let (mut found, mut after) = (Vec::new(), segment_name(range.start.saturating_sub(1)));
        loop {
            let page = self.path.list_from("changes-", &after, count_max)?;
            found.extend(page.iter().filter_map(parse));
            match page.get(count_max - 1).filter(|last| **last < segment_name(range.end)) {
                Some(last) => after.clone_from(last),
                None => return Ok(found),
            }
        }
    }
}

pub(crate) fn segment_name(number: u64) -> String {
    format!("changes-{number:012}.aspen")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_are_pinned() {
        let root = Location::local("d");
        let names = ["branch-000003-fork", "branch-notes", "lock", "branch-000002"];
        let found = branches(&root, &names.map(str::to_owned));
        let order: Vec<_> =
            found.iter().map(|branch| (&*branch.name, branch.is_continued)).collect();
        assert_eq!(order, [("1", true), ("2", false), ("3", false)]);
        assert_eq!(found[1].successor(&root, true).path.path(), found[2].path.path());
        let header =
            BackupHeader { id: [1; 16], taken_ms: 5, is_stale: false, revisions: [].into() };
        for (segment, name) in [
            (None, "base-00000000000005-01010101.aspen"),
            (Some(7), "base-00000000000005-01010101-7.aspen"),
        ] {
            assert_eq!(found[0].base_path(&header, segment).path(), root.join(name).path());
            assert_eq!(first_segment_in(name), segment);
        }
    }
}
