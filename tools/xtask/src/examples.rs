//! `make examples`: runs the example applications on a temporary cluster.

use std::os::unix::process::CommandExt;

use anyhow::{Context, Result};
use test_support::PYTHON_ENVIRONMENT;

use crate::{build, dependencies, steps};

/// The script replaces this process, so that `make` waits for its cleanup after Ctrl-C.
pub fn run(options: &[&str]) -> Result<()> {
    dependencies::install_for_examples()?;
    build::program()?;
    let error = steps::command(format!("{PYTHON_ENVIRONMENT}/bin/python"))
        .args(["examples/run.py", "--bin"])
        .arg(format!("{}/release", steps::target_folder()))
        .args(options)
        .exec();
    Err(error).context("run the examples")
}
