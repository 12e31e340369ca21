//! What a database has in one tablespace: a directory here, and the relations with its two OIDs in the volume.

use std::ffi::{CStr, CString};
use std::fs;
use std::io;
use std::path::PathBuf;

use pg_wal::resource_manager;
use units::{Lsn, RelationKey};

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys;
use crate::server::errors;
use crate::storage::{cache, overlay, sizes};

/// Only the directory in a database's default tablespace has this file.
const VERSION_FILE: &str = "PG_VERSION";

/// The directory of a database in a tablespace. It need not exist.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct DatabaseDirectory {
    pub tablespace: u32,
    pub database: u32,
}

impl DatabaseDirectory {
    /// The relation that has this file number here.
    pub fn relation(self, file: u32) -> RelationKey {
        RelationKey {
            tablespace: self.tablespace,
            database: self.database,
            relation: file,
        }
    }

    pub fn contains(self, relation: RelationKey) -> bool {
        self.relation(relation.relation) == relation
    }

    /// The path below the data directory.
    pub fn c_path(self) -> CString {
        // SAFETY: it takes any OIDs. The result ends with zero, and is freed with the current memory context.
        unsafe { CStr::from_ptr(pg_sys::GetDatabasePath(self.database.into(), self.tablespace.into())).to_owned() }
    }

    fn path(self) -> PathBuf {
        self.c_path().to_string_lossy().into_owned().into()
    }

    pub fn exists(self) -> bool {
        self.path().exists()
    }

    /// Whether it was created to be the database's default directory.
    pub fn has_version_file(self) -> bool {
        self.tablespace != pg_sys::GLOBALTABLESPACE_OID.to_u32() && self.path().join(VERSION_FILE).exists()
    }

    /// Creates it as a default directory, and logs that, like `CreateDirAndVersionFile` in dbcommands.c.
    pub fn create(self) {
        let (path, version) = (self.path(), format!("{}\n", pg_sys::PG_MAJORVERSION_NUM));
        if let Err(error) = fs::create_dir(&path).and_then(|()| fs::write(path.join(VERSION_FILE), version)) {
            let message = format!("cannot create {}: {error}", path.display());
            errors::raise(PgSqlErrorCode::ERRCODE_IO_ERROR, message, "");
        }
        log(pg_sys::XLOG_DBASE_CREATE_WAL_LOG, &mut [self.database, self.tablespace]);
    }

    /// Removes it with all its relations, and returns the end of the record that says so. It raises no error.
    ///
    /// No shared buffer may have a page of it.
    pub fn remove(self) -> Lsn {
        let info = pg_sys::XLOG_DBASE_DROP | pg_sys::XLR_SPECIAL_REL_UPDATE;
        let end = log(info, &mut [self.database, 1, self.tablespace]);
        self.forget();
        match fs::remove_dir_all(self.path()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                errors::warn(format!("cannot remove {}: {error}", self.path().display()));
            }
            _ => {}
        }
        end
    }

    /// Discards the pages and the sizes that this instance keeps of it. It raises no error.
    pub fn forget(self) {
        overlay::remove_relations(|relation| self.contains(relation));
        // The cache does not tell tablespaces apart, and may lose any page.
        cache::remove_database(self.database);
        sizes::forget_relations(|relation| self.contains(relation));
    }
}

/// Inserts a record about a database. Those of dbcommands_xlog.h consist of 32-bit fields.
fn log(info: u32, fields: &mut [u32]) -> Lsn {
    // SAFETY: the server is not in recovery, and no other record is being assembled. The fields outlive the insertion.
    Lsn::from_raw(unsafe {
        pg_sys::XLogBeginInsert();
        pg_sys::XLogRegisterData(fields.as_mut_ptr().cast(), size_of_val(fields) as _);
        pg_sys::XLogInsert(resource_manager::DATABASE, info as u8)
    })
}
