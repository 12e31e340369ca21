//! The laws of the manual: README and ARCHITECTURE stay short, and every reference leads somewhere.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};

/// Lines of the pages that people read first.
const LINES_MAX: &[(&str, usize)] = &[("README.md", 120), ("ARCHITECTURE.md", 150)];
/// What the folders of sources may begin with where prose names a file: `sim/src/lib.rs` stands in `crates/`.
const ROOTS: [&str; 3] = ["", "crates", "tests"];
/// Folders whose text is looked through.
const FOLDERS: [&str; 7] = ["docs", "crates", "tests", "bench", "fuzz", "xtask", ".ci"];
/// Names of files that prose refers to.
const EXTENSIONS: [&str; 6] = ["rs", "md", "toml", "sql", "sh", "json"];

/// Adds every law that is broken.
pub fn check(broken: &mut Vec<String>) -> Result<()> {
    for (page, lines_max) in LINES_MAX {
        let lines = read(Path::new(page))?.lines().count();
        if lines > *lines_max {
            broken.push(format!(
                "{page} has {lines} lines (at most {lines_max}): move what explains to docs/"
            ));
        }
    }
    let mut files = Vec::new();
    for folder in FOLDERS {
        collect(Path::new(folder), &mut files)?;
    }
    for entry in fs::read_dir(".")? {
        let path = PathBuf::from(entry?.file_name());
        if path.extension().is_some_and(|extension| extension == "md") {
            files.push(path);
        }
    }
    files.sort();
    for file in files {
        let text = read(&file)?;
        if file.extension().is_some_and(|extension| extension == "md") {
            check_page(&file, &text, broken)?;
        } else {
            check_comments(&file, &text, broken);
        }
    }
    Ok(())
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("read {}", path.display()))
}

/// Pages and sources below a folder; none if it is not there.
fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Ok(());
    };
    for entry in entries {
        let path = entry?.path();
        let is_built = path.file_name().is_some_and(|name| name == "target");
        if path.is_dir() && !is_built {
            collect(&path, files)?;
        } else if path
            .extension()
            .is_some_and(|extension| extension == "md" || extension == "rs")
        {
            files.push(path);
        }
    }
    Ok(())
}

/// Links, and files that stand in backquotes.
fn check_page(page: &Path, text: &str, broken: &mut Vec<String>) -> Result<()> {
    let folder = page.parent().unwrap_or(Path::new(""));
    for (line, number) in prose(text) {
        for link in links(line) {
            let (path, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() {
                page.to_owned()
            } else {
                plain(&folder.join(path))
            };
            let leads_somewhere =
                target.exists() && (heading.is_empty() || headings(&read(&target)?).contains(heading));
            if !leads_somewhere {
                broken.push(format!("{}:{number}: the link {link} leads nowhere", page.display()));
            }
        }
        for name in line.split('`').skip(1).step_by(2).filter(|name| is_file_name(name)) {
            if !is_there(name) && !folder.join(name).exists() {
                broken.push(format!("{}:{number}: there is no {name}", page.display()));
            }
        }
    }
    Ok(())
}

/// Pages that comments name.
fn check_comments(source: &Path, text: &str, broken: &mut Vec<String>) {
    for (line, number) in text.lines().zip(1..) {
        let Some((_, comment)) = line.split_once("//") else {
            continue;
        };
        let words = comment.split(|letter: char| !letter.is_ascii_alphanumeric() && !"/._-".contains(letter));
        for name in words.map(|word| word.trim_end_matches('.')) {
            if name.starts_with("docs/") && !is_there(name) {
                broken.push(format!("{}:{number}: there is no {name}", source.display()));
            }
        }
    }
}

/// Lines outside of code blocks, with their numbers.
fn prose(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut is_code = false;
    text.lines().zip(1..).filter(move |(line, _)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Targets of a line's links into the repository.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let targets = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://"))
}

/// The names by which a page's headings are linked to: small letters, hyphens for spaces, no other signs.
fn headings(text: &str) -> BTreeSet<String> {
    let titles = prose(text).filter_map(|(line, _)| line.strip_prefix('#'));
    let name = |title: &str| {
        let title = title.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title
            .chars()
            .filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter))
            .collect()
    };
    titles.map(name).collect()
}

/// Whether it is the path of one file of the repository, such as `docs/reference/limits.md`. `DIR/…` is in a cluster.
fn is_file_name(name: &str) -> bool {
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte));
    let extension = Path::new(name).extension().and_then(|extension| extension.to_str());
    is_plain
        && name.contains('/')
        && !name.starts_with('/')
        && !name.starts_with("DIR/")
        && extension.is_some_and(|known| EXTENSIONS.contains(&known))
}

fn is_there(name: &str) -> bool {
    ROOTS.iter().any(|root| Path::new(root).join(name).exists())
}

/// A path without `..`.
fn plain(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => {
                plain.pop();
            }
            part => plain.push(part),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_headings_and_files_are_told_from_prose() {
        let line = "See [limits](docs/reference/limits.md#settings), [PostgreSQL](https://postgresql.org) and `SELECT a/b`.";
        assert_eq!(links(line).collect::<Vec<_>>(), ["docs/reference/limits.md#settings"]);
        let page = "# Limits\n```sh\n# no heading\n```\n## A commit's way, step by step\n";
        let names: Vec<String> = headings(page).into_iter().collect();
        assert_eq!(names, ["a-commits-way-step-by-step", "limits"]);
        assert!(is_file_name("page-store/src/fold.rs"));
        assert!(!is_file_name("a/b") && !is_file_name("/etc/hosts.md") && !is_file_name("lib.rs"));
        assert_eq!(plain(Path::new("docs/../README.md")), Path::new("README.md"));
    }
}
