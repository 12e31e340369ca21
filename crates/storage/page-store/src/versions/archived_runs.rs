//! Reads many runs of an archive as one sequence of keys. A run takes memory only while the sequence is within its keys.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use timeline::Path;
use units::Lsn;
use wire_format::versions::Run;

use crate::block::{Entries, entries};
use crate::error::ReadError;
use crate::key::{Key, Version, order};
use crate::layer::unpack;
use crate::search::View;

/// About this much of a run is requested at once.
const READ_BYTES: usize = 4 << 20;

/// An error of the archive, or a corrupt version.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Returns these blocks of the run with this index, checked and decrypted.
pub type ReadBlocks<'a> = Box<dyn Fn(usize, Range<usize>) -> Result<Vec<Bytes>, Failure> + 'a>;

/// See the module.
pub(super) struct KeyMerge<'a> {
    runs: &'a [Run],
    read: &'a ReadBlocks<'a>,
    view: View<'a>,
    keys: (Option<Key>, Option<Key>),
    cursors: Vec<Cursor>,
    /// A lower bound for the next key of each run that has more.
    heads: BinaryHeap<Reverse<(Key, usize)>>,
}

struct Cursor {
    unread: Range<usize>,
    packed: VecDeque<Bytes>,
    entries: Entries,
    next: Option<(Key, Version)>,
}

impl<'a> KeyMerge<'a> {
    /// For the versions that `path` sees up to `lsn`, of the keys between these inclusive bounds.
    pub(super) fn new(
        runs: &'a [Run],
        read: &'a ReadBlocks<'a>,
        path: &'a Path,
        lsn: Lsn,
        keys: (Option<Key>, Option<Key>),
    ) -> Result<KeyMerge<'a>, Failure> {
        let (mut cursors, mut heads) = (Vec::new(), BinaryHeap::new());
        for (index, run) in runs.iter().enumerate() {
            let first_key = |block: usize| Key::decode(run.blocks[block].first_key.clone());
            // A key that cannot be decoded fails when its block is read.
            let count_while = |holds: &dyn Fn(Key) -> bool| {
                (run.blocks).partition_point(|block| Key::decode(block.first_key.clone()).is_ok_and(holds))
            };
            let start = keys
                .0
                .as_ref()
                .map_or(0, |low| count_while(&|key| key < *low).saturating_sub(1));
            let end = keys
                .1
                .as_ref()
                .map_or(run.blocks.len(), |high| count_while(&|key| key <= *high));
            if start < end && keys.0 <= Some(Key::decode(run.last_key.clone())?) {
                heads.push(Reverse((first_key(start)?, index)));
            }
            cursors.push(Cursor {
                unread: start..end,
                packed: VecDeque::new(),
                entries: entries(Bytes::new()),
                next: None,
            });
        }
        Ok(KeyMerge {
            runs,
            read,
            view: View { path, read_point: lsn },
            keys,
            cursors,
            heads,
        })
    }

    /// The next key that has visible versions, and those in their order.
    pub(super) fn next_key(&mut self) -> Result<Option<(Key, Vec<Version>)>, Failure> {
        while let Some(Reverse((key, _))) = self.heads.peek().cloned() {
            if self.keys.1.as_ref().is_some_and(|high| *high < key) {
                break;
            }
            let mut versions = Vec::new();
            while self.heads.peek().is_some_and(|Reverse((head, _))| *head == key) {
                let Reverse((_, index)) = self.heads.pop().expect("it was just seen");
                self.take(index, &key, &mut versions)?;
            }
            if !versions.is_empty() && self.keys.0.as_ref().is_none_or(|low| *low <= key) {
                order(&mut versions);
                return Ok(Some((key, versions)));
            }
        }
        Ok(None)
    }

    /// Takes one run's visible versions of the key.
    fn take(&mut self, index: usize, wanted: &Key, versions: &mut Vec<Version>) -> Result<(), Failure> {
        while let Some((key, version)) = self.advance(index)? {
            if key < *wanted {
                return Err(ReadError::Malformed("the keys of a run do not rise".to_owned()).into());
            }
            if *wanted < key {
                self.heads.push(Reverse((key.clone(), index)));
                self.cursors[index].next = Some((key, version));
                return Ok(());
            }
            versions.extend(self.view.sees(version.position).then_some(version));
        }
        self.cursors[index].entries = entries(Bytes::new());
        Ok(())
    }

    fn advance(&mut self, index: usize) -> Result<Option<(Key, Version)>, Failure> {
        let cursor = &mut self.cursors[index];
        while cursor.next.is_none() && cursor.entries.are_over() {
            if cursor.packed.is_empty() && !cursor.unread.is_empty() {
                let (blocks, mut bytes) = (&self.runs[index].blocks[cursor.unread.clone()], 0);
                let fits = blocks.iter().take_while(|block| {
                    bytes += block.bytes as usize;
                    bytes <= READ_BYTES
                });
                let now = cursor.unread.start..cursor.unread.start + fits.count().max(1);
                cursor.unread.start = now.end;
                cursor.packed = (self.read)(index, now)?.into();
            }
            let Some(packed) = cursor.packed.pop_front() else {
                return Ok(None);
            };
            cursor.entries = entries(unpack(&packed).map_err(ReadError::Malformed)?);
        }
        Ok(cursor
            .next
            .take()
            .map_or_else(|| cursor.entries.next(), |next| Ok(Some(next)))?)
    }
}
