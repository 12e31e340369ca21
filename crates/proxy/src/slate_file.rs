//! A backend's slate, as the endpoint has it: a file in memory, which outlives that backend.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use rustix::fs::{MemfdFlags, memfd_create};
use slate::layout::{FILE_BYTES, HEADS_BYTES, ORIGIN};
use slate::{Heads, Parcel};

/// See the module.
#[derive(Clone)]
pub(crate) struct SlateFile(Arc<File>);

impl SlateFile {
    /// For a new backend.
    pub(crate) fn new() -> io::Result<SlateFile> {
        let slate = SlateFile::of(memfd_create("borealis-slate", MemfdFlags::CLOEXEC)?);
        slate.0.set_len(FILE_BYTES as u64)?;
        Ok(slate)
    }

    /// As a backend has brought it.
    pub(crate) fn of(file: OwnedFd) -> SlateFile {
        SlateFile(Arc::new(file.into()))
    }

    /// How its client stands.
    pub(crate) fn heads(&self) -> io::Result<Heads> {
        let mut heads = Heads([0; HEADS_BYTES]);
        self.0.read_exact_at(&mut heads.0, 0)?;
        Ok(heads)
    }

    /// What an endpoint has noted of its client, and any bytes behind that.
    pub(crate) fn notes(&self) -> io::Result<Vec<u8>> {
        let mut notes = vec![0; ORIGIN.len()];
        self.0.read_exact_at(&mut notes, ORIGIN.start as u64)?;
        Ok(notes)
    }

    /// Once its backend has given the client back, or has ended.
    pub(crate) fn pack(&self) -> io::Result<Parcel> {
        Parcel::pack(|at, bytes| self.0.read_exact_at(bytes, at as u64))
    }

    /// Before its backend gets the client.
    pub(crate) fn unpack(&self, parcel: &Parcel, notes: &[u8]) -> io::Result<()> {
        assert!(notes.len() <= ORIGIN.len(), "a startup message and a name are short");
        parcel.unpack(notes, |at, bytes| self.0.write_all_at(bytes, at as u64))
    }
}

impl AsFd for SlateFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
