//! The Debian package, and what a newcomer meets on a fresh Debian.

use std::path::Path;

use anyhow::Result;

use crate::{build, dependencies, steps};

/// Builds the program of the package and the image, and returns its path.
pub fn build() -> Result<String> {
    dependencies::install_for_package()?;
    build::distribution()
}

/// Builds that program, and packs it into `target/debian`.
pub fn make() -> Result<()> {
    steps::package("packaging", &[&build()?, &format!("{}/debian", steps::target_folder())])
}

/// Types README's commands, `cargo install` and the package's on fresh Debian trees, and boots one of them to try the
/// service, which takes hours.
pub fn fresh() -> Result<()> {
    dependencies::install_for_fresh()?;
    let folder = Path::new(&steps::target_folder()).join("fresh");
    steps::run(&[], "tools/packaging/fresh.sh", &[&folder.display().to_string()])
}
