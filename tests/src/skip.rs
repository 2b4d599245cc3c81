//! Reports of tests that cannot run on this machine.

use std::io::Write;

/// Reports that the current test, or a part of it, cannot run. Call it on the test's own thread.
///
/// `need` is a one-word name for the missing thing. `xtask/src/skips.rs` reads the reports, and
/// lists the needs that CI may lack.
pub fn skip(need: &str, reason: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("an unnamed test");
    let written = match std::env::var_os("XTASK_SKIPS") {
        Some(path) => {
            // A single write keeps the lines of concurrent tests apart.
            let line = format!("{need}\t{test}: {reason}\n");
            let file = std::fs::File::options().create(true).append(true).open(path);
            file.and_then(|mut file| file.write_all(line.as_bytes()))
        }
        // `cargo test` would hide the output of `eprintln!`.
        None => std::io::stderr().write_all(format!("skipped {test}: {reason}\n").as_bytes()),
    };
    written.expect("cannot report a skipped test");
}
