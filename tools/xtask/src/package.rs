//! The Debian package, and what a newcomer meets on a fresh Debian.

use std::path::Path;

use anyhow::Result;

use crate::{dependencies, majors, steps};

/// Builds the program for all versions of PostgreSQL, and packs it into `target/debian`.
pub fn make() -> Result<()> {
    dependencies::install_for_package()?;
    let build = [
        "build",
        "--release",
        "--locked",
        "--package",
        "borealis",
        "--package",
        "packaging",
    ];
    steps::run(&[majors::BUILD_ALL], "cargo", &build)?;
    let into = format!("{}/debian", steps::target_folder());
    steps::built("packaging", &[&steps::program("borealis"), &into])
}

/// Types README's commands, `cargo install` and the package's on fresh Debian trees, and boots one of them to try the
/// service, which takes forty minutes in all.
pub fn fresh() -> Result<()> {
    dependencies::install_for_fresh()?;
    let folder = Path::new(&steps::target_folder()).join("fresh");
    steps::run(&[], "tools/packaging/fresh.sh", &[&folder.display().to_string()])
}
