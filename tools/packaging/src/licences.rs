//! What the program is linked with, and under which terms: their licences want to go with it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::run;

/// Files beside a library's manifest that say something of its terms.
const NAMES: [&str; 5] = ["license", "licence", "copying", "copyright", "notice"];

/// Cargo's description of each library that the program and its embedded libraries are linked with.
pub fn libraries() -> Result<Vec<Value>> {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../Cargo.toml");
    let compiler = run(Command::new("rustc").arg("-vV"))?;
    let host = compiler.lines().find_map(|line| line.strip_prefix("host: "));
    let mut cargo = Command::new("cargo");
    // It describes the libraries of tests, too, and fetches those that no build has needed yet.
    cargo.args(["metadata", "--format-version=1", "--locked"]);
    // Or what other systems need would be among them.
    cargo.args(["--filter-platform", host.context("for what rustc compiles")?]);
    let metadata = run(cargo.arg("--manifest-path").arg(manifest))?;
    let metadata: Value = serde_json::from_str(&metadata).context("what cargo says of the libraries")?;
    let packages = metadata["packages"].as_array().context("packages")?;
    let linked = linked(&metadata)?;
    let is_library =
        |package: &&Value| !package["source"].is_null() && package["id"].as_str().is_some_and(|id| linked.contains(id));
    let libraries = Vec::from_iter(packages.iter().filter(is_library).cloned());
    ensure!(
        !libraries.is_empty(),
        "cargo names no library that the program is linked with"
    );
    Ok(libraries)
}

/// The libraries' names, and every text of theirs once.
pub fn text(libraries: &[Value]) -> Result<String> {
    let mut list = String::new();
    let mut texts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in libraries {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        let name = format!("{} {}", field("name"), field("version"));
        writeln!(list, "{name}: {}", field("license"))?;
        let folder = Path::new(field("manifest_path"))
            .parent()
            .context("a manifest has a folder")?;
        for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
            let entry = entry?;
            let file = entry.file_name().to_string_lossy().to_lowercase();
            if entry.file_type()?.is_file() && NAMES.iter().any(|name| file.starts_with(name)) {
                let text = String::from_utf8_lossy(&fs::read(entry.path())?).trim().to_owned();
                texts.entry(text).or_default().push(name.clone());
            }
        }
    }
    let mut out = format!("borealis is linked with these libraries, each under the licence behind its name:\n\n{list}");
    for (text, of) in texts {
        write!(out, "\n---- {}\n\n{text}\n", of.join(", "))?;
    }
    Ok(out)
}

/// The bill of materials, in CycloneDX's format.
pub fn bill(libraries: &[Value], version: &str) -> Value {
    let component = |package: &Value| {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        json!({
            "type": "library",
            "name": field("name"),
            "version": field("version"),
            "purl": format!("pkg:cargo/{}@{}", field("name"), field("version").replace('+', "%2B")),
            // Older manifests separate the alternatives with slashes.
            "licenses": [{"expression": Vec::from_iter(field("license").split('/').map(str::trim)).join(" OR ")}],
        })
    };
    json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "metadata": {"component": {"type": "application", "name": "borealis", "version": version}},
        "components": Vec::from_iter(libraries.iter().map(component)),
    })
}

/// The identities of all that `borealis` is linked with: not what only builds or tests it.
fn linked(metadata: &Value) -> Result<BTreeSet<&str>> {
    let nodes = metadata["resolve"]["nodes"].as_array().context("resolved packages")?;
    let node = |id: &str| nodes.iter().find(|node| node["id"] == id);
    let is_program = |package: &&Value| package["name"] == "borealis" && package["source"].is_null();
    let packages = metadata["packages"].as_array().context("packages")?;
    let program = packages.iter().find(is_program).context("the program's package")?;
    let mut found = BTreeSet::new();
    let mut next = vec![program["id"].as_str().context("its identity")?];
    while let Some(id) = next.pop() {
        if !found.insert(id) {
            continue;
        }
        let dependencies = node(id).and_then(|node| node["deps"].as_array()).into_iter().flatten();
        let is_linked = |dependency: &&Value| {
            let kinds = dependency["dep_kinds"].as_array().into_iter().flatten();
            kinds.into_iter().any(|kind| kind["kind"].is_null())
        };
        next.extend(
            dependencies
                .filter(is_linked)
                .filter_map(|dependency| dependency["pkg"].as_str()),
        );
    }
    Ok(found)
}
