//! Builds the manual as a searchable site with mdBook. The lists of `docs/README.md` are its table of contents.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::manual::{collect, links, plain, prose, read};
use crate::{dependencies, steps};

const CONTENTS: &str = "docs/README.md";
/// The URL below which the repository's files can be read. Without it, a link to such a file is left as its text.
const SOURCE_VARIABLE: &str = "BOREALIS_SOURCE_URL";

/// The summary that mdBook reads, and the text of each page by its path in the repository.
struct Book {
    summary: String,
    pages: BTreeMap<PathBuf, String>,
}

/// Builds the site, and returns its folder.
pub fn build() -> Result<String> {
    let mdbook = dependencies::provide_tool("mdbook", "mdbook")?;
    let (book, folder) = (Book::read()?, format!("{}/manual", steps::target_folder()));
    let (sources, source_url) = (Path::new(&folder).join("src"), std::env::var(SOURCE_VARIABLE).ok());
    if sources.exists() {
        fs::remove_dir_all(&sources)?;
    }
    for (page, text) in &book.pages {
        let path = sources.join(path_in_site(page));
        fs::create_dir_all(path.with_file_name(""))?;
        fs::write(path, book.relink(page, text, source_url.as_deref()))?;
    }
    fs::write(sources.join("SUMMARY.md"), &book.summary)?;
    fs::copy("docs/book.toml", Path::new(&folder).join("book.toml"))?;
    steps::run(&[], "cp", &["-r", "docs/images", &sources.display().to_string()])?;
    steps::run(&[], &mdbook, &["build", &folder])?;
    Ok(format!("{folder}/book"))
}

/// Fails if the table of contents lacks a page.
pub fn check() -> Result<()> {
    let (book, mut files) = (Book::read()?, Vec::new());
    collect(Path::new("docs"), &mut files)?;
    files.retain(|file| !book.pages.contains_key(file));
    ensure!(files.is_empty(), "{CONTENTS} does not list {files:?}");
    Ok(())
}

impl Book {
    fn read() -> Result<Book> {
        let contents = read(Path::new(CONTENTS))?;
        let mut book = Book {
            summary: "# Summary\n\n[Introduction](index.md)\n".to_owned(),
            pages: BTreeMap::from([(CONTENTS.into(), contents.clone())]),
        };
        for line in contents.lines() {
            if let Some(part) = line.strip_prefix("## ") {
                book.summary += &format!("\n# {part}\n\n");
            } else if let Some((title, _)) = line.strip_prefix("- [").and_then(|entry| entry.split_once("](")) {
                let link = links(line).next().with_context(|| format!("{CONTENTS}: {line}"))?;
                book.add("", title, plain(&Path::new("docs").join(link)))?;
            }
        }
        Ok(book)
    }

    /// A folder becomes a page that lists its files, with those as its subchapters.
    fn add(&mut self, indentation: &str, title: &str, page: PathBuf) -> Result<()> {
        self.summary += &format!("{indentation}- [{title}]({})\n", path_in_site(&page).display());
        if !page.is_dir() {
            self.pages.insert(page.clone(), read(&page)?);
            return Ok(());
        }
        let (mut files, mut list) = (Vec::new(), format!("# {title}\n\n"));
        collect(&page, &mut files)?;
        files.sort();
        for file in files {
            let text = read(&file)?;
            let title = text.lines().next().unwrap_or_default().trim_start_matches("# ");
            list += &format!(
                "- [{title}]({})\n",
                file.strip_prefix(page.with_file_name(""))?.display()
            );
            self.add("  ", title, file)?;
        }
        self.pages.insert(page, list);
        Ok(())
    }

    /// Points a page's links at the site, or else at the repository.
    fn relink(&self, page: &Path, text: &str, source_url: Option<&str>) -> String {
        let to_root = "../".repeat(path_in_site(page).components().count() - 1);
        let mut lines = Vec::from_iter(text.lines().map(str::to_owned));
        for (line, number) in prose(text) {
            let (mut rest, mut relinked) = (line, String::new());
            for link in links(line).filter(|link| !link.starts_with('#')) {
                let Some((before, after)) = rest.split_once(&format!("]({link})")) else {
                    continue;
                };
                let (path, heading) = link.split_at(link.find('#').unwrap_or(link.len()));
                let target = plain(&page.with_file_name(path));
                relinked += &match source_url {
                    _ if self.pages.contains_key(&target) || target.starts_with("docs/images") => {
                        format!("{before}]({to_root}{}{heading})", path_in_site(&target).display())
                    }
                    Some(url) => format!("{before}]({url}/{}{heading})", target.display()),
                    None => before
                        .rsplitn(2, '[')
                        .fold(String::new(), |text, part| format!("{part}{text}")),
                };
                rest = after;
            }
            lines[number - 1] = relinked + rest;
        }
        lines.join("\n")
    }
}

/// The site's root is the folder `docs`, with the listed pages from the top of the repository added.
fn path_in_site(page: &Path) -> PathBuf {
    let path = page.strip_prefix("docs").unwrap_or(page);
    match path.extension() {
        _ if page == Path::new(CONTENTS) => "index.md".into(),
        None => path.with_extension("md"),
        Some(_) => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_into_the_site_or_to_the_repository() {
        let pages = [CONTENTS, "CHANGELOG.md", "docs/internals/formats"].map(|page| (page.into(), String::new()));
        let book = Book {
            summary: String::new(),
            pages: pages.into(),
        };
        let text = "[a](../../CHANGELOG.md#x), [b](../README.md), [c](formats), [d](../../deploy), [e](#y)";
        let relinked = |url| book.relink(Path::new("docs/internals/volume.md"), text, url);
        let inside = "[a](../CHANGELOG.md#x), [b](../index.md), [c](../internals/formats.md)";
        assert_eq!(relinked(None), format!("{inside}, d, [e](#y)"));
        assert_eq!(relinked(Some("URL")), format!("{inside}, [d](URL/deploy), [e](#y)"));
    }
}
