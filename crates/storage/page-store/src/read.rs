//! Making a page from its versions.

use std::sync::Arc;

use engine::EngineError;
use timeline::Path;
use units::{ForkKey, Lsn, PageKey, Position, SegmentId};
use wire_format::SentPage;

use crate::cache::Cache;
use crate::error::ReadError;
use crate::key::{Key, Value, Version};
use crate::layer::{BlockCache, both};
use crate::marks::Marks;
use crate::search::{Depth, View};
use crate::segment_store::SegmentStore;

/// Truncations of one fork: each with the first block that is gone.
#[derive(Default)]
pub(crate) struct Truncations(Vec<(Position, u32)>);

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

/// What a read needs besides the segment.
pub(crate) struct Reading<'a> {
    pub(crate) blocks: &'a BlockCache,
    pub(crate) pages: &'a PageCache,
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

    /// The page, and the newest version that was applied to make it, if any was.
    fn make(
        &self,
        segment: &SegmentStore,
        key: PageKey,
        read_point: Lsn,
    ) -> Result<(SentPage, Option<Position>), ReadError> {
        let made = self.made_before(segment, key, read_point);
        let after = made.as_ref().map_or(Position::ZERO, |made| made.newest);
        let view = Some(self.view(read_point));
        let versions = segment.versions_of(&Key::Page(key), after, view, Depth::Base, self.blocks);
        let (versions, marks) = both(versions, || segment.marks(key.fork, self.blocks))?;
        let truncations = self.seen_truncations(&marks, read_point);
        self.make_of(segment, key, read_point, made, versions, (&marks, &truncations))
    }

    /// `count` pages from `first` on, as of the read point, found with one search. Nobody is expected to ask for them again soon:
    /// they push no others out of the cache.
    pub(crate) fn run(
        &self,
        segment: &SegmentStore,
        first: PageKey,
        count: u32,
        read_point: Lsn,
    ) -> Result<Vec<SentPage>, ReadError> {
        let end = first.block.saturating_add(count);
        let run = segment.visible_run(first, end - first.block, self.path, read_point, self.blocks);
        let (run, marks) = both(run, || segment.marks(first.fork, self.blocks))?;
        let Some(run) = run else {
            return (first.block..end)
                .map(|block| self.page(segment, first.fork.page(block), read_point))
                .collect();
        };
        let truncations = self.seen_truncations(&marks, read_point);
        let pages = (first.block..end).zip(run).map(|(block, versions)| {
            let key = first.fork.page(block);
            let (page, _) = self.make_of(segment, key, read_point, None, versions, (&marks, &truncations))?;
            Ok(page)
        });
        let pages: Result<Vec<SentPage>, ReadError> = pages.collect();
        segment.check_not_materialized(read_point)?;
        pages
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
        mut versions: Vec<Version>,
        (marks, truncations): (&Marks, &Truncations),
    ) -> Result<(SentPage, Option<Position>), ReadError> {
        if versions.is_empty() && made.is_none() {
            self.check_readable(marks, Position::ZERO, read_point)?;
            return Ok((materialise(segment, key, None, &[])?, None));
        }
        let after = made.as_ref().map_or(Position::ZERO, |made| made.newest);
        let gone = truncations.last(key.block);
        versions.retain(|version| gone < version.position);
        let base = versions.iter().rposition(Version::is_base);
        let known = base.map_or(gone.max(after), |base| versions[base].position);
        self.check_readable(marks, known, read_point)?;
        let versions = &versions[base.unwrap_or(0)..];
        let start = made.filter(|_| gone <= after && base.is_none());
        let start = start.map(|made| made.page.clone());
        let page = materialise(segment, key, start, versions)?;
        Ok((page, versions.last().map(|newest| newest.position)))
    }
}

/// The page after all of these versions, oldest first, of which only the oldest may be an image. Without one, or a start, it begins
/// with zeros.
fn materialise(
    segment: &SegmentStore,
    key: PageKey,
    start: Option<SentPage>,
    versions: &[Version],
) -> Result<SentPage, ReadError> {
    let mut page = match (versions.first().map(|oldest| &oldest.value), start) {
        (None, Some(start)) => return Ok(start),
        (Some(Value::Image(image)), _) => image.to_vec(),
        (_, Some(start)) => start.to_vec(),
        (_, None) => vec![0; segment.page_bytes],
    };
    for Version { position, value } in versions {
        if page.len() != segment.page_bytes {
            let (end, what) = (position.lsn, format!("an image of {} bytes", page.len()));
            return Err(EngineError::Malformed { end, what }.into());
        }
        if let Value::Delta { record, .. } = value {
            segment.engine.apply(record, position.lsn, key, &mut page)?;
        }
    }
    Ok(SentPage::new(page.into()).expect("it has the size of its engine's pages"))
}
