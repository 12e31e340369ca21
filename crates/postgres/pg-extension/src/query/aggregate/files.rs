//! The temporary files of a merge, as PostgreSQL manages them, and the barrier at which its processes meet.
//!
//! Invariants:
//! - A process returns no row while it is attached to the barrier, so none waits there for one that waits for the leader.
//! - Dropping the files touches nothing of PostgreSQL's, which closes them itself after an error.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::ptr::NonNull;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use pg_scan::groups::Word;
use pg_scan::merge::{File, Files, Round};

use crate::binding;
use crate::binding::pg_sys::{self, BufFile};
use crate::server::wait_events;

/// What the processes of a parallel merge share.
#[derive(Default)]
pub struct Shared {
    fileset: pg_sys::SharedFileSet,
    barrier: pg_sys::Barrier,
    segment: pg_sys::dsm_handle,
    files_counts: [AtomicU32; 2],
    claimed_counts: [AtomicU32; 2],
}

/// The files of one process.
#[derive(Default)]
pub struct TemporaryFiles {
    pub shared: Option<NonNull<Shared>>,
    /// The query's memory.
    pub memory: pg_sys::MemoryContext,
    /// Each open file, with the length that this process has written.
    open: BTreeMap<File, (*mut BufFile, u64)>,
    /// The rounds that the other processes had finished when this one arrived, and that it has not passed yet.
    missed_rounds_count: i32,
}

impl TemporaryFiles {
    /// Initializes the shared state in the leader.
    ///
    /// # Safety
    /// The memory must lie in the segment, which must stay mapped for as long as `shared` is set.
    pub unsafe fn share(&mut self, shared: *mut Shared, segment: *mut pg_sys::dsm_segment) {
        // SAFETY: see above.
        unsafe {
            shared.write(Shared::default());
            (*shared).segment = pg_sys::dsm_segment_handle(segment);
            pg_sys::SharedFileSetInit(&raw mut (*shared).fileset, segment);
            pg_sys::BarrierInit(&raw mut (*shared).barrier, 0);
        }
        self.shared = NonNull::new(shared);
    }

    /// Removes all shared files before another pass. No worker may be running.
    pub fn reset_shared(&mut self) {
        self.close();
        if let Some(shared) = self.shared.map(NonNull::as_ptr) {
            // SAFETY: the state is mapped, and no other process uses it.
            unsafe {
                pg_sys::SharedFileSetDeleteAll(&raw mut (*shared).fileset);
                pg_sys::BarrierInit(&raw mut (*shared).barrier, 0);
                ((*shared).files_counts, (*shared).claimed_counts) = Default::default();
            }
        }
    }

    /// # Safety
    /// The leader must have initialized the memory, which must stay mapped for as long as `shared` is set.
    pub unsafe fn attach(&mut self, shared: *mut Shared) {
        // SAFETY: see above.
        unsafe { pg_sys::SharedFileSetAttach(&raw mut (*shared).fileset, pg_sys::dsm_find_mapping((*shared).segment)) };
        self.shared = NonNull::new(shared);
    }

    /// Takes part in the merge. Returns whether there may be input left, which is not so once the others have ended a round.
    pub fn join(&mut self) -> bool {
        // SAFETY: the state is mapped.
        self.missed_rounds_count = self.shared.map_or(0, |shared| unsafe {
            pg_sys::BarrierAttach(&raw mut (*shared.as_ptr()).barrier)
        });
        self.missed_rounds_count == 0
    }

    /// Closes all files, which deletes the private one.
    pub fn close(&mut self) {
        // SAFETY: each file is open, and is not used again.
        std::mem::take(&mut self.open)
            .into_values()
            .for_each(|(file, _)| unsafe { pg_sys::BufFileClose(file) });
    }

    fn shared(&self) -> *mut Shared {
        self.shared.expect("only a parallel merge shares files").as_ptr()
    }

    fn file(&mut self, file: File) -> (*mut BufFile, u64) {
        if let Some(open) = self.open.get(&file) {
            return *open;
        }
        let name = |round: Round, number: u32| {
            CString::new(format!("{}.{number}", round as usize)).expect("a number has no NUL")
        };
        // SAFETY: the state is mapped, and the query's memory outlives the file.
        let opened = unsafe {
            let previous = pg_sys::MemoryContextSwitchTo(self.memory);
            let opened = match file {
                File::Private => pg_sys::BufFileCreateTemp(false),
                File::Own(round) => {
                    let number = (*self.shared()).files_counts[round as usize].fetch_add(1, Relaxed);
                    pg_sys::BufFileCreateFileSet(&raw mut (*self.shared()).fileset.fs, name(round, number).as_ptr())
                }
                File::Exchanged(round, number) => pg_sys::BufFileOpenFileSet(
                    &raw mut (*self.shared()).fileset.fs,
                    name(round, number).as_ptr(),
                    libc::O_RDONLY,
                    false,
                ),
            };
            pg_sys::MemoryContextSwitchTo(previous);
            opened
        };
        *self.open.entry(file).or_insert((opened, 0))
    }

    fn seek(&mut self, file: File, offset: u64) -> *mut BufFile {
        binding::check_for_interrupts();
        let (file, _) = self.file(file);
        // SAFETY: the file is open. An offset beyond its first segment leads to a later one.
        let outcome = unsafe { pg_sys::BufFileSeek(file, 0, offset as _, libc::SEEK_SET) };
        assert_eq!(outcome, 0, "the offset lies within the file");
        file
    }
}

impl Files for TemporaryFiles {
    fn is_shared(&self) -> bool {
        self.shared.is_some()
    }

    fn append(&mut self, file: File, words: &[Word]) -> u64 {
        let (opened, offset) = self.file(file);
        // SAFETY: the file is open, and the function only reads the words.
        unsafe {
            pg_sys::BufFileWrite(
                self.seek(file, offset),
                words.as_ptr().cast_mut().cast(),
                size_of_val(words),
            )
        };
        self.open.insert(file, (opened, offset + size_of_val(words) as u64));
        offset
    }

    fn read(&mut self, file: File, offset: u64, words: &mut [Word]) {
        // SAFETY: the file is open, and the function writes at most this many bytes.
        let read_bytes =
            unsafe { pg_sys::BufFileRead(self.seek(file, offset), words.as_mut_ptr().cast(), size_of_val(words)) };
        assert_eq!(
            read_bytes,
            size_of_val(words),
            "a temporary file has what was written to it"
        );
    }

    fn exchange(&mut self, round: Round) -> Vec<(File, u64)> {
        let shared = self.shared();
        // SAFETY: the state is mapped, and `join` has attached this process. The barrier orders the files' writes before their reads.
        unsafe {
            if let Some((own, _)) = self.open.remove(&File::Own(round)) {
                pg_sys::BufFileClose(own);
            }
            match self.missed_rounds_count {
                0 => drop(pg_sys::BarrierArriveAndWait(
                    &raw mut (*shared).barrier,
                    wait_events::GROUP_MERGE.number(),
                )),
                _ => self.missed_rounds_count -= 1,
            }
            if round == Round::Groups {
                pg_sys::BarrierDetach(&raw mut (*shared).barrier);
            }
            let files =
                (0..(*shared).files_counts[round as usize].load(Relaxed)).map(|number| File::Exchanged(round, number));
            Vec::from_iter(files.map(|file| (file, pg_sys::BufFileSize(self.file(file).0) as u64)))
        }
    }

    fn claim(&mut self, round: Round) -> usize {
        // SAFETY: the state is mapped.
        unsafe { (*self.shared()).claimed_counts[round as usize].fetch_add(1, Relaxed) as usize }
    }
}
