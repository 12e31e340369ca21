//! The build script of `pg-extension-15` and its siblings. It tells the shared sources their major version, and whether to compile at all.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

const MAJORS: [u32; 4] = [15, 16, 17, 18];
/// `all`, or versions separated by commas.
const SELECTION: &str = "BOREALIS_POSTGRESQL_MAJORS";
const PROGRAMS: &str = "BOREALIS_POSTGRESQL_BIN";
const DEBIAN: &str = "/usr/lib/postgresql";

fn main() {
    let major = parse(env!("CARGO_PKG_NAME").trim_start_matches("pg-extension-"));
    println!("cargo::rustc-env=POSTGRESQL_MAJOR={major}");
    for since in MAJORS {
        define(&format!("since_{since}"), since <= major);
    }
    define("selected", is_selected(major));
    // The library travels inside the program, and is a tenth in size without debug information. Panics still name their line.
    println!("cargo::rustc-link-arg-cdylib=-Wl,--strip-debug");
}

fn define(name: &str, is_set: bool) {
    println!("cargo::rustc-check-cfg=cfg({name})");
    if is_set {
        println!("cargo::rustc-cfg={name}");
    }
}

fn is_selected(major: u32) -> bool {
    println!("cargo::rerun-if-env-changed={SELECTION}");
    match env::var(SELECTION).unwrap_or_default().as_str() {
        "all" => return true,
        "" => {}
        list => return Vec::from_iter(list.split(',').map(parse)).contains(&major),
    }
    let installed = installed();
    if installed.is_empty() || installed.contains(&major) {
        return true;
    }
    // Only a library that was left out watches the installation, so that a new extension does not rebuild the others.
    println!("cargo::rerun-if-env-changed={PROGRAMS}");
    if Path::new(DEBIAN).exists() {
        println!("cargo::rerun-if-changed={DEBIAN}");
    }
    false
}

fn parse(text: &str) -> u32 {
    known(text.trim())
        .unwrap_or_else(|| panic!("{SELECTION} must be `all` or some of {MAJORS:?}, but contains {text:?}"))
}

fn known(text: &str) -> Option<u32> {
    text.parse().ok().filter(|major| MAJORS.contains(major))
}

fn installed() -> Vec<u32> {
    let named = env::var_os(PROGRAMS).unwrap_or_default();
    let debian = MAJORS.map(|major| PathBuf::from(format!("{DEBIAN}/{major}/bin")));
    let folders = env::split_paths(&named)
        .filter(|folder| folder.is_absolute())
        .chain(debian);
    Vec::from_iter(folders.filter_map(|folder| {
        // It prints `postgres (PostgreSQL) 17.10`.
        let output = Command::new(folder.join("postgres")).arg("--version").output().ok()?;
        known(String::from_utf8_lossy(&output.stdout).split([' ', '.']).nth(2)?)
    }))
}
