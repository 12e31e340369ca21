//! Divides records by their hash. The chunks of all partitions share a file, and each chunk begins with the place of the one before.

use super::files::{File, Files};
use crate::config::MERGE_PARTITIONS;
use crate::groups::{Record, Word, key};

/// The place of a chunk. One without words stands for the beginning of a partition.
#[derive(Clone, Copy, Default)]
pub(super) struct Chunk {
    pub offset: u64,
    pub words_count: usize,
}

impl Chunk {
    pub const WORDS: usize = 2;

    pub fn encode(self) -> [Word; Chunk::WORDS] {
        [self.offset, self.words_count as u64].map(u64::to_le_bytes)
    }

    pub fn decode(words: [Word; Chunk::WORDS]) -> Chunk {
        Chunk {
            offset: u64::from_le_bytes(words[0]),
            words_count: u64::from_le_bytes(words[1]) as usize,
        }
    }
}

pub(super) struct Partitions {
    pub file: File,
    /// How often the records have been divided before.
    pub depth: u32,
    chunk_words: usize,
    /// The next chunk of each partition.
    buffers: Vec<Vec<Word>>,
}

impl Partitions {
    pub fn new(file: File, depth: u32, chunk_words: usize) -> Partitions {
        Partitions {
            file,
            depth,
            chunk_words,
            buffers: vec![Chunk::default().encode().into(); MERGE_PARTITIONS],
        }
    }

    #[inline]
    pub fn push(&mut self, record: Record<'_>, files: &mut dyn Files) {
        let index = (key::mix(self.depth.into(), record.hash().into()) >> 32) as usize % MERGE_PARTITIONS;
        if self.chunk_words < self.buffers[index].len() + record.words.len() {
            self.write(index, files);
        }
        self.buffers[index].extend_from_slice(record.words);
    }

    /// Writes the rest, and returns the last chunk of each partition.
    pub fn finish(mut self, files: &mut dyn Files) -> Vec<Chunk> {
        (0..MERGE_PARTITIONS).for_each(|index| self.write(index, files));
        Vec::from_iter(self.buffers.iter().map(|buffer| Chunk::decode([buffer[0], buffer[1]])))
    }

    fn write(&mut self, index: usize, files: &mut dyn Files) {
        let buffer = &mut self.buffers[index];
        if Chunk::WORDS < buffer.len() {
            let chunk = Chunk {
                offset: files.append(self.file, buffer),
                words_count: buffer.len(),
            };
            buffer.clear();
            buffer.shrink_to(self.chunk_words);
            buffer.extend(chunk.encode());
        }
    }
}
