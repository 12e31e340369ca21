//! PostgreSQL's table of settings, which is a sorted array in 15, and a hash table with lists beside it from 16 on.
//!
//! Source: guc.c (`build_guc_variables`, `add_placeholder_variable`, `MarkGUCPrefixReserved`, `set_guc_source`).

pub use table::{all, count, forget_source, remove_placeholders};

#[cfg(not(since_16))]
mod table {
    use std::ffi::c_int;

    use crate::binding::pg_sys::{self, GucSource, config_generic};

    /// `endbr64`, with which a function may begin.
    const LANDING: [u8; 4] = [0xF3, 0x0F, 0x1E, 0xFA];

    unsafe extern "C" {
        safe fn GetNumConfigOptions() -> c_int;
    }

    /// The number of settings. Every transaction asks for it.
    pub fn count() -> usize {
        GetNumConfigOptions() as usize
    }

    /// All settings, in any order. They are valid until one is defined or removed.
    pub fn all() -> impl Iterator<Item = *mut config_generic> {
        // SAFETY: the array exists once libraries are loaded, with this many entries.
        unsafe { std::slice::from_raw_parts(pg_sys::get_guc_variables(), count()) }
            .iter()
            .copied()
    }

    /// Lets any source override the setting's value.
    pub fn forget_source(setting: &mut config_generic) {
        (setting.source, setting.reset_source) = (GucSource::PGC_S_DEFAULT, GucSource::PGC_S_DEFAULT);
    }

    /// The count of settings is static, so it is found by the one instruction that reads it. In a server that was compiled
    /// otherwise, placeholders stay.
    ///
    /// # Safety
    /// `is_unwanted` must select only placeholders that have no default, and that the current transaction has not set.
    pub unsafe fn remove_placeholders(is_unwanted: impl Fn(&config_generic) -> bool) {
        let Some(count) = count_variable() else { return };
        // SAFETY: the array has so many entries, which stay in their order. Nothing else refers to such a placeholder. It, its
        // name and its value are each from `malloc`.
        unsafe {
            let (all, mut kept_count) = (pg_sys::get_guc_variables(), 0);
            for at in 0..*count as usize {
                let setting = *all.add(at);
                if is_unwanted(&*setting) {
                    libc::free((*(*setting.cast::<pg_sys::config_string>()).variable).cast());
                    libc::free((*setting).name.cast_mut().cast());
                    libc::free(setting.cast());
                } else {
                    *all.add(kept_count) = setting;
                    kept_count += 1;
                }
            }
            *count = kept_count as c_int;
        }
    }

    /// `num_guc_variables`, if its function is `mov eax, [rip + distance]; ret`.
    fn count_variable() -> Option<*mut c_int> {
        // SAFETY: the server's code can be read, and more of it follows this function.
        unsafe {
            let start = GetNumConfigOptions as *const u8;
            let start = start.add(if *start.cast::<[u8; 4]>() == LANDING {
                LANDING.len()
            } else {
                0
            });
            let [0x8B, 0x05, distance @ .., 0xC3] = *start.cast::<[u8; 7]>() else {
                return None;
            };
            let address = start.wrapping_offset(6 + i32::from_le_bytes(distance) as isize);
            Some(address.cast_mut().cast())
        }
    }
}

#[cfg(since_16)]
mod table {
    use std::cell::LazyCell;
    use std::ffi::c_char;

    use crate::binding::pg_sys::{self, GucSource, config_generic};

    use crate::server::contexts::{self, Table};
    use crate::server::process_local::ProcessLocal;

    /// `GUCHashEntry`.
    #[repr(C)]
    struct Entry {
        name: *const c_char,
        setting: *mut config_generic,
    }

    unsafe extern "C" {
        fn hash_get_num_entries(table: *mut pg_sys::HTAB) -> std::ffi::c_long;
    }

    /// The postmaster creates it before it loads any library, and no process destroys it.
    static TABLE: ProcessLocal<LazyCell<Table>> = ProcessLocal(LazyCell::new(|| {
        let owners = contexts::lasting().filter(|context| contexts::is(context.name, c"GUCMemoryContext"));
        contexts::table_among(owners.flat_map(contexts::children), c"GUC hash table")
            .expect("PostgreSQL has a hash table of its settings")
    }));

    /// The number of settings. Every transaction asks for it.
    pub fn count() -> usize {
        // SAFETY: reads a field of the table, and raises no error.
        unsafe { hash_get_num_entries(TABLE.as_ptr()) as usize }
    }

    /// All settings, in any order. They are valid until one is defined or removed.
    pub fn all() -> impl Iterator<Item = *mut config_generic> {
        // SAFETY: the table has such entries.
        TABLE
            .entries::<Entry>()
            .into_iter()
            .map(|entry| unsafe { (*entry).setting })
    }

    /// Lets any source override the setting's value.
    pub fn forget_source(setting: &mut config_generic) {
        if setting.source != GucSource::PGC_S_DEFAULT {
            let link = setting.nondef_link;
            // SAFETY: exactly the settings with a source are in the circular list that `RESET ALL` walks.
            unsafe { ((*link.prev).next, (*link.next).prev) = (link.next, link.prev) };
        }
        (setting.source, setting.reset_source) = (GucSource::PGC_S_DEFAULT, GucSource::PGC_S_DEFAULT);
    }

    /// # Safety
    /// `is_unwanted` must select only placeholders that have no default, and that the current transaction has not set.
    pub unsafe fn remove_placeholders(is_unwanted: impl Fn(&config_generic) -> bool) {
        // SAFETY: such a placeholder is in no other list, and the removal of its entry moves no other one. It, its name and its
        // value are each from `guc_malloc`.
        unsafe {
            for setting in all().filter(|setting| is_unwanted(&**setting)) {
                forget_source(&mut *setting);
                let key = (&raw const (*setting).name).cast();
                pg_sys::hash_search(
                    TABLE.as_ptr(),
                    key,
                    pg_sys::HASHACTION::HASH_REMOVE,
                    std::ptr::null_mut(),
                );
                pg_sys::guc_free((*(*setting.cast::<pg_sys::config_string>()).variable).cast());
                pg_sys::guc_free((*setting).name.cast_mut().cast());
                pg_sys::guc_free(setting.cast());
            }
        }
    }
}
