//! `docs/internals/engine-hooks.md` lists exactly the imports and built-in functions that the library replaces.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const PAGE: &str = include_str!("../../../../docs/internals/engine-hooks.md");

/// The text of every file below this folder.
fn sources(folder: &Path) -> Vec<String> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| match path.is_dir() {
            true => sources(&path),
            false => vec![fs::read_to_string(path).unwrap()],
        })
        .collect()
}

/// The string literals that follow one of the `openings`, in the files that call this `function`.
fn replaced(function: &str, openings: &[&str]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for text in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")) {
        for opening in openings.iter().filter(|_| text.contains(function)) {
            let literals = text.split(opening).skip(1).filter_map(|rest| rest.split('"').next());
            names.extend(literals.map(str::to_owned));
        }
    }
    names
}

/// The names in the first column of the table under this heading.
fn documented(heading: &str) -> BTreeSet<String> {
    let section = PAGE.lines().skip_while(|line| *line != heading).skip(1);
    let rows = section.take_while(|line| !line.starts_with('#'));
    let cells = rows.filter_map(|row| row.split('|').nth(1));
    let names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    names.map(str::to_owned).collect()
}

#[test]
fn every_patched_import_is_documented() {
    let imports = replaced("self_check::replace_import", &["replace_import(\""]);
    assert!(imports.contains("recv"));
    assert_eq!(imports, documented("### Patched imports"));
}

#[test]
fn every_replaced_function_is_documented() {
    let functions = replaced("builtin_functions::replace", &[" (c\"", "[(c\""]);
    assert!(functions.contains("pg_relation_size"));
    assert_eq!(functions, documented("### Replaced built-in functions"));
}
