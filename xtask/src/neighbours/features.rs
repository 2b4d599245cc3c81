//! The lines with which a program undoes the effects of the features that Aspen's dependencies
//! turn on. `docs/embedding.md` lists them.

use std::path::Path;
use std::time::Duration;

use super::{resolve, within, write};
use crate::exec::{output_within, run};
use crate::failure::{Failure, Outcome};

/// The features of `aspen-db` that affect other crates.
const FEATURES: &[&str] = &["documents", "s3"];

const DEPENDENCIES: &str = r#"
log = "0.4"
reqwest = { version = "0.13", default-features = false }
rustls = "0.23"
serde_json = "1"
tracing = "0.1"
"#;

const HEADER: &str = "#![allow(warnings)]\nuse aspen_db as _;\n";

const PROVIDER: &str = "let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();";

/// Code that passes in a program without Aspen, and beside Aspen only with a line.
struct Remedy {
    before: &'static str,
    line: &'static str,
    after: &'static str,
}

const REMEDIES: [Remedy; 5] = [
    Remedy { before: "", line: PROVIDER, after: "let _ = rustls::ClientConfig::builder();" },
    Remedy { before: "", line: PROVIDER, after: "let _ = reqwest::Client::new();" },
    Remedy {
        before: r#"unsafe { std::env::set_var("SSL_CERT_FILE", "/dev/null") };
            unsafe { std::env::remove_var("SSL_CERT_DIR") };
            let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
            let _ = reqwest::Client::builder()"#,
        line: ".tls_certs_only([])",
        after: ".build().unwrap();",
    },
    Remedy {
        before: r#"let mut value = serde_json::json!({"b": 1, "a": 2});"#,
        line: "value.sort_all_objects();",
        after: r##"assert_eq!(value.to_string(), r#"{"a":2,"b":1}"#);"##,
    },
    Remedy {
        before: "struct Unused;
            impl log::Log for Unused {
                fn enabled(&self, _: &log::Metadata) -> bool { true }
                fn log(&self, _: &log::Record) { panic!() }
                fn flush(&self) {}
            }
            log::set_logger(&Unused).unwrap();
            log::set_max_level(log::LevelFilter::Info);",
        line: "let _ = tracing::dispatcher::set_global_default(tracing::Dispatch::none());",
        after: r#"tracing::info!("an event");"#,
    },
];

/// Runs each remedy's code with its line, and without it to see that the line is still needed.
pub(super) fn check(directory: &Path) -> Outcome {
    resolve(directory, FEATURES, DEPENDENCIES)?;
    for Remedy { before, line, after } in REMEDIES {
        let build = |line: &str| {
            let source = format!("{HEADER}fn main() {{\n{before}\n{line}\n{after}\n}}");
            write(&directory.join("main.rs"), &source)?;
            run(&mut within(directory, &["build", "--quiet"]))
        };
        let start =
            || output_within(&mut within(directory, &["run", "--quiet"]), Duration::from_secs(60));
        build(line)?;
        start()?;
        build("")?;
        if start().is_ok() {
            return Err(Failure::new(format!("`{after}` no longer needs `{line}`")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_every_line() {
        let manual = include_str!("../../../docs/embedding.md");
        for Remedy { line, .. } in REMEDIES {
            assert!(manual.contains(&format!("`{line}`")), "{line}");
        }
    }
}
