//! A backend's shared state, as the endpoint has it: a part of a file in memory, which outlives that backend.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use pg_session::layout::{FILE_BYTES, HEADS_BYTES, ORIGIN, SHARED_STATE_BYTES, state_behind};
use pg_session::{DetachedSession, Heads};
use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};

/// See the module.
#[derive(Clone)]
pub(crate) struct SharedStateFile {
    file: Arc<File>,
    number: u8,
    /// Where the shared state of that number begins.
    start: u64,
}

impl SharedStateFile {
    /// For a new backend.
    pub(crate) fn new() -> io::Result<SharedStateFile> {
        let shared_state = SharedStateFile::of(memfd_create("borealis-slate", MemfdFlags::CLOEXEC)?, 0);
        shared_state.file.set_len(FILE_BYTES)?;
        Ok(shared_state)
    }

    /// As a backend has brought it.
    pub(crate) fn of(file: OwnedFd, number: u8) -> SharedStateFile {
        let (file, (number, start)) = (Arc::new(file.into()), state_behind(number, 0));
        SharedStateFile { file, number, start }
    }

    /// The shared state of the same backend that comes so many behind this one.
    pub(crate) fn behind(&self, count: usize) -> SharedStateFile {
        let (file, (number, start)) = (self.file.clone(), state_behind(self.number, count));
        SharedStateFile { file, number, start }
    }

    /// Gives the memory of the backend's other shared states back.
    pub(crate) fn clear_others(&self) -> io::Result<()> {
        let others = [0..self.start, self.start + SHARED_STATE_BYTES as u64..FILE_BYTES];
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let mut parts = others.into_iter().filter(|part| !part.is_empty());
        Ok(parts.try_for_each(|part| fallocate(&self.file, flags, part.start, part.end - part.start))?)
    }

    /// How its client stands.
    pub(crate) fn heads(&self) -> io::Result<Heads> {
        let mut heads = Heads([0; HEADS_BYTES]);
        self.file.read_exact_at(&mut heads.0, self.start)?;
        Ok(heads)
    }

    /// What an endpoint has noted of its client, and any bytes behind that.
    pub(crate) fn notes(&self) -> io::Result<Vec<u8>> {
        let mut notes = vec![0; ORIGIN.len()];
        self.file.read_exact_at(&mut notes, self.start + ORIGIN.start as u64)?;
        Ok(notes)
    }

    /// Once its backend has given the client back, or has ended.
    pub(crate) fn pack(&self) -> io::Result<DetachedSession> {
        DetachedSession::pack(|at, bytes| self.read_at(at, bytes))
    }

    /// Fills a buffer from this place of the shared state.
    pub(crate) fn read_at(&self, at: usize, into: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(into, self.start + at as u64)
    }

    /// Before its backend gets the client.
    pub(crate) fn unpack(&self, detached_session: &DetachedSession, notes: &[u8]) -> io::Result<()> {
        assert!(notes.len() <= ORIGIN.len(), "a startup message and a name are short");
        detached_session.unpack(notes, |at, bytes| self.file.write_all_at(bytes, self.start + at as u64))
    }
}

impl AsFd for SharedStateFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
