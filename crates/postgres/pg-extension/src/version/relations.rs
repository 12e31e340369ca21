//! How PostgreSQL names relation files and pages, and its storage manager handles.
//!
//! PostgreSQL 16 renamed `RelFileNode` with all its fields and functions. In 17 the relation cache pins a handle instead of owning it.

use std::ffi::{CStr, c_int};

use units::{PageKey, RelationKey};

use crate::binding::pg_sys::{self, BufferTag, ForkNumber, Oid, Relation, SMgrRelation};

/// The name of a relation's files.
#[cfg(not(since_16))]
pub type Locator = pg_sys::RelFileNode;
#[cfg(since_16)]
pub type Locator = pg_sys::RelFileLocator;

/// The same, with the backend of a temporary relation.
#[cfg(not(since_16))]
pub type BackendLocator = pg_sys::RelFileNodeBackend;
#[cfg(since_16)]
pub type BackendLocator = pg_sys::RelFileLocatorBackend;

/// `InvalidBackendId`, later `INVALID_PROC_NUMBER`.
const NO_BACKEND: c_int = -1;

/// The relation that has these files.
pub fn key(locator: Locator) -> RelationKey {
    #[cfg(not(since_16))]
    let numbers = [locator.spcNode, locator.dbNode, locator.relNode];
    #[cfg(since_16)]
    let numbers = [locator.spcOid, locator.dbOid, locator.relNumber];
    let [tablespace, database, relation] = numbers.map(Oid::to_u32);
    RelationKey {
        tablespace,
        database,
        relation,
    }
}

fn numbers(relation: RelationKey) -> [Oid; 3] {
    [relation.tablespace, relation.database, relation.relation].map(Oid::from_u32)
}

/// The inverse of [`key`].
pub fn locator(relation: RelationKey) -> Locator {
    let [tablespace, database, file] = numbers(relation);
    #[cfg(not(since_16))]
    let locator = Locator {
        spcNode: tablespace,
        dbNode: database,
        relNode: file,
    };
    #[cfg(since_16)]
    let locator = Locator {
        spcOid: tablespace,
        dbOid: database,
        relNumber: file,
    };
    locator
}

/// The files of an open relation. The file number is zero if it has no storage.
pub fn key_of(relation: &pg_sys::RelationData) -> RelationKey {
    #[cfg(not(since_16))]
    let locator = relation.rd_node;
    #[cfg(since_16)]
    let locator = relation.rd_locator;
    key(locator)
}

/// The relation, unless it is temporary.
pub fn shared_key(files: BackendLocator) -> Option<RelationKey> {
    #[cfg(not(since_16))]
    let locator = files.node;
    #[cfg(since_16)]
    let locator = files.locator;
    (files.backend == NO_BACKEND).then(|| key(locator))
}

/// The relation behind a handle, unless it is temporary.
pub fn key_of_handle(handle: &pg_sys::SMgrRelationData) -> Option<RelationKey> {
    #[cfg(not(since_16))]
    let files = handle.smgr_rnode;
    #[cfg(since_16)]
    let files = handle.smgr_rlocator;
    shared_key(files)
}

/// The page's name in shared buffers.
pub fn tag(page: PageKey) -> BufferTag {
    let locator = locator(page.fork.relation);
    BufferTag {
        #[cfg(not(since_16))]
        rnode: locator,
        #[cfg(since_16)]
        spcOid: locator.spcOid,
        #[cfg(since_16)]
        dbOid: locator.dbOid,
        #[cfg(since_16)]
        relNumber: locator.relNumber,
        forkNum: page.fork.fork.into(),
        blockNum: page.block,
    }
}

/// The inverse of [`tag`].
pub fn page_of(tag: BufferTag) -> PageKey {
    #[cfg(not(since_16))]
    let locator = tag.rnode;
    #[cfg(since_16)]
    let locator = Locator {
        spcOid: tag.spcOid,
        dbOid: tag.dbOid,
        relNumber: tag.relNumber,
    };
    key(locator).fork(tag.forkNum as u8).page(tag.blockNum)
}

/// The first file of the relation's main fork, relative to the data directory.
pub fn path(relation: RelationKey) -> String {
    let [tablespace, database, file] = numbers(relation);
    // SAFETY: the result ends with zero. Before 18 it is allocated in the current memory context.
    unsafe {
        let path = pg_sys::GetRelationPath(database, tablespace, file, NO_BACKEND, ForkNumber::MAIN_FORKNUM);
        #[cfg(since_18)]
        let path = (&raw const path).cast();
        CStr::from_ptr(path).to_string_lossy().into_owned()
    }
}

/// A handle for a relation that is not temporary. It lasts until invalidations are processed or the transaction ends.
pub fn handle(relation: RelationKey) -> SMgrRelation {
    // SAFETY: it only makes an entry in a table of this process.
    unsafe { pg_sys::smgropen(locator(relation), NO_BACKEND) }
}

/// `RelationGetSmgr`.
///
/// # Safety
/// `relation` must be open.
pub unsafe fn handle_of(relation: Relation) -> SMgrRelation {
    // SAFETY: the relation is open, and gives the handle up before it is destroyed.
    unsafe {
        if (*relation).rd_smgr.is_null() {
            let handle = pg_sys::smgropen(locator(key_of(&*relation)), (*relation).rd_backend);
            #[cfg(not(since_17))]
            pg_sys::smgrsetowner(&raw mut (*relation).rd_smgr, handle);
            #[cfg(since_17)]
            {
                (*relation).rd_smgr = handle;
                pg_sys::smgrpin(handle);
            }
        }
        (*relation).rd_smgr
    }
}

/// The `relpersistence` of the relation that owns the handle.
#[cfg(not(since_17))]
pub fn owner_persistence(handle: &pg_sys::SMgrRelationData) -> Option<u8> {
    let owner = std::ptr::NonNull::new(handle.smgr_owner)?;
    // SAFETY: only `RelationGetSmgr` makes an owner, which is the field of an entry of the relation cache. An entry has its catalog row,
    // and gives the handle up before it is destroyed.
    unsafe {
        let entry = owner.byte_sub(std::mem::offset_of!(pg_sys::RelationData, rd_smgr));
        Some((*entry.cast::<pg_sys::RelationData>().as_ref().rd_rel).relpersistence as u8)
    }
}

/// Handles have no owners.
#[cfg(since_17)]
pub fn owner_persistence(_handle: &pg_sys::SMgrRelationData) -> Option<u8> {
    None
}

/// Whether the handle belongs to an entry of the relation cache. That of a copy does not.
pub fn is_in_relation_cache(handle: &pg_sys::SMgrRelationData) -> bool {
    #[cfg(not(since_17))]
    let is_cached = !handle.smgr_owner.is_null();
    #[cfg(since_17)]
    let is_cached = handle.pincount != 0;
    is_cached
}

/// The relation of this database that has these files, or the invalid OID.
///
/// # Safety
/// A transaction must be open.
pub unsafe fn oid(relation: RelationKey) -> Oid {
    #[cfg(not(since_16))]
    let look_up = pg_sys::RelidByRelfilenode;
    #[cfg(since_16)]
    let look_up = pg_sys::RelidByRelfilenumber;
    let [tablespace, _, file] = numbers(relation);
    // SAFETY: see above.
    unsafe { look_up(tablespace, file) }
}

/// The file number that the relation map in a database's `directory` has for a catalog, or zero.
pub fn mapped_file(directory: &CStr, catalog: Oid) -> u32 {
    #[cfg(not(since_16))]
    let look_up = pg_sys::RelationMapOidToFilenodeForDatabase;
    #[cfg(since_16)]
    let look_up = pg_sys::RelationMapOidToFilenumberForDatabase;
    // SAFETY: it only reads the path, and raises an error if there is no map.
    unsafe { look_up(directory.as_ptr().cast_mut(), catalog) }.to_u32()
}

/// Discards the shared buffers of all forks.
///
/// # Safety
/// The relation must be locked exclusively, and its buffers must be clean.
pub unsafe fn drop_buffers(handle: SMgrRelation) {
    #[cfg(not(since_16))]
    let drop_from = pg_sys::DropRelFileNodeBuffers;
    #[cfg(since_16)]
    let drop_from = pg_sys::DropRelationBuffers;
    let (mut forks, mut first_blocks) = ([0, 1, 2, 3], [0; 4]);
    // SAFETY: see above. Both arrays have four elements.
    unsafe { drop_from(handle, forks.as_mut_ptr(), 4, first_blocks.as_mut_ptr()) };
}

/// The next OID, from which file numbers are taken, and how many more are logged. `OidGenLock` protects both.
pub fn oid_counter() -> (*mut Oid, *mut u32) {
    // SAFETY: the pointer is fixed once shared memory exists.
    unsafe {
        #[cfg(not(since_17))]
        let variables = pg_sys::ShmemVariableCache;
        #[cfg(since_17)]
        let variables = pg_sys::TransamVariables;
        (&raw mut (*variables).nextOid, &raw mut (*variables).oidCount)
    }
}
