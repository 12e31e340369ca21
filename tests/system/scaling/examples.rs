//! The example applications, which check their own results.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

#[test]
#[ignore = "takes minutes, downloads models, and needs redis-server"]
fn the_examples_pass_their_checks_through_failovers_and_crashes() -> Result<()> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for option in [None, Some("--crash")] {
        let status = Command::new(checkout.join(test_support::PYTHON_ENVIRONMENT).join("bin/python"))
            .arg(checkout.join("examples/run.py"))
            .arg("--bin")
            .arg(harness::program().with_file_name(""))
            .args(option)
            .status()
            .context("run Python, which `make dependencies` installs")?;
        ensure!(status.success(), "the examples failed ({status})");
    }
    Ok(())
}
