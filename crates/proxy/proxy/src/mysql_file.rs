//! The memory file that the proxy shares with MariaDB's library for one client, and what a proxy notes in it for its successor.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use innodb_session::layout::{CUSTOM_ENDPOINT_AT, FILE_BYTES, NOTES, RECALL_AT};
use innodb_session::{Checkpoint, Checkpoints, DetachedSession, Head};
use metadata_store::message::Instance;
use pg_session::fields;
use rustix::fs::{MemfdFlags, memfd_create};
use wire_format::handover::CancelKey;

/// See the module.
#[derive(Clone)]
pub(crate) struct MysqlFile(Arc<File>);

impl MysqlFile {
    /// For the server of this instance. `key` names the session in the tables of all proxies.
    pub(crate) fn new(session: &DetachedSession, key: CancelKey, instance: &Instance) -> io::Result<MysqlFile> {
        let file = File::from(memfd_create("borealis-session", MemfdFlags::CLOEXEC)?);
        file.set_len(FILE_BYTES as u64)?;
        session.unpack(&mut |at, bytes| file.write_all_at(bytes, at as u64))?;
        let notes = fields::join(&[
            &key.to_le_bytes(),
            instance.name.as_bytes(),
            instance.address.as_bytes(),
        ]);
        assert!(notes.len() <= NOTES.len(), "a name and an address are short");
        file.write_all_at(&notes, NOTES.start as u64)?;
        Ok(MysqlFile(Arc::new(file)))
    }

    /// A file of an earlier proxy, with its key and its instance.
    pub(crate) fn adopt(file: OwnedFd) -> io::Result<(MysqlFile, CancelKey, Instance)> {
        // Only a file in memory has seals. A read of any other could block.
        rustix::fs::fcntl_get_seals(&file)?;
        let (file, mut notes) = (MysqlFile(Arc::new(file.into())), vec![0; NOTES.len()]);
        file.read_at(NOTES.start, &mut notes)?;
        file.set_recalled(false)?;
        let [key, name, address] = fields::take(&mut &notes[..]).ok_or(io::ErrorKind::InvalidData)?;
        let [name, address] = [name, address].map(|text| String::from_utf8_lossy(text).into_owned());
        Ok((file, decode_key(key)?, Instance { name, address }))
    }

    fn read_at(&self, at: usize, into: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(into, at as u64)
    }

    pub(crate) fn set_recalled(&self, is_recalled: bool) -> io::Result<()> {
        self.0.write_all_at(&[is_recalled.into()], RECALL_AT as u64)
    }

    pub(crate) fn note_custom_endpoint(&self) -> io::Result<()> {
        self.0.write_all_at(&[1], CUSTOM_ENDPOINT_AT as u64)
    }

    pub(crate) fn head(&self) -> io::Result<Head> {
        Head::read(&|at, into| self.read_at(at, into))
    }

    pub(crate) fn pack(&self) -> io::Result<DetachedSession> {
        DetachedSession::pack(&|at, into| self.read_at(at, into))
    }

    pub(crate) fn checkpoint(&self, checkpoints: &mut Checkpoints, output_position: u64) -> io::Result<Checkpoint> {
        checkpoints.take(&|at, into| self.read_at(at, into), output_position)
    }
}

impl AsFd for MysqlFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

pub(crate) fn decode_key(bytes: &[u8]) -> io::Result<CancelKey> {
    Ok(CancelKey::from_le_bytes(bytes.try_into().map_err(io::Error::other)?))
}
