//! `aspen-node`: one node of an Aspen cluster as a process.

#[cfg(not(madsim))]
mod program;

#[cfg(not(madsim))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    #[allow(unsafe_code, reason = "SQLite's allocator can be set only before its first use")]
    // SAFETY: no other thread exists yet.
    let is_counted = unsafe { aspen_storage::count_query_memory() };
    debug_assert!(is_counted);
    program::run_program()
}

/// A simulation has no processes, but Cargo builds a package's programs with its tests.
#[cfg(madsim)]
fn main() {}
