//! One round of a merge: collects records, and then merges one partition after another. One that does not fit is divided again.

use super::files::{File, Files, Round};
use super::partitions::{Chunk, Partitions};
use crate::config::{MERGE_PARTITIONS, TABLE_BYTES_MAX};
use crate::groups::{Record, Records, Shape, Table, Word};

/// A table that has combined less than one in this many records is bypassed for the rest of its input.
const COMBINED_RATIO_MAX: usize = 4;
const CHUNK_WORDS_MAX: usize = 8192;

pub(super) struct Pass {
    round: Round,
    table: Table,
    table_bytes_max: usize,
    chunk_words: usize,
    /// The records that the table has taken since it was empty, or `None` while it is bypassed.
    added_count: Option<usize>,
    /// Where the table overflows to.
    overflow: Option<Partitions>,
    input: Input,
    /// The partitions of the private file that wait.
    pending: Vec<Input>,
    /// The last chunk of each partition in the file of each process.
    directories: Vec<(File, Vec<Chunk>)>,
}

/// The records that are being merged.
#[derive(Default)]
struct Input {
    /// How often they have been divided.
    depth: u32,
    /// The last unread chunk in each file.
    chunks: Vec<(File, Chunk)>,
    /// Dividing does not help a group that exceeds the memory by itself. After a second division, the records with the first key are
    /// therefore returned at once. Each further division thus has a key less.
    first_key: Option<Vec<Word>>,
}

impl Pass {
    /// Half of the memory is for the table. The rest is for the groups that are returned, or for the partitions' buffers.
    pub fn new(round: Round, shape: Shape, memory_bytes: usize) -> Pass {
        Pass {
            round,
            table: Table::new(shape),
            table_bytes_max: (memory_bytes / 2).min(TABLE_BYTES_MAX),
            chunk_words: (memory_bytes / 4 / MERGE_PARTITIONS / size_of::<Word>()).min(CHUNK_WORDS_MAX),
            added_count: Some(0),
            overflow: None,
            input: Input::default(),
            pending: Vec::new(),
            directories: Vec::new(),
        }
    }

    pub fn shape(&self) -> &Shape {
        self.table.shape()
    }

    #[inline]
    pub fn add(&mut self, record: Record<'_>, files: &mut dyn Files) {
        let Some(added_count) = &mut self.added_count else {
            return self
                .overflow
                .as_mut()
                .expect("the table has overflowed")
                .push(record, files);
        };
        self.table.add(record);
        *added_count += 1;
        if self.table_bytes_max < self.table.bytes_count() {
            let pays = *added_count <= COMBINED_RATIO_MAX * (*added_count - self.table.groups_count());
            self.added_count = pays.then_some(0);
            self.spill(files);
        }
    }

    /// Adds the only record of a list, and removes it.
    #[inline]
    pub fn add_only(&mut self, records: &mut Records, shape: &Shape, files: &mut dyn Files) {
        self.add(
            Record {
                words: &records.0,
                shape,
            },
            files,
        );
        records.0.clear();
    }

    /// Gives the collected records to all processes, and waits for theirs.
    pub fn end_input(&mut self, files: &mut dyn Files) {
        if !files.is_shared() {
            return;
        }
        self.spill(files);
        if let Some(partitions) = self.overflow.take() {
            let directory = Vec::from_iter(partitions.finish(files).into_iter().flat_map(Chunk::encode));
            files.append(File::Own(self.round), &directory);
        }
        for (file, bytes_count) in files.exchange(self.round) {
            let mut directory = [[Word::default(); Chunk::WORDS]; MERGE_PARTITIONS];
            files.read(
                file,
                bytes_count - size_of_val(&directory) as u64,
                directory.as_flattened_mut(),
            );
            self.directories.push((file, directory.map(Chunk::decode).into()));
        }
    }

    /// Some merged groups, or `None` after the last. `keep` may drop a group that has a single record.
    pub fn next(&mut self, files: &mut dyn Files, keep: &mut dyn FnMut(Record<'_>) -> bool) -> Option<Records> {
        let (shape, mut words) = (self.shape().clone(), Vec::new());
        loop {
            let records = if let Some((file, chunk)) = self.input.chunks.pop() {
                words.resize(chunk.words_count, Word::default());
                files.read(file, chunk.offset, &mut words);
                let Some((previous, records)) = words.split_first_chunk() else {
                    continue;
                };
                self.input.chunks.push((file, Chunk::decode(*previous)));
                self.add_chunk(records, &shape, files)
            } else if self.overflow.is_some() {
                self.divide(files);
                continue;
            } else if self.table.groups_count() != 0 {
                self.table.take(|record, is_whole| !is_whole || keep(record))
            } else {
                (self.input, self.added_count) = (self.pending.pop().or_else(|| self.claim(files))?, Some(0));
                continue;
            };
            if !records.is_empty() {
                return Some(records);
            }
        }
    }

    /// Returns the records that have the first key.
    fn add_chunk<'a>(&mut self, mut words: &'a [Word], shape: &'a Shape, files: &mut dyn Files) -> Records {
        let mut returned = Records::default();
        while let Some(record) = Record::take(&mut words, shape) {
            match &self.input.first_key {
                None if 2 <= self.input.depth => self.input.first_key = Some(record.key().to_vec()),
                Some(key) if key == record.key() && record.rest().is_empty() => continue,
                Some(key) if key == record.key() => {}
                _ => {
                    self.add(record, files);
                    continue;
                }
            }
            returned.0.extend_from_slice(record.words);
        }
        assert!(words.is_empty(), "a chunk ends with a whole record");
        returned
    }

    /// Moves the table's groups to the partitions.
    fn spill(&mut self, files: &mut dyn Files) {
        if self.table.groups_count() != 0 {
            let is_for_all = self.input.depth == 0 && files.is_shared();
            let file = if is_for_all {
                File::Own(self.round)
            } else {
                File::Private
            };
            let partitions =
                (self.overflow).get_or_insert_with(|| Partitions::new(file, self.input.depth, self.chunk_words));
            self.table.drain(|record, _| partitions.push(record, files));
        }
    }

    /// Ends an input that has not fitted.
    fn divide(&mut self, files: &mut dyn Files) {
        self.spill(files);
        let partitions = self.overflow.take().expect("the table has overflowed");
        let (file, depth) = (partitions.file, partitions.depth + 1);
        self.pending
            .extend(partitions.finish(files).into_iter().map(|chunk| Input {
                depth,
                chunks: vec![(file, chunk)],
                first_key: None,
            }));
    }

    fn claim(&mut self, files: &mut dyn Files) -> Option<Input> {
        let index = (!self.directories.is_empty()).then(|| files.claim(self.round));
        let index = index.filter(|index| *index < MERGE_PARTITIONS)?;
        Some(Input {
            depth: 1,
            chunks: Vec::from_iter(self.directories.iter().map(|(file, chunks)| (*file, chunks[index]))),
            first_key: None,
        })
    }
}
