//! The checks that precede the tests: the layout, the formatting and the linters.

use anyhow::Result;

use crate::steps::{CLIPPY, CONSOLE, python, run};
use crate::{bindings, book, dependencies, package, tidy};

/// The cheapest check runs first.
pub fn all() -> Result<()> {
    without_compiling()?;
    run(&[], "cargo", &Vec::from_iter(CLIPPY.split(' ')))
}

/// The part of [`all`] that compiles nothing.
pub fn without_compiling() -> Result<()> {
    tidy::check()?;
    book::check()?;
    bindings::check(&[])?;
    run(&[], "cargo", &["fmt", "--all", "--check"])?;
    python(&["-m", "ruff", "format", "--check", "--quiet"])?;
    python(&["-m", "ruff", "check", "--quiet"])?;
    python(&["-m", "mypy"])?;
    match dependencies::version_of("micromamba") {
        Some(_) => package::check_deployment()?,
        None => {
            println!("the linters of the workflows, the chart and the scripts are skipped: `micromamba` is not on PATH")
        }
    }
    run(&[], "npm", &["run", "--silent", "--prefix", CONSOLE, "check"])
}
