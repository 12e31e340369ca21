//! No circles between the modules of a crate: what two modules share stands in a file below both.
//!
//! A module counts together with those inside of it, and an item that the crate's root passes on counts as its own module's. Tests
//! may use anything. A module that only declares others is a group: its members count, under names such as `storage::cache`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;

/// Stands for the items of `lib.rs` or `main.rs` itself.
const ROOT: &str = "the root";

type Uses = BTreeMap<String, BTreeSet<String>>;

/// The shortest circle through each module that lies on one. `files` are those below `source`, a crate's `src`.
pub fn find(source: &Path, files: &[PathBuf]) -> Result<BTreeSet<Vec<String>>> {
    let mut modules: BTreeMap<String, String> = BTreeMap::new();
    for file in files {
        let path = file.strip_prefix(source)?.with_extension("");
        let parts: Vec<_> = path.iter().map(|part| part.to_string_lossy()).collect();
        if parts.iter().all(|part| part != "tests") {
            let text = code(&std::fs::read_to_string(file)?);
            let text = with_absolute_paths(&text, &parts);
            let (name, text) = match parts.as_slice() {
                [name] if ["lib", "main"].contains(&&**name) => (ROOT.to_owned(), text),
                [group, member, ..] if is_group(source, group) => (format!("{group}::{member}"), text),
                _ => (parts[0].to_string(), text),
            };
            *modules.entry(name).or_default() += &text;
        }
    }
    let uses = uses(&modules);
    Ok(uses.keys().filter_map(|module| circle_through(module, &uses)).collect())
}

/// Rewrites the paths that begin with `super::` in the module of these names, so that they begin with `crate::`.
fn with_absolute_paths(text: &str, names: &[impl AsRef<str>]) -> String {
    // An indented import belongs to a module inside the file, and names the file's own items.
    (0..names.len()).fold(text.replace("    use super::", "    use "), |text, depth| {
        let ancestor = String::from_iter(names[..depth].iter().flat_map(|name| [name.as_ref(), "::"]));
        text.replace(&"super::".repeat(names.len() - depth), &format!("crate::{ancestor}"))
    })
}

fn is_group(source: &Path, module: &str) -> bool {
    let is_declaration = |line: &str| line.trim().is_empty() || words(line).any(|word| word == "mod");
    let text = std::fs::read_to_string(source.join(module).with_extension("rs"));
    text.is_ok_and(|text| code(&text).lines().all(is_declaration))
}

/// The first names of what follows a `::`: one name, or a list of them.
fn first_names(path: &str) -> Vec<&str> {
    let paths = match path.strip_prefix('{') {
        Some(list) => list.split('}').next().unwrap_or(list).split(',').collect(),
        None => vec![path],
    };
    paths.into_iter().filter_map(|path| words(path).next()).collect()
}

/// Without comments and tests.
fn code(text: &str) -> String {
    let lines = text.lines().take_while(|line| !line.ends_with("mod tests {"));
    lines
        .flat_map(|line| [line.split("//").next().unwrap_or(line), "\n"])
        .collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    parts.filter(|word| !word.is_empty())
}

fn uses(modules: &BTreeMap<String, String>) -> Uses {
    let mut homes: BTreeMap<&str, &str> = BTreeMap::new();
    for line in modules.get(ROOT).iter().flat_map(|root| root.split("use ").skip(1)) {
        let mut path = words(line.split(';').next().unwrap_or(line)).skip_while(|word| *word == "crate");
        if let Some(module) = path.next() {
            homes.extend(path.map(|item| (item, module)));
        }
    }
    // The compiler puts an exported macro into the root, wherever it stands.
    for (module, text) in modules {
        let macros = text.split("#[macro_export]\nmacro_rules!").skip(1);
        homes.extend(macros.filter_map(|rest| Some((words(rest).next()?, &**module))));
    }
    homes.extend(modules.keys().map(|module| (&**module, &**module)));
    let used_by = |module: &str, text: &str| -> BTreeSet<String> {
        if module == ROOT {
            return modules.keys().filter(|other| *other != ROOT).cloned().collect();
        }
        let homes_of = |path: &str| -> Vec<&str> {
            let (group, rest) = path.split_once("::").unwrap_or_default();
            let members = first_names(rest).into_iter();
            let members =
                Vec::from_iter(members.filter_map(|member| homes.get(&*format!("{group}::{member}")).copied()));
            let others = first_names(path)
                .into_iter()
                .map(|name| *homes.get(name).unwrap_or(&ROOT));
            if members.is_empty() { others.collect() } else { members }
        };
        let used = text.split("crate::").skip(1).flat_map(homes_of);
        used.filter(|used| *used != module).map(str::to_owned).collect()
    };
    modules
        .iter()
        .map(|(module, text)| (module.clone(), used_by(module, text)))
        .collect()
}

/// It begins with its lowest name, so that the same circle is found only once.
fn circle_through(module: &str, uses: &Uses) -> Option<Vec<String>> {
    let mut paths = std::collections::VecDeque::from([vec![module.to_owned()]]);
    let mut seen = BTreeSet::new();
    while let Some(mut path) = paths.pop_front() {
        for used in uses.get(path.last()?).into_iter().flatten() {
            if used == module {
                let lowest = (0..path.len()).min_by_key(|at| &path[*at])?;
                path.rotate_left(lowest);
                return Some(path);
            }
            if seen.insert(used) {
                paths.push_back(path.iter().chain([used]).cloned().collect());
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_through_super_counts_at_every_depth() {
        assert_eq!(with_absolute_paths("super::b", &["a"]), "crate::b");
        assert_eq!(
            with_absolute_paths("super::super::b super::c", &["a", "d"]),
            "crate::b crate::a::c"
        );
    }

    #[test]
    fn a_circle_is_found_through_lists_and_through_the_root() {
        let circle = |last: &str| {
            let texts = [
                (ROOT, "pub use a::{One, Two};"),
                ("a", "use crate::{b, d};"),
                ("b", "crate::c::f()"),
                ("c", last),
                ("g::e", "use crate::b;"),
                ("g::f", ""),
                ("d", "#[macro_export]\nmacro_rules! made {}"),
            ];
            let modules = texts.map(|(name, text)| (name.to_owned(), code(text))).into();
            circle_through("c", &uses(&modules)).map(|circle| circle.join(" "))
        };
        assert_eq!(circle("use crate::Two;").as_deref(), Some("a b c"));
        assert_eq!(circle("use crate::helper;").as_deref(), Some("c the root"));
        assert_eq!(circle("use crate::g::{e, f};").as_deref(), Some("b c g::e"));
        assert_eq!(circle("use crate::g::f;"), None);
        assert_eq!(circle("use crate::made;"), None);
        assert_eq!(circle("use crate::d; // crate::a\nmod tests {\nuse crate::a;"), None);
    }
}
