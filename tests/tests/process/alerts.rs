//! The alert rules, as Prometheus evaluates them.

use std::process::Command;

use crate::shell::{are_installed, output};

#[test]
fn process_promtool_tests_of_the_alerts_pass() {
    if !are_installed(&["promtool"]) {
        return;
    }
    for arguments in [["check", "rules", "alerts.yml"], ["test", "rules", "alerts-test.yml"]] {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/monitoring");
        output(Command::new("promtool").args(arguments).current_dir(dir)).unwrap();
    }
}
