//! Which files of PostgreSQL's data directory an encrypted cluster encrypts, and with which key.
//!
//! Invariant: a relation's ciphertext depends only on its key and its file name, so the file may be linked, copied and moved.

use file_cipher::{EncryptedFile, FileKey};

/// In the environment of an encrypted cluster's server: [`LocalKeys::encode`].
pub const VARIABLE: &str = "BOREALIS_LOCAL_KEYS";

const WAL: u64 = 1 << 60;
const UNLOGGED: u64 = 1 << 59;

/// The keys of one server.
#[derive(Clone, Debug)]
pub struct LocalKeys {
    /// For the files that no later server reads. It must be new for each server, whose WAL may differ from the last one's at the same LSN.
    pub disposable: FileKey,
    /// For unlogged relations, which the next server keeps after a clean shutdown.
    pub unlogged: FileKey,
}

/// Identifies an encrypted file. It has 61 bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalFile(pub u64);

impl LocalKeys {
    /// The value of [`VARIABLE`].
    pub fn encode(&self) -> String {
        format!("{} {}", self.disposable.encode(), self.unlogged.encode())
    }

    /// The keys in such a value.
    pub fn decode(value: &str) -> Option<LocalKeys> {
        let (disposable, unlogged) = value.split_once(' ')?;
        Some(LocalKeys {
            disposable: FileKey::decode(disposable)?,
            unlogged: FileKey::decode(unlogged)?,
        })
    }

    /// Encrypts or decrypts a part of a WAL file. Other processes read the WAL while it is written, so it is in counter mode.
    pub fn apply_to_wal(&self, file: LocalFile, offset: u64, bytes: &mut [u8]) {
        assert!(file.is_wal());
        self.disposable.apply_stream(file.0, offset, bytes);
    }

    /// Gives access to any other file.
    pub fn open<F>(&self, id: LocalFile, file: F) -> EncryptedFile<F> {
        assert!(!id.is_wal());
        id.with_key(
            if id.0 & UNLOGGED == 0 {
                &self.disposable
            } else {
                &self.unlogged
            },
            file,
        )
    }
}

impl LocalFile {
    /// The file at this path, which is relative to the data directory, or `None` if it holds no rows and stays unencrypted.
    pub fn at(path: &str) -> Option<LocalFile> {
        let ((top, _), (_, name)) = (path.split_once('/')?, path.rsplit_once('/')?);
        let is_numbered = |name: &str| name.starts_with(|letter: char| letter.is_ascii_digit());
        match top {
            "pg_wal" if name.len() == 24 => {
                let place = u64::from_str_radix(name.get(8..)?, 16).ok()?;
                Some(LocalFile(WAL | (place >> 32) << 16 | place & 0xFFFF))
            }
            "base" | "pg_tblspc" if path.contains("/pgsql_tmp/") => Some(LocalFile::disposable(path)),
            "base" | "pg_tblspc" if name.strip_prefix('t').is_some_and(is_numbered) => {
                Some(LocalFile::disposable(name))
            }
            // The files of permanent relations are empty.
            "base" | "pg_tblspc" if is_numbered(name) => Some(LocalFile(UNLOGGED | LocalFile::disposable(name).0)),
            "pg_notify" => Some(LocalFile::disposable(path)),
            "pg_replslot" if name.ends_with(".spill") => Some(LocalFile::disposable(path)),
            _ => None,
        }
    }

    /// A file that no later server reads. Two of them may have the same ID.
    pub fn disposable(path: &str) -> LocalFile {
        LocalFile(crc32c::crc32c(path.as_bytes()).into())
    }

    /// Whether it needs [`LocalKeys::apply_to_wal`].
    pub fn is_wal(self) -> bool {
        self.0 & WAL != 0
    }

    /// The LSN at which this WAL file begins.
    pub fn wal_start(self, file_bytes: u64) -> u64 {
        ((self.0 & !WAL) >> 16 << 32) + (self.0 & 0xFFFF) * file_bytes
    }

    /// Gives access to the file with this key.
    pub fn with_key<F>(self, key: &FileKey, file: F) -> EncryptedFile<F> {
        EncryptedFile {
            file,
            key: key.clone(),
            id: self.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_with_rows_are_encrypted() {
        let is_disposable = |path| LocalFile::at(path).is_some_and(|file| file.0 & (WAL | UNLOGGED) == 0);
        for path in [
            "base/pgsql_tmp/pgsql_tmp12.0",
            "base/pgsql_tmp/pgsql_tmp12.0.fileset/o3of8.p0.0",
            "pg_tblspc/16500/PG_15_202209061/pgsql_tmp/pgsql_tmp12.1",
            "base/5/t3_16384_fsm",
            "pg_notify/0000",
            "pg_replslot/orders/xid-740-lsn-0-1000000.spill",
        ] {
            assert!(is_disposable(path), "{path}");
        }
        for path in [
            "postmaster.pid",
            "base/5/PG_VERSION",
            "base/5/pg_filenode.map",
            "global/pg_control",
            "pg_wal/xlogtemp.12",
            "pg_wal/00000002.history",
            "pg_replslot/orders/state",
        ] {
            assert_eq!(LocalFile::at(path), None, "{path}");
        }
    }

    #[test]
    fn a_relation_keeps_its_id_in_another_folder() {
        let file = LocalFile::at("base/5/16384.1");
        assert_eq!(file, LocalFile::at("pg_tblspc/16500/PG_18_202506291/5/16384.1"));
        assert_ne!(file, LocalFile::at("base/5/16384"));
        assert_ne!(file.unwrap().0 & UNLOGGED, 0);
    }

    #[test]
    fn a_wal_file_is_identified_by_its_lsn() {
        let file = LocalFile::at("pg_wal/00000001FEDCBA98000000A2").unwrap();
        assert!(file.is_wal());
        assert_eq!(file.wal_start(16 << 20), 0xFEDC_BA98_A200_0000);
    }
}
