//! Reduces the archived versions of a protection group to those of one cut: an image of each page that exists, and no log.
//!
//! Invariant: a read at the cut gives the same page and the same catalog from the result as from the whole history.

use std::collections::BTreeMap;

use bytes::Bytes;
use engine::{Engine, EngineError};
use timeline::Path;
use units::{ForkKey, Lsn, PageKey, Position};
use wire_format::CatalogKey;
use wire_format::versions::{Run, VersionCursor, Versions};

use super::archived_runs::{Failure, KeyMerge, ReadBlocks};
use super::runs::RunWriter;
use crate::cipher::Cipher;
use crate::key::{Key, Value, Version};
use crate::read::{Truncations, materialise};

/// A part is closed once its versions have this many bytes before compression.
const PART_BYTES: usize = 4 << 20;

/// The state that is wanted.
#[derive(Clone, Copy)]
pub struct LiveCut<'a> {
    /// The history.
    pub path: &'a Path,
    /// The end of a flush in it.
    pub lsn: Lsn,
    /// It builds the pages.
    pub engine: &'a dyn Engine,
}

/// A page as of the cut.
pub struct LivePage {
    /// Which page it is.
    pub key: PageKey,
    /// Its bytes.
    pub image: Vec<u8>,
    position: Position,
}

/// One group's versions as of a cut. The pages are read from the archive when they are asked for.
pub struct LiveGroup<'a> {
    runs: Vec<Run>,
    read: ReadBlocks<'a>,
    cut: LiveCut<'a>,
    truncations: BTreeMap<Key, Vec<(Position, u32)>>,
    /// The catalog's entries and the last flush header.
    others: Vec<(Key, Version)>,
}

/// Writes the parts of one pass, whose keys must rise. Its blocks are not encrypted.
#[derive(Default)]
pub struct LivePass {
    from: VersionCursor,
    versions: Vec<(Key, Version)>,
    bytes: usize,
}

impl<'a> LiveGroup<'a> {
    /// Reads everything but the pages from these runs, which may come in any order.
    pub fn open(runs: Vec<Run>, read: ReadBlocks<'a>, cut: LiveCut<'a>) -> Result<LiveGroup<'a>, Failure> {
        let (mut truncations, mut others, mut flushes) = (BTreeMap::new(), Vec::new(), None);
        let mut merge = KeyMerge::new(&runs, &read, cut.path, cut.lsn, (Some(first_after_pages()), None))?;
        while let Some((key, mut versions)) = merge.next_key()? {
            match &key {
                Key::Truncation(_) | Key::DatabaseDrop { .. } => {
                    let truncation = |version: Version| match version.value {
                        Value::Truncation { from_block } => Some((version.position, from_block)),
                        _ => None,
                    };
                    truncations.insert(key, versions.into_iter().filter_map(truncation).collect());
                }
                Key::Catalog(_) | Key::FlushHeader => {
                    let last = versions.pop().filter(|last| last.value != Value::Entry(None));
                    others.extend(last.map(|last| (key, last)));
                }
                Key::Flushes(_) => flushes = versions.pop().map(|last| (key, last)),
                Key::Unreadable => {
                    let (end, what) = (
                        versions[0].position.lsn,
                        "the storage nodes could not read it".to_owned(),
                    );
                    return Err(EngineError::Malformed { end, what }.into());
                }
                Key::Records(_) | Key::Page(_) => {}
            }
        }
        drop(merge);
        others.extend(flushes);
        Ok(LiveGroup {
            runs,
            read,
            cut,
            truncations,
            others,
        })
    }

    /// The named values of the catalog.
    pub fn values(&self) -> impl Iterator<Item = (&str, &Bytes)> {
        self.others.iter().filter_map(|other| match other {
            (
                Key::Catalog(CatalogKey::Blob(name)),
                Version {
                    value: Value::Entry(Some(value)),
                    ..
                },
            ) => Some((name.as_str(), value)),
            _ => None,
        })
    }

    /// The pages of one fork, or of all, in the order of their keys.
    pub fn pages(&self, fork: Option<ForkKey>) -> Result<impl Iterator<Item = Result<LivePage, Failure>>, Failure> {
        let keys = match fork {
            Some(fork) => (Some(Key::Page(fork.page(0))), Some(Key::Page(fork.page(u32::MAX)))),
            None => (None, Some(first_after_pages())),
        };
        let mut merge = KeyMerge::new(&self.runs, &self.read, self.cut.path, self.cut.lsn, keys)?;
        let mut next = move || {
            while let Some((Key::Page(key), versions)) = merge.next_key()? {
                if let Some(page) = self.page(key, &versions)? {
                    return Ok(Some(page));
                }
            }
            Ok(None)
        };
        Ok(std::iter::from_fn(move || next().transpose()))
    }

    /// `None` if the page was truncated or dropped after its last version.
    fn page(&self, key: PageKey, versions: &[Version]) -> Result<Option<LivePage>, Failure> {
        let marks = [Key::Truncation(key.fork), Key::drop_of(key.fork.relation)];
        let truncations = marks.iter().filter_map(|mark| self.truncations.get(mark)).flatten();
        let gone = Truncations(truncations.copied().collect()).last(key.block);
        let versions = &versions[versions.partition_point(|version| version.position <= gone)..];
        let Some(position) = versions.last().map(|last| last.position) else {
            return Ok(None);
        };
        let (chain, mut image) = (
            &versions[versions.iter().rposition(Version::is_base).unwrap_or(0)..],
            Vec::new(),
        );
        materialise(
            (self.cut.engine, self.cut.engine.id().page_bytes()),
            key,
            None,
            chain,
            &mut image,
        )?;
        Ok(Some(LivePage { key, image, position }))
    }
}

fn first_after_pages() -> Key {
    let CatalogKey::ForkBlocks(lowest) = CatalogKey::FIRST else {
        unreachable!("the first key of the catalog is the size of the lowest fork")
    };
    Key::Truncation(lowest)
}

impl LivePass {
    /// Adds a page, and returns a part with its cursor if one is full.
    pub fn push(&mut self, page: LivePage) -> Option<(VersionCursor, Versions)> {
        let (position, value) = (page.position, Value::Image(page.image.into()));
        self.push_version(Key::Page(page.key), Version { position, value })
    }

    /// Adds what a group has besides its pages, except for the values with the `omitted` names, and returns the remaining parts.
    pub fn finish_with(mut self, group: &LiveGroup<'_>, omitted: &[&str]) -> Vec<(VersionCursor, Versions)> {
        let is_omitted =
            |key: &Key| matches!(key, Key::Catalog(CatalogKey::Blob(name)) if omitted.contains(&name.as_str()));
        let others = group.others.iter().filter(|(key, _)| !is_omitted(key));
        let mut parts =
            Vec::from_iter(others.filter_map(|(key, version)| self.push_version(key.clone(), version.clone())));
        parts.extend(self.finish());
        parts
    }

    /// The last part, unless the pass has nothing.
    pub fn finish(mut self) -> Option<(VersionCursor, Versions)> {
        (!self.versions.is_empty()).then(|| self.close(None))
    }

    /// A full part is closed only when another version follows, so that no part is empty.
    fn push_version(&mut self, key: Key, version: Version) -> Option<(VersionCursor, Versions)> {
        let next = || VersionCursor {
            key: key.encode(),
            above: Position::ZERO,
        };
        let full = (PART_BYTES <= self.bytes).then(|| self.close(Some(next())));
        self.bytes += version.bytes();
        self.versions.push((key, version));
        full
    }

    fn close(&mut self, next: Option<VersionCursor>) -> (VersionCursor, Versions) {
        let (plain, mut content) = (Cipher::default(), Vec::new());
        let mut run = RunWriter::new(&plain, &mut content);
        self.versions
            .drain(..)
            .for_each(|(key, version)| run.push(&key, &version));
        self.bytes = 0;
        let from = std::mem::replace(&mut self.from, next.clone().unwrap_or_default());
        let versions = Versions {
            runs: Vec::from_iter(run.finish()),
            content: content.into(),
            next,
            through: Position::ZERO,
            floor: Position::ZERO,
            splits: Vec::new(),
            bytes_expected: 0,
        };
        (from, versions)
    }
}
