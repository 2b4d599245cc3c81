//! `cargo xtask coverage`: the lines of a crate that its own tests execute.

use crate::exec::{self, cargo, is_installed};
use crate::failure::{Failure, Outcome};
use crate::workspace;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Arguments of `cargo xtask coverage`.
#[derive(clap::Args)]
pub(crate) struct CoverageArguments {
    /// A directory in `crates/`, or `xtask`.
    #[arg(value_name = "CRATE")]
    name: String,
}

/// Prints the coverage of each file and writes an HTML report, even if tests fail.
pub(crate) fn run(arguments: &CoverageArguments) -> Outcome {
    let name = &arguments.name;
    let parent = if name == "xtask" { "" } else { "crates" };
    let sources = workspace::root().join(parent).join(name).join("src");
    if !sources.is_dir() {
        return Err(Failure::new(format!("`{name}` is neither a directory in crates/ nor xtask")));
    }
    let (profdata, cov) = (llvm_tool("llvm-profdata")?, llvm_tool("llvm-cov")?);
    let target = workspace::target().join("coverage");
    let results = target.join(name);
    let (raw, merged) = (results.join("raw"), results.join("merged.profdata"));
    let test = || {
        let mut command = cargo(["test", "--tests", "--no-fail-fast", "-p", name, "--target-dir"]);
        command.arg(&target).env("RUSTFLAGS", "-Cinstrument-coverage");
        command.env("LLVM_PROFILE_FILE", raw.join("%m.profraw"));
        command
    };
    let built = output(test().args(["--no-run", "--message-format=json-render-diagnostics"]))?;
    // Drops the counts of earlier runs and of build scripts.
    let _ = std::fs::remove_dir_all(&results);
    let tested = exec::run(&mut test());
    // A process that a test kills may leave a truncated profile.
    let merge = ["merge", "--sparse", "--failure-mode=all", "-o"];
    exec::run(Command::new(profdata).args(merge).args([&merged, &raw]))?;

    let report = |words: &[&str]| {
        let mut command = Command::new(&cov);
        command.args(words).arg("--instr-profile").arg(&merged).current_dir(&results);
        command.args(executables(&built).map(|path| format!("--object={path}")));
        command.arg(format!(r"--ignore-filename-regex=/{name}/src/(.*/)?tests(/|\.rs)"));
        output(command.arg("--sources").arg(&sources))
    };
    print!("{}", table(&report(&["export", "--summary-only"])?, &sources)?);
    report(&["show", "--format=html", "--show-instantiations=false", "--output-dir=."])?;
    println!("Line by line: {}", results.join("index.html").display());
    tested
}

/// Finds a tool of rustc's LLVM version. Other versions may not read its profiles.
fn llvm_tool(name: &str) -> Outcome<String> {
    let rustc = |flag| output(Command::new("rustc").arg(flag).current_dir(workspace::root()));
    let about = rustc("-vV")?;
    let version = about.split_once("LLVM version: ").unwrap_or_default().1;
    let major = version.split('.').next().unwrap_or_default();
    let bundled = PathBuf::from(rustc("--print=target-libdir")?.trim()).with_file_name("bin");
    let candidates = [bundled.join(name).display().to_string(), format!("{name}-{major}")];
    candidates.into_iter().find(|tool| is_installed(tool)).ok_or_else(|| {
        let remedy = format!("`rustup component add llvm-tools` or `apt-get install llvm-{major}`");
        Failure::new(format!("`{name}` of LLVM {major} is missing; run {remedy}"))
    })
}

/// Returns a command's output, and leaves its progress and errors on the terminal.
fn output(command: &mut Command) -> Outcome<String> {
    let line = format!("`{}`", exec::printable(command));
    let done = command.stderr(Stdio::inherit()).output();
    let done = done.map_err(|error| Failure::of(&line, error))?;
    if !done.status.success() {
        return Err(Failure::new(format!("{line} ended: {}", done.status)));
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// Returns the tests and programs in cargo's JSON messages.
fn executables(messages: &str) -> impl Iterator<Item = String> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    messages.filter_map(|message| message["executable"].as_str().map(str::to_owned))
}

/// Formats the output of `llvm-cov export`.
fn table(json: &str, sources: &Path) -> Outcome<String> {
    let export: Value =
        serde_json::from_str(json).map_err(|error| Failure::of("llvm-cov's report", error))?;
    let row = |summary: &Value, name: &Path| {
        let [covered, count, percent] = ["covered", "count", "percent"]
            .map(|field| summary["lines"][field].as_f64().unwrap_or_default());
        let name = name.strip_prefix(sources).unwrap_or(name).display();
        format!("{percent:5.1} % {covered:>6} of {count:<6} {name}\n")
    };
    let data = &export["data"][0];
    let files = data["files"].as_array().into_iter().flatten();
    let rows = files
        .map(|file| row(&file["summary"], Path::new(file["filename"].as_str().unwrap_or("?"))));
    Ok(rows.chain([row(&data["totals"], Path::new("lines in total"))]).collect())
}
