//! What PostgreSQL keeps to itself, found by the names of its memory contexts.

use std::ffi::{CStr, c_char, c_void};
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, Ordering};

use crate::binding::pg_sys::{self, MemoryContextData};

/// The bytes of PostgreSQL's `HTAB`, behind which its name stands, and where it points to that (`hash_create`, dynahash.c).
const TABLE_BYTES: usize = 96;
const NAME_AT: usize = 56;

// Without the guard of the binding: it raises no error, and the table of settings has hundreds of entries.
unsafe extern "C" {
    fn hash_seq_search(scan: *mut pg_sys::HASH_SEQ_STATUS) -> *mut c_void;
}

/// An empty context, which stands in the list only as a place.
static MARK: AtomicPtr<MemoryContextData> = AtomicPtr::new(null_mut());

/// Those right below `parent`. Valid until one is made or deleted.
pub fn children(parent: &MemoryContextData) -> impl Iterator<Item = &'static MemoryContextData> {
    // SAFETY: this process's own tree of contexts.
    unsafe { std::iter::successors(parent.firstchild.as_ref(), |child| child.nextchild.as_ref()) }
}

/// Those that live as long as the process.
pub fn lasting() -> impl Iterator<Item = &'static MemoryContextData> {
    // SAFETY: set when the process begins.
    children(unsafe { &*pg_sys::TopMemoryContext })
}

/// Those of them that were made since the last [`mark`]: PostgreSQL puts a new one first.
pub fn lasting_since_mark() -> impl Iterator<Item = &'static MemoryContextData> {
    lasting().take_while(|context| !std::ptr::eq(*context, MARK.load(Ordering::Relaxed)))
}

pub fn mark() {
    // SAFETY: a context of this process's, which nobody uses or deletes. Its name lives for ever.
    unsafe {
        if MARK.load(Ordering::Relaxed).is_null() {
            let (name, bytes) = (c"borealis mark".as_ptr(), pg_sys::ALLOCSET_SMALL_INITSIZE as usize);
            MARK.store(
                pg_sys::AllocSetContextCreateInternal(null_mut(), name, 0, bytes, bytes),
                Ordering::Relaxed,
            );
        }
        for parent in [null_mut(), pg_sys::TopMemoryContext] {
            pg_sys::MemoryContextSetParent(MARK.load(Ordering::Relaxed), parent);
        }
    }
}

/// The entries of PostgreSQL's hash table of this name; none if the process has not created it.
pub fn entries_of<Entry>(table: &CStr) -> Vec<*mut Entry> {
    table_among(lasting(), table).map(Table::entries).unwrap_or_default()
}

/// The hash table of this name, if it has one of these contexts.
pub fn table_among(mut contexts: impl Iterator<Item = &'static MemoryContextData>, name: &CStr) -> Option<Table> {
    let context = contexts.find(|context| is(context.ident, name) && is(context.name, c"dynahash"))?;
    // SAFETY: a table's context is named by the text right behind the table, which is checked.
    unsafe {
        let table = context.ident.sub(TABLE_BYTES);
        assert_eq!(*table.add(NAME_AT).cast::<*const c_char>(), context.ident);
        Some(Table(table.cast_mut().cast()))
    }
}

/// One of PostgreSQL's private hash tables. It is used at once, before PostgreSQL can destroy it.
#[derive(Clone, Copy)]
pub struct Table(*mut pg_sys::HTAB);

impl Table {
    pub fn as_ptr(self) -> *mut pg_sys::HTAB {
        self.0
    }

    pub fn entries<Entry>(self) -> Vec<*mut Entry> {
        // SAFETY: the table exists, and the scan is run to its end.
        unsafe {
            let mut scan: pg_sys::HASH_SEQ_STATUS = std::mem::zeroed();
            pg_sys::hash_seq_init(&raw mut scan, self.as_ptr());
            let entries = std::iter::repeat_with(|| hash_seq_search(&raw mut scan).cast::<Entry>());
            entries.take_while(|entry| !entry.is_null()).collect()
        }
    }

    /// # Safety
    /// The table must have such keys and entries.
    pub unsafe fn find<'a, Key, Entry>(self, key: Key) -> Option<&'a mut Entry> {
        let action = pg_sys::HASHACTION::HASH_FIND;
        // SAFETY: see above.
        unsafe {
            pg_sys::hash_search(self.0, (&raw const key).cast(), action, null_mut())
                .cast::<Entry>()
                .as_mut()
        }
    }
}

/// Whether a context's name, or its further one, is this.
pub fn is(name: *const c_char, wanted: &CStr) -> bool {
    // SAFETY: both of a context's names are null or texts.
    !name.is_null() && unsafe { libc::strcmp(name, wanted.as_ptr()) } == 0
}
