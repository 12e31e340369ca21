//! Seeded histories of PostgreSQL over its cache: whatever is read must be the page as the log and its writers left it, through
//! crashes that take the log's end away, writer epochs of others, and kills in the middle of a change.

mod steps;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use page_cache::{
    Cuts, Entry, Facts, Header, History, Layout, Memory, Noted, PageBytes, Pages, Part, Partition, PartitionHeader,
    Tiers, mix,
};
use units::{Epoch, ForkKey, Lsn, PAGE_BYTES, PageKey, Position, RelationKey, VolumeId};

/// By turns: one set that pages leave for others, and enough for neighbours to lie side by side and for a limit to take sets away.
const PAGES: [usize; 2] = [16, 256];
const DISK_PAGES: usize = 32;
const FORKS: u32 = 4;
const BLOCKS: u32 = 24;
const BUFFERS: usize = 10;
const RECORD_BYTES: u64 = 8;

/// The memory, as both sides have it.
struct Words {
    header: Vec<AtomicU64>,
    changes: Vec<AtomicU64>,
    cuts: Vec<AtomicU64>,
    layout: Layout,
}

impl Words {
    fn new(pages: usize) -> Words {
        let layout = Layout::new(pages, DISK_PAGES);
        let words = |part: Part| (0..part.count).map(|_| AtomicU64::new(0)).collect();
        Words {
            header: words(layout.header()),
            changes: words(layout.changes()),
            cuts: words(layout.cuts()),
            layout,
        }
    }

    fn word(&self, offset: u64) -> &AtomicU64 {
        assert_eq!(offset % 8, 0);
        let parts = [
            (self.layout.header(), &self.header),
            (self.layout.changes(), &self.changes),
        ];
        let offset = offset as usize;
        let (part, words) = parts
            .into_iter()
            .find(|(part, _)| (part.offset..part.offset + part.count * 8).contains(&offset))
            .expect("the instance process writes to its own parts only");
        &words[(offset - part.offset) / 8]
    }
}

impl Memory for &Words {
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        for (at, word) in bytes.as_chunks_mut::<8>().0.iter_mut().enumerate() {
            *word = self.word(offset + 8 * at as u64).load(Ordering::Relaxed).to_le_bytes();
        }
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        for (at, word) in bytes.as_chunks::<8>().0.iter().enumerate() {
            self.word(offset + 8 * at as u64)
                .store(u64::from_le_bytes(*word), Ordering::Relaxed);
        }
        Ok(())
    }
}

struct Slots {
    header: PartitionHeader,
    tags: Vec<u32>,
    entries: Vec<Entry>,
    pages: Vec<PageBytes>,
    disk_header: PartitionHeader,
    disk_tags: Vec<u32>,
    disk_entries: Vec<Entry>,
    disk: Vec<PageBytes>,
    /// The disk takes nothing any more.
    is_full: bool,
    /// How many pages the memory may hold.
    limit: usize,
}

/// A disk that may be full, and that somebody else may write to.
struct Disk<'a>(&'a mut Vec<PageBytes>, bool);

impl Pages for Disk<'_> {
    const ARE_CHECKED: bool = true;

    fn read(&self, at: usize, page: &mut PageBytes) -> io::Result<()> {
        page.copy_from_slice(&self.0[at]);
        Ok(())
    }

    fn write(&mut self, at: usize, page: &PageBytes) -> io::Result<()> {
        if self.1 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.0[at] = *page;
        Ok(())
    }
}

/// What a page says: its own LSN, the last record that changed it, and a commit that a hint tells of.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Content {
    lsn: u64,
    changed: u64,
    hint: u64,
    /// Of a sequence: the last value, and how many more its log is ahead.
    value: u64,
    left: u64,
}

impl Content {
    fn bytes(self) -> PageBytes {
        let mut page = [0; PAGE_BYTES];
        for (at, word) in [self.lsn, self.changed, self.hint, self.value, self.left]
            .into_iter()
            .enumerate()
        {
            page[at * 8..][..8].copy_from_slice(&word.to_le_bytes());
        }
        page
    }

    fn read(page: &PageBytes) -> Content {
        let word = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| page[at * 8 + byte]));
        Content {
            lsn: word(0),
            changed: word(1),
            hint: word(2),
            value: word(3),
            left: word(4),
        }
    }
}

/// What a record does.
#[derive(Clone, Copy, Debug)]
enum Record {
    /// Changes a page; not every record leaves its LSN there.
    Change {
        key: PageKey,
        silent: bool,
    },
    Cut {
        fork: ForkKey,
        first: u32,
    },
    Drop {
        database: u32,
    },
    Checkpoint {
        redo: u64,
    },
    /// The sequence will have given so many values when the next record is due.
    Sequence {
        value: u64,
    },
}

fn fork(number: u32) -> ForkKey {
    let relation = RelationKey {
        tablespace: 1663,
        database: 5 + number % 2,
        relation: 16384 + number,
    };
    relation.fork(0)
}

/// The one page of a sequence.
const SEQUENCE: PageKey = RelationKey {
    tablespace: 1663,
    database: 9,
    relation: 9000,
}
.fork(0)
.page(0);
/// `SEQ_LOG_VALS`.
const VALUES_AHEAD: u64 = 32;

struct Server<'a> {
    words: &'a Words,
    slots: RefCell<Slots>,
    history: History<&'a Words>,
    /// The log that exists, each record with its end.
    log: Vec<(u64, Record)>,
    inserted: u64,
    flushed: u64,
    /// How much of it is noted, and may be in the volume.
    sent: u64,
    /// How much the volume is known to have for good.
    durable: u64,
    epoch: Epoch,
    /// Pages in shared buffers, and whether they are dirty.
    buffers: BTreeMap<PageKey, (Content, bool)>,
    last_written: BTreeMap<PageKey, u64>,
    last_cut: BTreeMap<ForkKey, u64>,
    began_at: u64,
    /// Pages on their way here that nobody asked for yet, with how much log they have.
    ahead: Vec<(PageKey, Content, u64)>,
    random: u64,
    /// Where the last checkpoint began.
    redo: u64,
    /// The last value that the sequence gave to anybody.
    given: u64,
    hits: u64,
    taken_over: u64,
    /// The writer epoch stopped noting what changes.
    is_disowned: bool,
}

impl<'a> Server<'a> {
    fn new(words: &'a Words, seed: u32) -> Server<'a> {
        let (slots, disk) = (words.layout.pages(), words.layout.disk_pages());
        let mut server = Server {
            words,
            slots: RefCell::new(Slots {
                header: PartitionHeader::default(),
                tags: vec![0; slots],
                entries: vec![Entry::default(); slots],
                pages: vec![[0; PAGE_BYTES]; slots],
                disk_header: PartitionHeader::default(),
                disk_tags: vec![0; disk],
                disk_entries: vec![Entry::default(); disk],
                disk: vec![[0; PAGE_BYTES]; disk],
                is_full: false,
                limit: slots,
            }),
            history: History::new(words),
            log: Vec::new(),
            inserted: 1000,
            flushed: 1000,
            sent: 1000,
            durable: 1000,
            epoch: Epoch::ZERO,
            buffers: BTreeMap::new(),
            last_written: BTreeMap::new(),
            last_cut: BTreeMap::new(),
            began_at: 1000,
            ahead: Vec::new(),
            random: mix(&[seed]),
            redo: 0,
            given: 0,
            hits: 0,
            taken_over: 0,
            is_disowned: false,
        };
        server.begin();
        server
    }

    fn next(&mut self, below: u64) -> u64 {
        self.random = mix(&[self.random as u32, (self.random >> 32) as u32]);
        self.random % below
    }

    fn key(&mut self) -> PageKey {
        let fork = self.fork();
        let block = self.next(u64::from(BLOCKS)) as u32;
        fork.page(block)
    }

    fn fork(&mut self) -> ForkKey {
        fork(self.next(u64::from(FORKS)) as u32)
    }

    fn volume(&self) -> VolumeId {
        VolumeId::from_bytes([7; 16])
    }

    /// What the log up to `end` makes of the page.
    fn redo(&self, key: &PageKey, end: u64) -> Content {
        let mut content = Content::default();
        for (at, record) in self.log.iter().filter(|(at, _)| *at <= end) {
            match record {
                Record::Change { key: changed, silent } if changed == key => {
                    content.changed = *at;
                    content.lsn = if *silent { content.lsn } else { *at };
                }
                Record::Sequence { value } if *key == SEQUENCE => {
                    (content.lsn, content.changed, content.value) = (*at, *at, *value);
                }
                Record::Cut { fork, first } if *fork == key.fork && *first <= key.block => content = Content::default(),
                Record::Drop { database } if *database == key.fork.relation.database => content = Content::default(),
                _ => {}
            }
        }
        content
    }

    /// How many blocks the fork has.
    fn size(&self, fork: ForkKey) -> u32 {
        self.log.iter().fold(0, |size, (_, record)| match record {
            Record::Change { key, .. } if key.fork == fork => size.max(key.block + 1),
            Record::Cut { fork: cut, first } if *cut == fork => size.min(*first),
            Record::Drop { database } if *database == fork.relation.database => 0,
            _ => size,
        })
    }

    /// Makes room for a block behind the fork's end; those between are zeros that nobody writes.
    fn extend(&mut self, key: PageKey) {
        for block in self.size(key.fork)..=key.block {
            self.with(|tiers| tiers.remove(&key.fork.page(block)));
        }
    }

    fn with<R>(&self, body: impl FnOnce(&mut Tiers<'_, Disk<'_>>) -> R) -> R {
        let header = Header::new(&self.words.header);
        let mut slots = self.slots.borrow_mut();
        let slots = &mut *slots;
        let mut tiers = Tiers {
            memory: Partition {
                header: &mut slots.header,
                tags: &mut slots.tags,
                entries: &mut slots.entries,
                pages: &mut slots.pages[..],
            },
            disk: Some(Partition {
                header: &mut slots.disk_header,
                tags: &mut slots.disk_tags,
                entries: &mut slots.disk_entries,
                pages: Disk(&mut slots.disk, slots.is_full),
            }),
            header,
            cuts: Cuts::new(header, &self.words.cuts),
        };
        if let Some(released) = tiers.enter(Noted::new(&self.words.changes), slots.limit) {
            tiers.memory.pages[released].fill([0; PAGE_BYTES]);
        }
        let result = body(&mut tiers);
        tiers.check();
        result
    }

    fn cached(&self, key: &PageKey) -> Option<Content> {
        let mut page = [0; PAGE_BYTES];
        self.with(|tiers| tiers.read(key, &mut page))
            .map(|_| Content::read(&page))
    }

    fn store(&self, key: PageKey, content: Content, complete: u64, through: u64, from_volume: bool) {
        let facts = Facts {
            complete: Lsn::from_raw(complete),
            through: Lsn::from_raw(through),
            from_volume,
        };
        self.with(|tiers| tiers.store(key, &content.bytes(), facts));
    }

    /// Brings a page into the buffers.
    fn read(&mut self, key: PageKey) -> Content {
        if let Some((content, _)) = self.buffers.get(&key) {
            return *content;
        }
        if self.buffers.len() == BUFFERS {
            let at = self.next(BUFFERS as u64) as usize;
            let victim = *self.buffers.keys().nth(at).expect("there are as many");
            self.write(victim);
            self.buffers.remove(&victim);
        }
        let truth = self.redo(&key, self.inserted);
        let content = match self.cached(&key) {
            Some(content) => {
                self.hits += 1;
                content
            }
            None => {
                let needed = self.needed(&key);
                let content = self.ask(&key, needed);
                self.store(key, content, needed, needed, true);
                content
            }
        };
        assert_eq!(
            (content.lsn, content.changed),
            (truth.lsn, truth.changed),
            "{key} is stale"
        );
        assert!(content.hint <= self.inserted, "{key} knows of a commit that is lost");
        self.buffers.insert(key, (content, false));
        content
    }

    /// What the volume answers, which waits until it has so much log for good.
    fn ask(&mut self, key: &PageKey, needed: u64) -> Content {
        self.flushed = self.flushed.max(needed);
        self.send(needed);
        self.durable = self.durable.max(needed);
        self.redo(key, needed)
    }

    fn insert(&mut self, record: Record) -> u64 {
        self.inserted += RECORD_BYTES;
        self.log.push((self.inserted, record));
        self.inserted
    }

    /// How much log a read of the page needs.
    fn needed(&self, key: &PageKey) -> u64 {
        let written = self.last_written.get(key).copied().unwrap_or(0);
        let cut = self.last_cut.get(&key.fork).copied().unwrap_or(0);
        written.max(cut).max(self.began_at)
    }

    fn write(&mut self, key: PageKey) {
        let Some((content, is_dirty)) = self.buffers.get_mut(&key) else {
            return;
        };
        if std::mem::take(is_dirty) {
            let content = *content;
            self.flushed = self.flushed.max(content.lsn);
            // What changed without a new LSN does not tell when.
            let written = if content.lsn < content.changed {
                self.inserted
            } else {
                content.lsn
            };
            self.last_written.insert(key, written);
            // The log is ahead of a sequence, so redo makes another page of it.
            let complete = if key == SEQUENCE { 0 } else { self.inserted };
            self.store(key, content, complete, self.flushed.max(written), false);
        }
    }

    /// `nextval`, committed.
    fn next_value(&mut self) {
        let mut content = self.read(SEQUENCE);
        content.value += 1;
        if content.left == 0 || content.lsn <= self.redo {
            let at = self.insert(Record::Sequence {
                value: content.value + VALUES_AHEAD,
            });
            (content.lsn, content.changed, content.left) = (at, at, VALUES_AHEAD);
        } else {
            content.left -= 1;
        }
        self.buffers.insert(SEQUENCE, (content, true));
        assert!(self.given < content.value, "the sequence gives {} again", content.value);
        self.given = content.value;
        self.ask(&SEQUENCE, self.inserted);
    }

    fn drop_buffers(&mut self, gone: impl Fn(&PageKey) -> bool) {
        for number in 0..FORKS {
            let fork = fork(number);
            if (0..BLOCKS).any(|block| gone(&fork.page(block))) {
                self.last_cut.insert(fork, self.inserted);
            }
        }
        self.buffers.retain(|key, _| !gone(key));
        // Whoever takes pages away has them for himself.
        self.ahead.retain(|(key, ..)| !gone(key));
    }
}

#[test]
fn every_page_that_is_read_is_the_right_one() {
    let (mut hits, mut taken_over) = (0, 0);

    for seed in 0..60 {
        let words = Words::new(PAGES[seed as usize % PAGES.len()]);
        let mut server = Server::new(&words, seed);
        (0..3000).for_each(|_| server.step());
        hits += server.hits;
        taken_over += server.taken_over;
    }
    assert!(10_000 < hits, "the cache is hardly ever asked: {hits}");
    assert!(500 < taken_over, "hardly any life takes pages over: {taken_over}");
}
