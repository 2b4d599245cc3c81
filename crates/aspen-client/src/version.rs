//! The version of this build of Aspen.

use std::sync::LazyLock;

/// The version, such as `0.1.2`. All crates of Aspen are released together.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The abbreviated hash of the commit that was built, if it is known.
pub const COMMIT: Option<&str> = option_env!("BUILD_COMMIT");

/// Returns the version of this build, followed by its commit in parentheses if that is known.
pub fn long_version() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| with_commit(VERSION, COMMIT));
    &TEXT
}

/// Formats any version and commit as [`long_version`] does.
pub fn with_commit(version: &str, commit: Option<&str>) -> String {
    commit.map_or_else(|| version.to_owned(), |commit| format!("{version} ({commit})"))
}
