//! The pages that redo makes, and their comparison with the server's.
//!
//! An index build writes its pages without redo, and does not even log that it clears them. Only a page that is no later than such a
//! statement, and belongs to a new index or to a large value, may take the server's version as its image.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;

use anyhow::{Context, Result, bail};
use innodb_page::bytes::{BLOCK, HEADER_END, LSN, PAGE_TYPE, TRAILER, get};
use innodb_page::index::INDEX_PAGE_TYPE;
use innodb_page::{PAGE_BYTES, Page, PageId};
use mysql_log::{Body, Change, FileChange, MiniTransaction, RecordType};

use crate::files::{SHUTDOWN_LSN, Version};

/// In the header of an index page.
const INDEX_ID: usize = HEADER_END + 28;
/// The IDs from this one on belong to the change buffer.
const INDEX_IDS_END: u64 = 0xffff_ffff_0000_0000;
/// The index, data and first pages of large values.
const LARGE_VALUE_PAGE_TYPES: RangeInclusive<usize> = 22..=24;

struct Replayed {
    page: Box<Page>,
    /// The records since the last comparison.
    pending: BTreeMap<RecordType, u64>,
}

/// A statement that has built indexes.
struct Build {
    lsns: RangeInclusive<u64>,
    highest_earlier_index: u64,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    seen: u64,
    /// Those after which their page was found equal, and all that have no page.
    proven: u64,
}

pub struct Replay {
    pages: HashMap<PageId, Replayed>,
    /// Versions that the log has not passed yet.
    waiting: BTreeMap<(u64, PageId), Box<Page>>,
    builds: Vec<Build>,
    counts: BTreeMap<RecordType, Counts>,
    equal_count: u64,
    /// By the type of the page.
    images_counts: BTreeMap<usize, u64>,
}

impl Replayed {
    fn new(page: Box<Page>) -> Replayed {
        Replayed {
            page,
            pending: BTreeMap::new(),
        }
    }
}

impl Build {
    fn may_have_written(&self, lsn: u64, page: &Page) -> bool {
        let is_of_new_index = index_of(page).is_some_and(|index| self.highest_earlier_index < index);
        let is_of_large_value = get(page, PAGE_TYPE).is_ok_and(|page_type| LARGE_VALUE_PAGE_TYPES.contains(&page_type));
        // A page that another index has freed may keep the LSN of its last logged change.
        is_of_new_index && lsn <= *self.lsns.end() || is_of_large_value && self.lsns.contains(&lsn)
    }
}

impl Replay {
    pub fn starting_with(versions: Vec<Version>) -> Replay {
        Replay {
            pages: HashMap::from_iter(
                versions
                    .into_iter()
                    .map(|version| (version.id, Replayed::new(version.page))),
            ),
            waiting: BTreeMap::new(),
            builds: Vec::new(),
            counts: BTreeMap::new(),
            equal_count: 0,
            images_counts: BTreeMap::new(),
        }
    }

    /// For a statement whose log is not applied yet.
    pub fn note_build(&mut self, lsns: RangeInclusive<u64>) {
        let indexes = self.pages.values().filter_map(|replayed| index_of(&replayed.page));
        self.builds.push(Build {
            lsns,
            highest_earlier_index: indexes.max().unwrap_or(0),
        });
    }

    pub fn expect(&mut self, versions: Vec<Version>) {
        self.waiting.extend(
            versions
                .into_iter()
                .map(|version| ((version.lsn, version.id), version.page)),
        );
    }

    pub fn apply(&mut self, next: MiniTransaction<'_>) -> Result<()> {
        self.compare_through(next.end - 1)?;
        for record in next.records {
            let record = record?;
            let counts = self.counts.entry(record.record_type).or_default();
            counts.seen += 1;
            let Body::Page(id, change) = record.body else {
                counts.proven += 1;
                if let Body::File(space, FileChange::Delete) = record.body {
                    self.pages.retain(|id, _| id.space != space);
                }
                continue;
            };
            if change == Change::Initialise {
                self.pages.insert(id, Replayed::new(Box::new([0xa5; PAGE_BYTES])));
            }
            let context = || format!("{record:?} in the mini-transaction that ends at LSN {}", next.end);
            let replayed = self
                .pages
                .get_mut(&id)
                .context("the page does not exist")
                .with_context(context)?;
            *replayed.pending.entry(record.record_type).or_default() += 1;
            mysql_redo::apply(id, change, &mut replayed.page).with_context(context)?;
        }
        Ok(())
    }

    /// InnoDB also puts the LSN of a mini-transaction on pages that it has only latched, so a version counts as of its LSN.
    pub fn compare_through(&mut self, end: u64) -> Result<()> {
        while let Some(entry) = self.waiting.first_entry().filter(|entry| entry.key().0 <= end) {
            let ((lsn, id), theirs) = entry.remove_entry();
            self.compare(id, lsn, theirs)
                .with_context(|| format!("{id:?} at LSN {lsn}"))?;
        }
        Ok(())
    }

    fn compare(&mut self, id: PageId, lsn: u64, theirs: Box<Page>) -> Result<()> {
        let ours = self
            .pages
            .remove(&id)
            .unwrap_or_else(|| Replayed::new(Box::new([0; PAGE_BYTES])));
        let (differences, page_type) = (differences(id, &ours.page, &theirs), get(&theirs, PAGE_TYPE)?);
        if differences.is_empty() {
            self.equal_count += 1;
            for (record_type, count) in ours.pending {
                self.counts.entry(record_type).or_default().proven += count;
            }
        } else if self.builds.iter().any(|build| build.may_have_written(lsn, &theirs)) {
            *self.images_counts.entry(page_type).or_default() += 1;
        } else {
            bail!(
                "after {:?}, the page of type {page_type} differs in {} bytes; (offset, ours, theirs): {:?}",
                ours.pending,
                differences.len(),
                &differences[..differences.len().min(40)]
            );
        }
        self.pages.insert(id, Replayed::new(theirs));
        Ok(())
    }

    pub fn has_proven(&self, record_type: RecordType) -> bool {
        self.counts.get(&record_type).is_some_and(|counts| counts.proven != 0)
    }

    pub fn report(&self) -> String {
        let line = |(record_type, counts): (&RecordType, &Counts)| {
            format!(
                "{:<28} {:>10} {:>10}\n",
                format!("{record_type:?}"),
                counts.seen,
                counts.proven
            )
        };
        format!(
            "{:<28} {:>10} {:>10}\n{}{} pages were equal. Unlogged pages, by their type: {:?}",
            "record",
            "seen",
            "compared",
            String::from_iter(self.counts.iter().map(line)),
            self.equal_count,
            self.images_counts
        )
    }
}

fn index_of(page: &Page) -> Option<u64> {
    let index = u64::from_be_bytes(*page[INDEX_ID..].first_chunk()?);
    (get(page, PAGE_TYPE) == Ok(INDEX_PAGE_TYPE) && index < INDEX_IDS_END).then_some(index)
}

/// Every byte counts, except for the checksums and the LSNs.
fn differences(id: PageId, ours: &Page, theirs: &Page) -> Vec<(usize, u8, u8)> {
    let has_shutdown_lsn = id == PageId { space: 0, block: 0 };
    let rest = if has_shutdown_lsn {
        SHUTDOWN_LSN.end
    } else {
        SHUTDOWN_LSN.start
    };
    let parts = [BLOCK..LSN.start, LSN.end..SHUTDOWN_LSN.start, rest..TRAILER];
    let offsets = parts
        .into_iter()
        .filter(|part| ours[part.clone()] != theirs[part.clone()])
        .flatten();
    offsets
        .map(|at| (at, ours[at], theirs[at]))
        .filter(|(_, ours, theirs)| ours != theirs)
        .collect()
}
