//! Past the page cache: log on its way to the device, and what the device holds.
//!
//! A commit waits for a few hundred bytes to be durable. Copied into the page cache first, they are found again by a sync, page by
//! page; written directly they are on their way at once, and one call does it all: it returns when the device has them for good.
//! Directly means in whole blocks, so the block with the log's end is kept in memory and written again with what follows.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

// Not the flags of rustix: its `DSYNC` is `O_SYNC`, with which a write also waits until the time of the change is durable.
use libc::{O_DIRECT, O_DSYNC};

/// What is written directly begins, ends and lies in memory at multiples of this: the largest block that disks have.
const BLOCK_BYTES: usize = 4096;
/// Log that is written at once. More goes in several writes: through the page cache, the log of a load would push out what reads need.
const WRITE_BYTES_MAX: usize = if cfg!(test) { 64 << 10 } else { 1 << 20 };
/// Bytes that are read at once.
const READ_BYTES_MAX: usize = if cfg!(test) { 128 << 10 } else { 1 << 20 };

/// Zeros written at once.
const ZEROS_BYTES: usize = 1 << 20;

/// A file that is written front to back. What was written is durable.
pub(crate) struct DirectLog {
    file: File,
    /// The file has at least so many bytes.
    length: u64,
    /// Where the log ends, if [`DirectLog::block`] holds what is before that in its block.
    end: Option<u64>,
    /// Begins with the block in which the log ends.
    buffer: AlignedBuffer,
}

impl DirectLog {
    /// `None`: the file system writes through its page cache only.
    pub(crate) fn open(path: &Path) -> io::Result<Option<DirectLog>> {
        match OpenOptions::new()
            .read(true)
            .write(true)
            .custom_flags(O_DIRECT | O_DSYNC)
            .open(path)
        {
            Ok(file) => Ok(Some(DirectLog {
                length: file.metadata()?.len(),
                file,
                end: None,
                buffer: AlignedBuffer::new(WRITE_BYTES_MAX),
            })),
            Err(error) if is_unable(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes at `at`, unless it cannot be done directly: then it answers `false`, and the caller writes in the usual way.
    /// What lies behind the written bytes in their last block becomes zeros.
    pub(crate) fn write_at(&mut self, at: u64, parts: &[&[u8]]) -> io::Result<bool> {
        let end = at + parts.iter().map(|part| part.len() as u64).sum::<u64>();
        let is_known = self.end.take() == Some(at);
        if !self.has(end.next_multiple_of(BLOCK_BYTES as u64))? {
            return Ok(false);
        }
        match self.write_blocks(at, parts, is_known) {
            Err(error) if is_unable(&error) => return Ok(false),
            written => written?,
        }
        self.end = Some(end);
        Ok(true)
    }

    /// `is_known`: the buffer begins with what is before `at` in its block.
    fn write_blocks(&mut self, at: u64, parts: &[&[u8]], is_known: bool) -> io::Result<()> {
        let (buffer, mut filled) = (self.buffer.bytes(), (at % BLOCK_BYTES as u64) as usize);
        let mut block = at - filled as u64;
        if !is_known && filled != 0 {
            self.file.read_exact_at(&mut buffer[..BLOCK_BYTES], block)?;
        }
        for mut part in parts.iter().copied() {
            while !part.is_empty() {
                if filled == WRITE_BYTES_MAX {
                    self.file.write_all_at(&buffer[..filled], block)?;
                    (block, filled) = (block + filled as u64, 0);
                }
                filled += part.read(&mut buffer[filled..WRITE_BYTES_MAX])?;
            }
        }
        let through = filled.next_multiple_of(BLOCK_BYTES);
        buffer[filled..through].fill(0);
        self.file.write_all_at(&buffer[..through], block)?;
        buffer.copy_within(filled - filled % BLOCK_BYTES..filled, 0);
        Ok(())
    }

    /// Whether the file reaches so far: a block must not make it longer.
    fn has(&mut self, length: u64) -> io::Result<bool> {
        if self.length < length {
            self.length = self.file.metadata()?.len();
        }
        Ok(length <= self.length)
    }
}

/// Writes zeros from `from` up to `through`, as far as that is whole blocks from `from` on. Answers with where it ended.
pub(crate) fn write_zeros(path: &Path, from: u64, through: u64) -> io::Result<u64> {
    let whole = through - through % BLOCK_BYTES as u64;
    if !from.is_multiple_of(BLOCK_BYTES as u64) || whole <= from {
        return Ok(from);
    }
    let file = match OpenOptions::new().write(true).custom_flags(O_DIRECT).open(path) {
        Err(error) if is_unable(&error) => return Ok(from),
        opened => opened?,
    };
    let mut zeros = AlignedBuffer::new(ZEROS_BYTES.min((whole - from) as usize));
    let mut at = from;
    while at < whole {
        let zeros = zeros.bytes();
        let bytes = zeros.len().min((whole - at) as usize);
        match file.write_all_at(&zeros[..bytes], at) {
            Err(error) if is_unable(&error) => return Ok(at),
            written => written?,
        }
        at += bytes as u64;
    }
    Ok(at)
}

/// Reads what the device holds. Answers `false` if that cannot be had: then the caller reads in the usual way.
///
/// The kernel writes out what it still has of these bytes before it asks the device.
pub(crate) fn read_at(path: &Path, at: u64, buffer: &mut [u8]) -> io::Result<bool> {
    let file = match OpenOptions::new().read(true).custom_flags(O_DIRECT).open(path) {
        Err(error) if is_unable(&error) => return Ok(false),
        opened => opened?,
    };
    let mut blocks = AlignedBuffer::new(READ_BYTES_MAX.min(buffer.len() + 2 * BLOCK_BYTES));
    let mut read = 0;
    while read < buffer.len() {
        let here = at + read as u64;
        let before = (here % BLOCK_BYTES as u64) as usize;
        let wanted = (before + buffer.len() - read)
            .next_multiple_of(BLOCK_BYTES)
            .min(READ_BYTES_MAX);
        // Of the file's last block only what belongs to it comes.
        let found = match file.read_at(&mut blocks.bytes()[..wanted], here - before as u64) {
            Err(error) if is_unable(&error) => return Ok(false),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            found => found?,
        };
        let taken = found.saturating_sub(before).min(buffer.len() - read);
        if taken == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        buffer[read..read + taken].copy_from_slice(&blocks.bytes()[before..before + taken]);
        read += taken;
    }
    Ok(true)
}

/// `EINVAL`: what file systems answer that cannot do it, or not for these blocks.
fn is_unable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidInput
}

/// Memory that begins at a block's multiple.
struct AlignedBuffer {
    memory: Vec<u8>,
    first: usize,
    length: usize,
}

impl AlignedBuffer {
    fn new(length: usize) -> AlignedBuffer {
        let memory = vec![0; length + BLOCK_BYTES];
        let first = memory.as_ptr().align_offset(BLOCK_BYTES);
        AlignedBuffer { memory, first, length }
    }

    fn bytes(&mut self) -> &mut [u8] {
        &mut self.memory[self.first..self.first + self.length]
    }
}
