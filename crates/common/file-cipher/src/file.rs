//! Reads and writes an encrypted file at any offset.
//!
//! A write that covers part of a block reads and rewrites that block. Threads may share a file, but processes only if they write whole
//! blocks or take turns.

use std::io;
use std::os::fd::AsFd;
use std::sync::{PoisonError, RwLock};

use rustix::fs::{SeekFrom, fstat, ftruncate, seek, tell};
use rustix::io::{Errno, Result, pread, pwrite};

use crate::key::{BLOCK_BYTES, FileKey};

const BLOCK: u64 = BLOCK_BYTES as u64;

/// They keep a thread from reading a block that another one rewrites. No thread holds two.
static LOCKS: [RwLock<()>; 61] = [const { RwLock::new(()) }; 61];

/// A file and its key. Each method has the contract of the system call that it is named after.
pub struct EncryptedFile<F> {
    /// It is open for reading too, and without `O_APPEND`.
    pub file: F,
    /// The key.
    pub key: FileKey,
    /// Gives equal blocks of different files different ciphertexts. It is the same whenever the file is opened.
    pub id: u64,
}

impl<F: AsFd> EncryptedFile<F> {
    /// Reads at an offset.
    pub fn pread(&self, into: &mut [u8], offset: u64) -> Result<usize> {
        let _shared = self.lock().read().unwrap_or_else(PoisonError::into_inner);
        let skipped = (offset % BLOCK) as usize;
        if skipped == 0 && into.len().is_multiple_of(BLOCK_BYTES) {
            return self.read_blocks(into, offset);
        }
        let mut blocks = vec![0; (skipped + into.len()).next_multiple_of(BLOCK_BYTES)];
        let read = self.read_blocks(&mut blocks, block_start(offset))?;
        let count = read.saturating_sub(skipped).min(into.len());
        into[..count].copy_from_slice(&blocks[skipped..][..count]);
        Ok(count)
    }

    /// Writes at an offset.
    pub fn pwrite(&self, bytes: &[u8], offset: u64) -> Result<usize> {
        let _exclusive = self.lock().write().unwrap_or_else(PoisonError::into_inner);
        self.write_blocks(bytes, offset, self.length()?)
    }

    /// Writes all bytes at an offset.
    pub fn pwrite_all(&self, mut bytes: &[u8], mut offset: u64) -> Result<()> {
        while !bytes.is_empty() {
            let count = self.pwrite(bytes, offset)?;
            (bytes, offset) = (&bytes[count..], offset + count as u64);
        }
        Ok(())
    }

    /// Reads at the file's position.
    pub fn read(&self, into: &mut [u8]) -> Result<usize> {
        let offset = tell(&self.file)?;
        self.advance(offset, self.pread(into, offset)?)
    }

    /// Writes at the file's position, or at its end if it `appends`.
    pub fn write(&self, bytes: &[u8], appends: bool) -> Result<usize> {
        let _exclusive = self.lock().write().unwrap_or_else(PoisonError::into_inner);
        let length = self.length()?;
        let offset = if appends { length } else { tell(&self.file)? };
        self.advance(offset, self.write_blocks(bytes, offset, length)?)
    }

    /// Shortens the file, or extends it with zeros.
    pub fn ftruncate(&self, wanted: u64) -> Result<()> {
        let _exclusive = self.lock().write().unwrap_or_else(PoisonError::into_inner);
        let length = self.length()?;
        if length < wanted {
            // A hole cannot be a partial block.
            let zeros_from = if wanted.is_multiple_of(BLOCK) {
                wanted
            } else {
                block_start(wanted).max(length)
            };
            self.complete_tail(length, block_start(zeros_from))?;
            self.write_blocks(
                &[0; BLOCK_BYTES][..(wanted - zeros_from) as usize],
                zeros_from,
                self.length()?,
            )?;
            return ftruncate(&self.file, wanted);
        }
        let mut last = [0; BLOCK_BYTES];
        self.read_blocks(&mut last, block_start(wanted))?;
        ftruncate(&self.file, wanted)?;
        self.store(&mut last[..(wanted % BLOCK) as usize], block_start(wanted))
            .map(drop)
    }

    fn write_blocks(&self, bytes: &[u8], offset: u64, length: u64) -> Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        let (start, end) = (block_start(offset), offset + bytes.len() as u64);
        self.complete_tail(length, start)?;
        let (skipped, stop) = (
            (offset - start) as usize,
            end.next_multiple_of(BLOCK).min(end.max(length)),
        );
        let mut blocks = vec![0; (end - start).next_multiple_of(BLOCK) as usize];
        if skipped != 0 {
            self.read_blocks(&mut blocks[..BLOCK_BYTES], start)?;
        }
        if end < stop {
            self.read_blocks(&mut blocks[(block_start(end) - start) as usize..], block_start(end))?;
        }
        blocks[skipped..][..bytes.len()].copy_from_slice(bytes);
        // A full disk shortens a write to a block of the file system, which is a multiple of ours.
        let written = self.store(&mut blocks[..(stop - start) as usize], start)?;
        match written.saturating_sub(skipped).min(bytes.len()) {
            0 => Err(Errno::NOSPC),
            count => Ok(count),
        }
    }

    /// Pads a partial last block that lies before `next`, where the file is about to continue.
    fn complete_tail(&self, length: u64, next: u64) -> Result<()> {
        if !length.is_multiple_of(BLOCK) && length < next {
            let mut last = [0; BLOCK_BYTES];
            self.read_blocks(&mut last, block_start(length))?;
            self.store(&mut last, block_start(length))?;
        }
        Ok(())
    }

    fn read_blocks(&self, blocks: &mut [u8], start: u64) -> Result<usize> {
        let count = pread(&self.file, &mut *blocks, start)?;
        self.key.decrypt(self.id, start, &mut blocks[..count]);
        Ok(count)
    }

    fn store(&self, blocks: &mut [u8], start: u64) -> Result<usize> {
        self.key.encrypt(self.id, start, blocks);
        pwrite(&self.file, blocks, start)
    }

    fn advance(&self, offset: u64, count: usize) -> Result<usize> {
        seek(&self.file, SeekFrom::Start(offset + count as u64)).map(|_| count)
    }

    fn length(&self) -> Result<u64> {
        Ok(fstat(&self.file)?.st_size.cast_unsigned())
    }

    fn lock(&self) -> &'static RwLock<()> {
        &LOCKS[(self.id % LOCKS.len() as u64) as usize]
    }
}

fn block_start(offset: u64) -> u64 {
    offset - offset % BLOCK
}

impl<F: AsFd> io::Read for EncryptedFile<F> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        Ok(EncryptedFile::read(self, into)?)
    }
}

impl<F: AsFd> io::Write for EncryptedFile<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(EncryptedFile::write(self, bytes, false)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
