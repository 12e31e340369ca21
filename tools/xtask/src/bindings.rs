//! Generates the library's declarations of PostgreSQL's names, and compares them with installed headers.
//!
//! The program `bindgen` translates all headers. Only the names and fields that the library's sources mention are kept.

mod declarations;
mod headers;
mod layout;
mod output;
mod tokens;
mod usage;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use declarations::Declarations;
use headers::Headers;
use usage::Usage;

const LIBRARY: &str = "crates/postgres/pg-extension";

/// Writes the file of each major version whose headers are in one of these folders, or are installed if there is no folder.
pub fn generate(folders: &[&str]) -> Result<()> {
    let usage = Usage::read(&Path::new(LIBRARY).join("src"))?;
    let found = Headers::find(folders)?;
    for (major, headers) in BTreeMap::from_iter(found.iter().rev().map(|headers| (headers.major, headers))) {
        let text = output::file(major, &declarations(headers)?, &usage)?;
        // Cargo would compile the library again after an unchanged file was written.
        if fs::read_to_string(file(major)).ok().as_ref() != Some(&text) {
            fs::write(file(major), text)?;
            println!("wrote {} from {headers}", file(major).display());
        }
    }
    Ok(())
}

/// Fails if a checked-in offset, size, type or value differs from what the headers say.
pub fn check(folders: &[&str]) -> Result<()> {
    let mut differences = Vec::new();
    for headers in Headers::find(folders)? {
        println!("==> bindings against {headers}");
        let found = output::differences(&fs::read_to_string(file(headers.major))?, &declarations(&headers)?)?;
        differences.extend(found.iter().map(|line| format!("{}: {line}", headers.version)));
    }
    ensure!(
        differences.is_empty(),
        "the headers disagree with these declarations (see docs/internals/bindings.md):\n  {}",
        differences.join("\n  ")
    );
    Ok(())
}

fn declarations(headers: &Headers) -> Result<Declarations> {
    let translation = headers.translate(&Path::new(LIBRARY).join("bindings/headers.h"))?;
    Ok(Declarations::parse(&translation, &headers.read("utils/errcodes.h")?))
}

fn file(major: u32) -> PathBuf {
    Path::new(LIBRARY).join(format!("bindings/{major}.rs"))
}
