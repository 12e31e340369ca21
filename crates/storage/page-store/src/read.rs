//! Making a page from its versions.

use std::ops::ControlFlow;
use std::sync::Arc;

use engine::{Engine, EngineError};
use timeline::Path;
use units::{ForkKey, Lsn, PageKey, Position, SegmentId};
use wire_format::SentPage;

use crate::activity::Counters;
use crate::cache::Cache;
use crate::error::ReadError;
use crate::key::{Key, Value, Version, order};
use crate::layer::{BlockCache, Cursor, both, each_layer, newest_first};
use crate::marks::Marks;
use crate::search::{Depth, Search, View};
use crate::segment_store::SegmentStore;

/// Truncations of one fork: each with the first block that is gone.
#[derive(Default)]
pub(crate) struct Truncations(pub(crate) Vec<(Position, u32)>);

impl Truncations {
    /// The last one that takes this block: older versions of the page do not count.
    pub(crate) fn last(&self, block: u32) -> Position {
        let of_block = self.0.iter().filter(|(_, from_block)| *from_block <= block);
        of_block.map(|(position, _)| *position).max().unwrap_or(Position::ZERO)
    }
}

/// Bytes that a page takes in the cache beside its own, about.
const MADE_PAGE_EXTRA_BYTES: usize = 128;

/// A page as it was made from every visible version up to `newest`. Any path that sees `newest` sees the same ones.
pub(crate) struct MadePage {
    generation: u64,
    newest: Position,
    page: SentPage,
}

/// Pages that were made.
pub(crate) type PageCache = Cache<(SegmentId, PageKey), Arc<MadePage>>;

/// Takes the block number and the bytes of each page of a run, and decides whether the run continues.
pub type PageVisitor<'a> = dyn FnMut(u32, &[u8]) -> ControlFlow<()> + 'a;

/// What a read needs besides the segment.
pub(crate) struct Reading<'a> {
    pub(crate) blocks: &'a BlockCache,
    pub(crate) pages: &'a PageCache,
    pub(crate) counters: &'a Counters,
    /// Whether a reader gets what it makes: pages stay in the cache, and are refused if versions that they need may be materialized.
    /// What background work makes would only push out others, and it materializes itself.
    pub(crate) is_readers: bool,
    pub(crate) path: &'a Path,
}

impl Reading<'_> {
    /// The truncations of a fork, drops of its database included, that are visible at the read point.
    pub(crate) fn truncations(
        &self,
        segment: &SegmentStore,
        fork: ForkKey,
        read_point: Lsn,
    ) -> Result<Truncations, ReadError> {
        let marks = segment.marks(fork, self.blocks)?;
        Ok(self.seen_truncations(&marks, read_point))
    }

    fn sees(&self, position: Position, read_point: Lsn) -> bool {
        self.view(read_point).sees(position)
    }

    fn view(&self, read_point: Lsn) -> View<'_> {
        let path = self.path;
        View { path, read_point }
    }

    fn seen_truncations(&self, marks: &Marks, read_point: Lsn) -> Truncations {
        let seen = marks
            .truncations
            .iter()
            .filter(|version| self.sees(version.position, read_point));
        let truncations = seen.filter_map(|version| match version.value {
            Value::Truncation { from_block } => Some((version.position, from_block)),
            _ => None,
        });
        Truncations(truncations.collect())
    }

    /// An error if a visible record after `known`, up to the read point, could not be read: it may have changed any page.
    fn check_readable(&self, marks: &Marks, known: Position, read_point: Lsn) -> Result<(), ReadError> {
        let mut newest_first = marks.unreadable.iter().rev();
        let unreadable =
            newest_first.find(|version| known < version.position && self.sees(version.position, read_point));
        match unreadable {
            Some(Version {
                position,
                value: Value::Unreadable(what),
            }) => Err(ReadError::Engine(EngineError::Malformed {
                end: position.lsn,
                what: String::from_utf8_lossy(what).into_owned(),
            })),
            _ => Ok(()),
        }
    }

    /// The page as it was made before, if nothing came late since, and the path and the read point see all of it.
    fn made_before(&self, segment: &SegmentStore, key: PageKey, read_point: Lsn) -> Option<Arc<MadePage>> {
        let made = self.pages.get(&(segment.id, key))?;
        let whole = made.generation == segment.generation();
        (whole && self.sees(made.newest, read_point)).then_some(made)
    }

    /// The page as of the read point.
    pub(crate) fn page(&self, segment: &SegmentStore, key: PageKey, read_point: Lsn) -> Result<SentPage, ReadError> {
        // Before any version is looked at: one that comes late from now on spoils what is made here.
        let generation = segment.generation();
        let (page, newest) = self.make(segment, key, read_point)?;
        if !self.is_readers {
            return Ok(page);
        }
        // Before anybody builds on it.
        segment.check_not_materialized(read_point)?;
        if let Some(newest) = newest {
            let made = MadePage {
                generation,
                newest,
                page: page.clone(),
            };
            self.pages
                .insert((segment.id, key), Arc::new(made), page.len() + MADE_PAGE_EXTRA_BYTES);
        }
        Ok(page)
    }

    /// Scattered pages as of the read point. All that lack a block wait for the disk together.
    pub(crate) fn page_list(
        &self,
        segment: &SegmentStore,
        keys: &[PageKey],
        read_point: Lsn,
    ) -> Result<Vec<SentPage>, ReadError> {
        let read = |key: &PageKey| self.page(segment, *key, read_point);
        let first_attempts = io::prefetching(|| Vec::from_iter(keys.iter().map(read)));
        let mut first_attempts = first_attempts.into_iter().flatten();
        let finish = |key| match first_attempts.next() {
            None | Some(Err(ReadError::WouldWait)) => read(key),
            Some(outcome) => outcome,
        };
        keys.iter().map(finish).collect()
    }

    /// The page, and the newest version that was applied to make it, if any was.
    fn make(
        &self,
        segment: &SegmentStore,
        key: PageKey,
        read_point: Lsn,
    ) -> Result<(SentPage, Option<Position>), ReadError> {
        let made = self.made_before(segment, key, read_point);
        let mut search = Search {
            key: &Key::Page(key),
            after: made.as_ref().map_or(Position::ZERO, |made| made.newest),
            view: Some(self.view(read_point)),
            depth: Depth::Base,
            found: Vec::new(),
            blocks_count: 0,
            is_readers: self.is_readers,
        };
        let searched = segment.search(&mut search, self.blocks);
        let ((), marks) = both(searched, || segment.marks(key.fork, self.blocks))?;
        self.count_blocks(&search);
        let truncations = self.seen_truncations(&marks, read_point);
        self.make_of(segment, key, read_point, made, search.found, (&marks, &truncations))
    }

    fn count_blocks(&self, search: &Search<'_>) {
        if self.is_readers {
            self.counters.searched(search.blocks_count);
        }
    }

    /// Visits `count` pages from `first` on, as of the read point, in one pass over each layer. They bypass the page cache.
    pub(crate) fn run(
        &self,
        segment: &SegmentStore,
        first: PageKey,
        count: u32,
        read_point: Lsn,
        visit: &mut PageVisitor<'_>,
    ) -> Result<(), ReadError> {
        let blocks = first.block..first.block.saturating_add(count);
        if blocks.is_empty() {
            return Ok(());
        }
        let keys = (&Key::Page(first), &Key::Page(first.fork.page(blocks.end - 1)));
        // Memtables come before layers, so that a version that moves in between is seen twice rather than missed.
        let mut recent = segment.recent_versions(keys).into_iter().peekable();
        let (layers, mut cursors) = (segment.layers(), Vec::new());
        let opened = each_layer(newest_first(&layers), |layer| {
            Cursor::open(layer, keys, count).map(|cursor| cursors.extend(cursor))
        });
        let ((), marks) = both(opened, || segment.marks(first.fork, self.blocks))?;
        // Everything that the run reads is now fixed, so a later compaction takes nothing from it.
        segment.check_not_materialized(read_point)?;
        let truncations = self.seen_truncations(&marks, read_point);
        let (mut found, mut buffer) = (Vec::new(), Vec::new());
        for block in blocks {
            let key = first.fork.page(block);
            let mut search = Search {
                key: &Key::Page(key),
                after: Position::ZERO,
                view: Some(self.view(read_point)),
                depth: Depth::Base,
                found,
                blocks_count: 0,
                is_readers: self.is_readers,
            };
            while let Some((_, version)) = recent.next_if(|(of, _)| *of == block) {
                search.offer_owned(version);
            }
            each_layer(&mut cursors, |cursor| cursor.search(&mut search, self.blocks))?;
            self.count_blocks(&search);
            found = search.found;
            order(&mut found);
            let (_, chain) = self.chain(key, read_point, None, &found, (&marks, &truncations))?;
            let page: &[u8] = match chain {
                [
                    Version {
                        value: Value::Image(image),
                        ..
                    },
                ] if image.len() == segment.page_bytes => image,
                chain => {
                    materialise((&*segment.engine, segment.page_bytes), key, None, chain, &mut buffer)?;
                    &buffer
                }
            };
            if visit(block, page).is_break() {
                break;
            }
            found.clear();
        }
        Ok(())
    }

    /// The page as of each of these positions, which rise along the path: each is made from the one before.
    pub(crate) fn pages_at(
        &self,
        segment: &SegmentStore,
        key: PageKey,
        positions: &[Position],
    ) -> Result<Vec<SentPage>, ReadError> {
        let (Some(first), Some(last)) = (positions.first(), positions.last()) else {
            return Ok(Vec::new());
        };
        let mut pages = vec![self.page(segment, key, first.lsn)?];
        let later = match first < last {
            true => segment.visible(&Key::Page(key), self.path, *first, last.lsn, self.blocks)?,
            false => Vec::new(),
        };
        let (marks, mut later) = (segment.marks(key.fork, self.blocks)?, later.into_iter().peekable());
        for (at, (before, position)) in positions.iter().zip(&positions[1..]).enumerate() {
            let made = MadePage {
                generation: 0,
                newest: *before,
                page: pages[at].clone(),
            };
            let versions = std::iter::from_fn(|| later.next_if(|version| version.position <= *position)).collect();
            let marks = (&*marks, &self.seen_truncations(&marks, position.lsn));
            pages.push(
                self.make_of(segment, key, position.lsn, Some(made.into()), versions, marks)?
                    .0,
            );
        }
        Ok(pages)
    }

    /// The page out of its visible versions above those that are in `made`.
    fn make_of(
        &self,
        segment: &SegmentStore,
        key: PageKey,
        read_point: Lsn,
        made: Option<Arc<MadePage>>,
        versions: Vec<Version>,
        marks: (&Marks, &Truncations),
    ) -> Result<(SentPage, Option<Position>), ReadError> {
        let (start, chain) = self.chain(key, read_point, made.as_deref(), &versions, marks)?;
        if let (Some(start), []) = (start, chain) {
            return Ok((start.clone(), None));
        }
        let mut page = Vec::new();
        materialise((&*segment.engine, segment.page_bytes), key, start, chain, &mut page)?;
        Ok((sent_page(page), chain.last().map(|newest| newest.position)))
    }

    /// Which of these ordered versions make the page, and the earlier page that they apply to, if any.
    fn chain<'a>(
        &self,
        key: PageKey,
        read_point: Lsn,
        made: Option<&'a MadePage>,
        versions: &'a [Version],
        (marks, truncations): (&Marks, &Truncations),
    ) -> Result<(Option<&'a SentPage>, &'a [Version]), ReadError> {
        if versions.is_empty() && made.is_none() {
            self.check_readable(marks, Position::ZERO, read_point)?;
            return Ok((None, versions));
        }
        let after = made.map_or(Position::ZERO, |made| made.newest);
        let gone = truncations.last(key.block);
        let versions = &versions[versions.partition_point(|version| version.position <= gone)..];
        let base = versions.iter().rposition(Version::is_base);
        let known = base.map_or(gone.max(after), |base| versions[base].position);
        self.check_readable(marks, known, read_point)?;
        let start = made.filter(|_| gone <= after && base.is_none());
        Ok((start.map(|made| &made.page), &versions[base.unwrap_or(0)..]))
    }
}

/// A page that a [`Reading`] has made.
pub(crate) fn sent_page(page: Vec<u8>) -> SentPage {
    SentPage::new(page.into()).expect("it has the size of its engine's pages")
}

/// Replaces `page` with the result of these versions, oldest first, of which only the oldest may be an image. Without one, or a start,
/// it begins with zeros.
pub(crate) fn materialise(
    (engine, page_bytes): (&dyn Engine, usize),
    key: PageKey,
    start: Option<&SentPage>,
    versions: &[Version],
    page: &mut Vec<u8>,
) -> Result<(), ReadError> {
    page.clear();
    match (versions.first().map(|oldest| &oldest.value), start) {
        (Some(Value::Image(image)), _) => page.extend_from_slice(image),
        (_, Some(start)) => page.extend_from_slice(start),
        (_, None) => page.resize(page_bytes, 0),
    }
    for Version { position, value } in versions {
        if page.len() != page_bytes {
            let (end, what) = (position.lsn, format!("an image of {} bytes", page.len()));
            return Err(EngineError::Malformed { end, what }.into());
        }
        if let Value::Delta { record, .. } = value {
            engine.apply(record, position.lsn, key, page)?;
        }
    }
    Ok(())
}
