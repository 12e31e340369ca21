//! Which of PostgreSQL's names the library's sources mention.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Result;

use super::tokens::{is_in_name, words};

#[derive(Default)]
pub struct Usage {
    /// What follows `pg_sys::`, and the constants of a file that imports `pg_sys::*`.
    pub items: BTreeSet<String>,
    /// Every word outside of comments. A field or a value of an enumeration is kept if it is among them.
    pub words: BTreeSet<String>,
}

impl Usage {
    pub fn read(folder: &Path) -> Result<Usage> {
        let mut usage = Usage::default();
        for file in crate::tidy::rust_files(folder)? {
            usage.add(&fs::read_to_string(file)?);
        }
        Ok(usage)
    }

    pub fn add(&mut self, source: &str) {
        let code = String::from_iter(
            source
                .split_inclusive('\n')
                .filter(|line| !line.trim_start().starts_with("//")),
        );
        self.words.extend(words(&code).map(str::to_owned));
        for path in code.split("pg_sys::").skip(1) {
            let names: Vec<&str> = match path.chars().next() {
                Some('*') => words(&code).filter(|word| !word.contains(char::is_lowercase)).collect(),
                Some('{') => path.split(';').take(1).flat_map(words).collect(),
                _ => path.split(|letter| !is_in_name(letter)).take(1).collect(),
            };
            self.items.extend(names.into_iter().map(str::to_owned));
        }
    }
}
