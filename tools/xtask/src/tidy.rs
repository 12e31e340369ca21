//! The laws of the layout: which crate may depend on which, where `unsafe` may stand, and what the manual keeps to.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::arrows::{ARROWS, GROUPS, SHELLS};
use crate::{circles, manual};

const MAP: &str = "tools/xtask/src/arrows.rs";
/// The only crates that may hold `unsafe`.
const UNSAFE_CRATES: [&str; 4] = ["pg-extension", "innodb-library", "mariadb-library", "mysql-library"];
/// Lines beyond which a source file needs a second noun.
const FILE_LINES_MAX: usize = 500;

/// Fails with every law that is broken.
pub fn check() -> Result<()> {
    println!("==> arrows and layout");
    let (crates, mut broken) = (crates()?, Vec::new());
    for (name, (_, folder)) in &crates {
        let manifest = fs::read_to_string(folder.join("Cargo.toml")).with_context(|| format!("manifest of {name}"))?;
        match name.as_str() {
            // These crates compile the sources of `pg-extension`, which depends on them only for its tests.
            thin if thin.starts_with("pg-extension-") => check_arrows("pg-extension", &manifest, &crates, &mut broken),
            "pg-extension" => check_sources(folder, name, &mut broken)?,
            _ => {
                check_arrows(name, &manifest, &crates, &mut broken);
                check_sources(folder, name, &mut broken)?;
            }
        }
    }
    for name in ["sim", "specification"] {
        check_sources(&Path::new("tests").join(name), name, &mut broken)?;
    }
    // A specification that shares code with what it specifies shares its errors.
    let specification = fs::read_to_string("tests/specification/Cargo.toml")?;
    let shared = dependencies(&specification).filter(|name| crates.contains_key(*name));
    broken.extend(shared.map(|name| format!("the specification depends on {name}")));
    manual::check(&mut broken)?;
    if !broken.is_empty() {
        bail!("broken laws:\n  {}", broken.join("\n  "));
    }
    Ok(())
}

/// Every crate by its name, with the index of its group and its folder.
type Crates = BTreeMap<String, (usize, PathBuf)>;

fn crates() -> Result<Crates> {
    let mut crates = Crates::new();
    for group in fs::read_dir("crates").context("list crates/ (run from the top of the checkout)")? {
        let group = group?;
        let index = GROUPS.iter().position(|known| group.file_name() == *known);
        let index = index.with_context(|| format!("{} is not one of the groups in {}", group.path().display(), MAP))?;
        for entry in fs::read_dir(group.path())? {
            let entry = entry?;
            crates.insert(entry.file_name().to_string_lossy().into_owned(), (index, entry.path()));
        }
    }
    Ok(crates)
}

fn dependencies(manifest: &str) -> impl Iterator<Item = &str> {
    let section = manifest.lines().skip_while(|line| *line != "[dependencies]").skip(1);
    let lines = section.take_while(|line| !line.starts_with('['));
    lines.filter_map(|line| line.split(['.', ' ', '=']).next())
}

fn check_arrows(name: &str, manifest: &str, crates: &Crates, broken: &mut Vec<String>) {
    let listed = |table: &'static [(&str, &[&str])]| table.iter().find(|(known, _)| *known == name);
    let Some((_, allowed)) = listed(ARROWS).or(listed(SHELLS)) else {
        return broken.push(format!("crate {name} is not on the map in {}", MAP));
    };
    let own_group = crates[name].0;
    for (dependency, (group, _)) in dependencies(manifest).filter_map(|name| crates.get_key_value(name)) {
        let is_allowed = allowed.contains(&dependency.as_str()) || (listed(SHELLS).is_some() && *group < own_group);
        if own_group < *group {
            broken.push(format!("{name} depends on {dependency}, which is in a later group"));
        } else if !is_allowed {
            broken.push(format!(
                "{name} depends on {dependency}, an arrow that is not on the map"
            ));
        }
    }
    let forbids = manifest.contains("[lints]\nworkspace = true") || manifest.contains("unsafe_code = \"forbid\"");
    if !forbids && !UNSAFE_CRATES.contains(&name) {
        broken.push(format!(
            "{name} does not take the workspace's lints, which forbid unsafe code"
        ));
    }
}

fn check_sources(folder: &Path, name: &str, broken: &mut Vec<String>) -> Result<()> {
    let source = folder.join("src");
    let files = rust_files(&source)?;
    for circle in circles::find(&source, &files)? {
        broken.push(format!(
            "modules of {name} use each other in a circle: {}",
            circle.join(", ")
        ));
    }
    for file in files {
        let text = fs::read_to_string(&file)?;
        let is_tests = file.file_name().is_some_and(|file| file == "tests.rs");
        let lines = text.lines().count();
        if lines > FILE_LINES_MAX {
            broken.push(format!(
                "{} has {lines} lines (at most {FILE_LINES_MAX})",
                file.display()
            ));
        }
        if !text.starts_with("//!") && !is_tests {
            broken.push(format!("{} does not say what it is (`//!`)", file.display()));
        }
    }
    if !folder.join("src/lib.rs").exists() && !folder.join("src/main.rs").exists() {
        broken.push(format!("crate {name} has neither lib.rs nor main.rs"));
    }
    Ok(())
}

pub fn rust_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(rust_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_may_not_depend_on_storage_and_no_crate_on_a_later_group() {
        let groups = [
            ("volume", 2),
            ("control-api", 7),
            ("operations", 7),
            ("command-line", 8),
        ];
        let crates = Crates::from(groups.map(|(name, group)| (name.to_owned(), (group, PathBuf::new()))));
        let broken_count = |name, dependency| {
            let manifest = format!("[lints]\nworkspace = true\n\n[dependencies]\n{dependency}.workspace = true\n");
            let mut broken = Vec::new();
            check_arrows(name, &manifest, &crates, &mut broken);
            broken.len()
        };
        assert_eq!(broken_count("command-line", "control-api"), 0);
        assert_eq!(broken_count("command-line", "volume"), 1);
        assert_eq!(broken_count("command-line", "operations"), 1);
        assert_eq!(broken_count("operations", "volume"), 0);
        assert_eq!(broken_count("volume", "control-api"), 1);
    }
}
