//! Checks of the manual: README and ARCHITECTURE stay short, every reference resolves, and no retired term is used.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};

/// The most lines that the introductory pages may have.
const LINES_MAX: &[(&str, usize)] = &[("README.md", 120), ("ARCHITECTURE.md", 170)];
/// The directories whose pages and comments are checked.
const FOLDERS: [&str; 5] = ["docs", "crates", "tests", "tools", ".ci"];
/// The extensions by which prose is recognized as the name of a file.
const EXTENSIONS: [&str; 6] = ["rs", "md", "toml", "sql", "sh", "json"];

/// The page in whose tables every row names a test.
const THREAT_MODEL: &str = "docs/concepts/threat-model.md";

/// The standard terms, each with the retired ones that it replaces. Words that also have an ordinary meaning in a
/// database manual, such as "archive" or "merge", are left to review.
const RETIRED_TERMS: &[(&str, &[&str])] = &[
    ("writer epoch", &["reign", "reigns"]),
    ("shared session state", &["slate", "slates"]),
    ("detached session", &["parcel", "parcels"]),
    ("attach", &["lend", "lends", "lent"]),
    ("connection pooling", &["take turns"]),
    ("pinned", &["tied"]),
    ("pool slot", &["seat", "seats"]),
    ("multiplexed group", &["party", "parties"]),
    ("client", &["guest", "guests"]),
    ("repair", &["mend", "mends", "mended", "mending"]),
    ("corruption", &["rots", "rotted"]),
    ("additional cluster", &["further cluster", "further clusters"]),
    ("rebuilt, or again", &["anew"]),
    (
        "abandoned timeline",
        &["history that was left", "histories that were left"],
    ),
    ("bootstrap data directory", &["skeleton", "skeletons"]),
    ("child segment", &["heir", "heirs"]),
    ("CPU", &["processor", "processors"]),
    ("p99", &["99 of 100"]),
    ("2%", &["a fiftieth"]),
    ("relative throughput", &["times as fast"]),
    ("permanently", &["for good"]),
    ("injected bug", &["planted mistake", "planted mistakes"]),
    ("unknown listener", &["stranger", "strangers"]),
];

/// Adds a message for every violation.
pub fn check(broken: &mut Vec<String>) -> Result<()> {
    for (page, lines_max) in LINES_MAX {
        let lines = read(Path::new(page))?.lines().count();
        if lines > *lines_max {
            broken.push(format!(
                "{page} has {lines} lines (at most {lines_max}): move the details to docs/"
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
    let (roots, mut sources) = (roots()?, String::new());
    for file in files {
        let text = read(&file)?;
        if file.extension().is_some_and(|extension| extension == "md") {
            check_references(&file, &text, &roots, broken)?;
            if is_in_manual(&file) {
                check_terms(&file, &text, broken);
            }
        } else {
            check_comments(&file, &text, broken);
            sources += &text;
        }
    }
    check_threat_model(&read(Path::new(THREAT_MODEL))?, &sources, broken);
    Ok(())
}

pub fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("read {}", path.display()))
}

/// The directories in which a reference is looked up. Prose may write `page-store/src/layer.rs` without the crate's
/// group, and a page about one crate may write `layer/blocks.rs`.
fn roots() -> Result<Vec<PathBuf>> {
    let mut roots = ["", "tests", "tools"].map(PathBuf::from).to_vec();
    for group in fs::read_dir("crates").context("list crates/")? {
        let group = group?.path();
        for member in fs::read_dir(&group).with_context(|| format!("list {}", group.display()))? {
            roots.push(member?.path().join("src"));
        }
        roots.push(group);
    }
    Ok(roots)
}

/// Collects the pages and sources below a directory, if it exists.
pub fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Ok(());
    };
    for entry in entries {
        let path = entry?.path();
        let is_built = path
            .file_name()
            .is_some_and(|name| name == "target" || name == "node_modules");
        if path.is_dir() && !is_built {
            collect(&path, files)?;
        } else if path
            .extension()
            .is_some_and(|extension| extension == "md" || extension == "rs" || extension == "py")
        {
            files.push(path);
        }
    }
    Ok(())
}

/// Checks a page's links, and the files that it names in backquotes.
fn check_references(page: &Path, text: &str, roots: &[PathBuf], broken: &mut Vec<String>) -> Result<()> {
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
            if !roots.iter().any(|root| root.join(name).exists()) && !folder.join(name).exists() {
                broken.push(format!("{}:{number}: there is no {name}", page.display()));
            }
        }
    }
    Ok(())
}

/// Checks that the last cell of each row names at least one test, and that the sources define all that it names.
fn check_threat_model(text: &str, sources: &str, broken: &mut Vec<String>) {
    let is_defined =
        |name: &&str| sources.contains(&format!("fn {name}(")) || sources.contains(&format!("def {name}("));
    for (row, number) in prose(text).filter(|(line, _)| line.starts_with("| ") && !line.ends_with("| Test |")) {
        let cell = row.rsplit('|').nth(1).unwrap_or_default();
        let tests = Vec::from_iter(cell.split('`').skip(1).step_by(2));
        if tests.is_empty() || !tests.iter().all(is_defined) {
            broken.push(format!(
                "{THREAT_MODEL}:{number}: the row names no test, or one that does not exist"
            ));
        }
    }
}

/// Whether a page is part of the manual, and not a benchmark report or another file beside the code.
fn is_in_manual(page: &Path) -> bool {
    page.starts_with("docs") || page.parent() == Some(Path::new(""))
}

/// Checks a page for retired terms. This includes code blocks, because `docs/reference/cli.md` quotes the help texts in
/// them.
fn check_terms(page: &Path, text: &str, broken: &mut Vec<String>) {
    for (number, retired, standard) in retired_terms(text) {
        broken.push(format!(
            "{}:{number}: \"{retired}\" is a retired term; write \"{standard}\"",
            page.display()
        ));
    }
}

/// Each use of a retired term, with its line number and the standard term. A term may continue on the next line.
fn retired_terms(text: &str) -> Vec<(usize, &'static str, &'static str)> {
    let numbered = |(line, number)| words(line).map(move |word| (word, number));
    let words: Vec<(String, usize)> = text.lines().zip(1..).flat_map(numbered).collect();
    let mut found = Vec::new();
    for (index, (_, number)) in words.iter().enumerate() {
        for (standard, terms) in RETIRED_TERMS {
            let begins_here = |term: &&&str| {
                let mut following = words[index..].iter().map(|(word, _)| word.as_str());
                term.split(' ').all(|word| following.next() == Some(word))
            };
            found.extend(terms.iter().filter(begins_here).map(|term| (*number, *term, *standard)));
        }
    }
    found
}

/// The words of a line outside backquotes, in lower case. Hyphens and underscores join words, so that "third-party" and
/// released names such as `--tied` are words of their own.
fn words(line: &str) -> impl Iterator<Item = String> {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"-_".contains(letter);
    let unquoted = line.split('`').step_by(2);
    let words = unquoted.flat_map(move |part| part.split(is_separator));
    words.filter(|word| !word.is_empty()).map(str::to_lowercase)
}

/// Checks the pages that comments name.
fn check_comments(source: &Path, text: &str, broken: &mut Vec<String>) {
    for (line, number) in text.lines().zip(1..) {
        let Some((_, comment)) = line.split_once("//") else {
            continue;
        };
        let words = comment.split(|letter: char| !letter.is_ascii_alphanumeric() && !"/._-".contains(letter));
        for name in words.map(|word| word.trim_end_matches('.')) {
            if name.starts_with("docs/") && !Path::new(name).exists() {
                broken.push(format!("{}:{number}: there is no {name}", source.display()));
            }
        }
    }
}

/// Lines outside of code blocks, with their numbers.
pub fn prose(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut is_code = false;
    text.lines().zip(1..).filter(move |(line, _)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Targets of a line's links into the repository.
pub fn links(line: &str) -> impl Iterator<Item = &str> {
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

/// A path without `..`.
pub fn plain(path: &Path) -> PathBuf {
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
    fn links_headings_and_files_are_recognized_in_prose() {
        let line =
            "See [limits](docs/reference/limits.md#settings), [PostgreSQL](https://postgresql.org) and `SELECT a/b`.";
        assert_eq!(links(line).collect::<Vec<_>>(), ["docs/reference/limits.md#settings"]);
        let page = "# Limits\n```sh\n# no heading\n```\n## A commit's way, step by step\n";
        let names: Vec<String> = headings(page).into_iter().collect();
        assert_eq!(names, ["a-commits-way-step-by-step", "limits"]);
        assert!(is_file_name("page-store/src/fold.rs"));
        assert!(!is_file_name("a/b") && !is_file_name("/etc/hosts.md") && !is_file_name("lib.rs"));
        assert_eq!(plain(Path::new("docs/../README.md")), Path::new("README.md"));
    }

    #[test]
    fn retired_terms_are_found_in_any_case_across_lines_and_in_code_blocks() {
        let page = "A Reign's end.\nIt is deleted for\ngood.\n```text\nMake a further cluster\n```\n";
        let expected = [
            (1, "reign", "writer epoch"),
            (2, "for good", "permanently"),
            (5, "further cluster", "additional cluster"),
        ];
        assert_eq!(retired_terms(page), expected);
    }

    #[test]
    fn quoted_names_flags_and_longer_words_are_not_retired_terms() {
        let page = "Run `mend` or clients --tied. A third-party foreign key; proxy_connections_tied is recommended for";
        assert_eq!(retired_terms(page), []);
    }

    #[test]
    fn terms_are_checked_in_the_manual_only() {
        assert!(is_in_manual(Path::new("README.md")) && is_in_manual(Path::new("docs/reference/cli.md")));
        assert!(!is_in_manual(Path::new("tools/bench/results/bench.md")));
    }

    #[test]
    fn a_file_is_found_below_any_root_and_a_missing_one_is_reported() -> Result<()> {
        let roots = [Path::new(env!("CARGO_MANIFEST_DIR")).join("..")];
        let page = "See `xtask/src/manual.rs`.\nSee `xtask/src/absent.rs`.\n";
        let mut broken = Vec::new();
        check_references(Path::new("page.md"), page, &roots, &mut broken)?;
        assert_eq!(broken, ["page.md:2: there is no xtask/src/absent.rs"]);
        Ok(())
    }
}
