//! Checks that Aspen fits beside crates that link SQLite or share its dependencies.

mod features;

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::check::{Check, Verdict};
use crate::exec::{cargo, run};
use crate::failure::{Failure, Outcome};
use crate::workspace;

const OLDEST_RUSQLITE: &str = "0.41.0";
const SQLX: &str =
    r#"sqlx = { version = "0.9", default-features = false, features = ["postgres"] }"#;
const DIESEL: &str =
    r#"diesel = { version = "2.4", default-features = false, features = ["sqlite"] }"#;

/// Each run checks what the earlier runs have written, with a key and with SQL, and adds to it.
const PROGRAM: &str = r#"
#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let runs: u64 = std::env::args().nth(1).ok_or("how many runs were before?")?.parse()?;
    let db = aspen_db::Aspen::open("data").await?;
    let table = db.table::<u64, u64>("runs");
    assert_eq!(table.count().await?, runs);
    table.put(runs, &runs).await?;
    let rows = db.sql("SELECT * FROM runs").await?;
    assert_eq!(rows.rows().len() as u64, runs + 1);
    db.close().await;
    Ok(())
}
"#;

pub(crate) const NEIGHBOURS: Check = Check {
    id: "neighbours",
    name: "programs with rusqlite, sqlx, diesel, rustls and reqwest",
    run: |_| programs().map(|()| Verdict::Passed),
};

pub(crate) const OLDEST_SQLITE: Check = Check {
    id: "oldest-sqlite",
    name: "storage and SQL on the oldest rusqlite",
    run: |_| tests_on_oldest().map(|()| Verdict::Passed),
};

/// Builds and runs a new program with each set of dependencies, on one database. Then checks the
/// lines for shared dependencies.
fn programs() -> Outcome {
    let directory = empty("neighbours")?;
    write(&directory.join("main.rs"), PROGRAM)?;
    for alone in [SQLX, DIESEL] {
        resolve(&directory, &["node"], alone)?;
    }
    let oldest = format!("rusqlite = \"={OLDEST_RUSQLITE}\"");
    let newest = "rusqlite = \"0.44\"";
    let together = format!("rusqlite = \"0.43\"\n{SQLX}\n{DIESEL}");
    for (runs, others) in [&oldest, newest, &oldest, &together].into_iter().enumerate() {
        resolve(&directory, &["node"], others)?;
        run(within(&directory, &["run", "--quiet", "--"]).arg(runs.to_string()))?;
    }
    features::check(&directory)
}

fn resolve(directory: &Path, features: &[&str], others: &str) -> Outcome {
    let aspen = workspace::root().join("crates/aspen-db");
    let manifest = format!(
        r#"workspace = {{}}
package = {{ name = "neighbours", edition = "2024" }}
bin = [{{ name = "neighbours", path = "main.rs" }}]
profile.dev = {{ debug = false, incremental = false }}
[dependencies]
aspen-db = {{ path = {aspen:?}, default-features = false, features = {features:?} }}
tokio = {{ version = "1", features = ["macros", "rt-multi-thread"] }}
{others}
"#
    );
    write(&directory.join("Cargo.toml"), &manifest)?;
    run(&mut within(directory, &["generate-lockfile", "--quiet"]))
}

/// The lock file has the newest version, so a copy of the sources gets the oldest.
fn tests_on_oldest() -> Outcome {
    let directory = empty("oldest-sqlite")?;
    let mut copy = Command::new("cp");
    copy.args(["-a", "Cargo.toml", "Cargo.lock", "crates", "tests", "xtask"]).arg(&directory);
    run(copy.current_dir(workspace::root()))?;
    run(&mut within(&directory, &["update", "rusqlite", "--precise", OLDEST_RUSQLITE]))?;
    let tests = ["test", "--tests", "--no-fail-fast", "-p", "aspen-storage", "-p", "aspen-sql"];
    run(within(&directory, &tests).args(["--", "--skip", "slow_"]))
}

fn within(directory: &Path, arguments: &[&str]) -> Command {
    let mut command = cargo(arguments);
    command.current_dir(directory).env("CARGO_TARGET_DIR", directory.with_extension("build"));
    command
}

fn empty(name: &str) -> Outcome<PathBuf> {
    let directory = workspace::target().join(name);
    let removed = if directory.exists() { std::fs::remove_dir_all(&directory) } else { Ok(()) };
    let created = removed.and_then(|()| std::fs::create_dir_all(&directory));
    created.map_err(|error| Failure::of(directory.display(), error))?;
    Ok(directory)
}

fn write(path: &Path, text: &str) -> Outcome {
    std::fs::write(path, text).map_err(|error| Failure::of(path.display(), error))
}
