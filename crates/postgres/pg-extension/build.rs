//! The build script of `pg-extension-15` and its siblings. It tells the shared sources their major version, and whether to compile at all.

use std::env;
use std::path::Path;

use pg_programs::{Major, VARIABLE};

/// `all`, or versions separated by commas.
const SELECTION: &str = "BOREALIS_POSTGRESQL_MAJORS";
const DEBIAN: &str = "/usr/lib/postgresql";

fn main() {
    let major = parse(env!("CARGO_PKG_NAME").trim_start_matches("pg-extension-"));
    println!("cargo::rustc-env=POSTGRESQL_MAJOR={major}");
    for since in Major::ALL {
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

fn is_selected(major: Major) -> bool {
    println!("cargo::rerun-if-env-changed={SELECTION}");
    match env::var(SELECTION).unwrap_or_default().as_str() {
        "all" => return true,
        "" => {}
        list => return Vec::from_iter(list.split(',').map(parse)).contains(&major),
    }
    let installed = pg_programs::discover();
    if installed.is_empty() || installed.contains_key(&major) {
        return true;
    }
    // Only a library that was left out watches the installation, so that a new extension does not rebuild the others.
    for variable in [VARIABLE, "CONDA_PREFIX"] {
        println!("cargo::rerun-if-env-changed={variable}");
    }
    if Path::new(DEBIAN).exists() {
        println!("cargo::rerun-if-changed={DEBIAN}");
    }
    false
}

fn parse(text: &str) -> Major {
    let major = text.trim().parse().ok().and_then(Major::from_number);
    major.unwrap_or_else(|| {
        let known = Major::ALL.map(Major::number);
        panic!("{SELECTION} must be `all` or some of {known:?}, but contains {text:?}")
    })
}
