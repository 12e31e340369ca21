//! What the instance process tells PostgreSQL's library about the cache: whose pages these are, and what of them still counts.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use encryption::{DataKey, KEY_BYTES};
use units::Lsn;

use crate::layout::Layout;
use crate::memory::Memory;

/// `EIO`, for an error that is not the system's.
const OTHER_ERROR: i32 = 5;

/// What lies in the memory: "borcache" and the version of its layout.
pub(crate) const MAGIC: u64 = u64::from_le_bytes(*b"borcach4");

/// The header's words, by what they say.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(usize)]
pub(crate) enum Word {
    /// [`MAGIC`].
    Magic,
    /// The volume, in two halves.
    VolumeHigh,
    VolumeLow,
    /// The writer epoch that the cache follows.
    Epoch,
    /// Which PostgreSQL may use it, counted from one.
    Life,
    /// Whether pages of the life before may be taken over.
    TakesOver,
    /// Where that life's log ended for good.
    End,
    /// Where its last checkpoint began: all that changed before was written.
    Redo,
    /// Where the last checkpoint of this life began.
    NextRedo,
    /// The life for which a PostgreSQL started last.
    Started,
    /// How many pages the memory is laid out for.
    Pages,
    /// How many cuts there were.
    Cuts,
    /// How many partitions the memory is laid out for.
    Partitions,
    /// How many pages there are places for on disk.
    DiskPages,
    /// The number of the error that ended the use of the disk in this life.
    DiskError,
    /// Whether pages on disk may be taken over, if any may: not after a life that stopped looking at them.
    DiskTakesOver,
    /// The number of the error for which PostgreSQL does without all of this.
    Error,
}

/// How many words [`Word`] names.
pub(crate) const WORDS: usize = Word::Error as usize + 1;
/// The words that hold the key of the disk tier. Only the server reads and writes them.
const DISK_KEY: Range<usize> = WORDS..WORDS + KEY_BYTES / 8;

/// What a life of PostgreSQL begins with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Life {
    /// Its number.
    pub number: u64,
    /// What still counts of the life before; `None`: nothing.
    pub before: Option<Before>,
}

/// Until when the pages of the life before are right.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Before {
    /// Where its log ended for good.
    pub end: Lsn,
    /// Where its last checkpoint began.
    pub redo: Lsn,
}

fn sizes(layout: &Layout) -> [(Word, usize); 3] {
    [
        (Word::Partitions, layout.partitions()),
        (Word::Pages, layout.pages()),
        (Word::DiskPages, layout.disk_pages()),
    ]
}

fn number_of(error: &io::Error) -> u64 {
    error.raw_os_error().unwrap_or(OTHER_ERROR) as u64
}

/// Notes why PostgreSQL does without the memory: it could not be mapped, so this goes to it as to a file.
pub fn note_failure(memory: &impl Memory, error: &io::Error) -> io::Result<()> {
    memory.write_at((Word::Error as usize * 8) as u64, &number_of(error).to_le_bytes())
}

/// The header, as PostgreSQL's processes share it.
#[derive(Clone, Copy)]
pub struct Header<'a>(&'a [AtomicU64]);

impl<'a> Header<'a> {
    /// The header in this memory, of [`crate::HEADER_WORDS`] words.
    pub fn new(words: &'a [AtomicU64]) -> Header<'a> {
        assert!(DISK_KEY.end <= words.len());
        Header(words)
    }

    fn word(self, word: Word) -> &'a AtomicU64 {
        &self.0[word as usize]
    }

    fn get(self, word: Word) -> u64 {
        self.word(word).load(Ordering::Acquire)
    }

    /// Called by the postmaster before any other process runs: its life begins, in memory that is laid out like this. What was laid
    /// out otherwise has nothing to take over.
    pub fn start(self, layout: &Layout) -> Life {
        if self.get(Word::Magic) != MAGIC || !self.has_layout(layout) {
            self.word(Word::TakesOver).store(0, Ordering::Release);
        }
        for (word, count) in sizes(layout) {
            self.word(word).store(count as u64, Ordering::Release);
        }
        let was_sound = self.word(Word::DiskError).swap(0, Ordering::AcqRel) == 0;
        self.word(Word::DiskTakesOver)
            .store(u64::from(was_sound), Ordering::Release);
        if self.disk_life().before.is_none() {
            let key = DataKey::generate();
            for (word, bytes) in self.0[DISK_KEY].iter().zip(key.secret().as_chunks().0) {
                word.store(u64::from_le_bytes(*bytes), Ordering::Release);
            }
        }
        self.word(Word::Started).store(self.get(Word::Life), Ordering::Release);
        self.life()
    }

    /// The life that began last.
    pub fn life(self) -> Life {
        Life {
            number: self.get(Word::Life),
            before: (self.get(Word::TakesOver) == 1).then(|| Before {
                end: Lsn::from_raw(self.get(Word::End)),
                redo: Lsn::from_raw(self.get(Word::Redo)),
            }),
        }
    }

    /// The same, for what is on disk.
    pub(crate) fn disk_life(self) -> Life {
        let life = self.life();
        let before = life.before.filter(|_| self.get(Word::DiskTakesOver) == 1);
        Life { before, ..life }
    }

    /// The key of the pages on disk. A server that keeps none of them starts with a new random key.
    pub fn disk_key(self) -> DataKey {
        let mut secret = [0; KEY_BYTES];
        for (bytes, word) in secret.as_chunks_mut().0.iter_mut().zip(&self.0[DISK_KEY]) {
            *bytes = word.load(Ordering::Acquire).to_le_bytes();
        }
        assert!(secret != [0; KEY_BYTES], "a server has started in this memory");
        DataKey::from_secret(&secret)
    }

    /// Whether the last server that started in this memory has laid it out like this.
    pub fn has_layout(self, layout: &Layout) -> bool {
        sizes(layout)
            .iter()
            .all(|(word, count)| self.get(*word) == *count as u64)
    }

    /// The disk failed: nobody uses it for the rest of this life.
    pub fn fail_disk(self, error: &io::Error) {
        self.word(Word::DiskError).store(number_of(error), Ordering::Release);
    }

    /// Whether the disk may be used.
    pub fn has_disk(self) -> bool {
        self.get(Word::DiskPages) != 0 && self.get(Word::DiskError) == 0
    }

    pub(crate) fn cuts(self) -> &'a AtomicU64 {
        self.word(Word::Cuts)
    }
}
