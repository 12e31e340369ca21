//! The example applications, which check their own results.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

#[test]
#[ignore = "takes minutes, downloads models, and needs redis-server"]
fn the_examples_pass_their_checks_through_failovers_and_crashes() -> Result<()> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for option in [None, Some("--crash")] {
        let folder = harness::new_directory("examples");
        let status = Command::new(checkout.join(test_support::PYTHON_ENVIRONMENT).join("bin/python"))
            .arg(checkout.join("examples/run.py"))
            .arg("--bin")
            .arg(harness::program().with_file_name(""))
            .args(option)
            .arg("--logs")
            .arg(folder.join("log"))
            .status()
            .context("run Python, which `make dependencies` installs")?;
        crash_check::tear_down(&folder);
        std::fs::remove_dir_all(folder)?;
        ensure!(status.success(), "the examples failed ({status})");
    }
    Ok(())
}
