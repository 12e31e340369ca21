//! The page cache's memory: this process keeps it across writer epochs, so that it outlives PostgreSQL, and notes in it what the log
//! changes.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

use compute::status::CacheStatus;
use engine::Touch;
use page_cache::History;
use rustix::fs::{FallocateFlags, MemfdFlags, SealFlags, fallocate, fcntl_add_seals, memfd_create};
use units::{Epoch, Lsn, PAGE_BYTES, PageKey, Position, VolumeId};

/// A process that was killed just now may still have the memory.
const ATTEMPTS_MAX: u32 = 100;
const PAUSE: Duration = Duration::from_millis(1);

/// The memory, and what is to be noted in it.
#[derive(Default)]
pub(crate) struct Cache {
    history: Option<History<File>>,
    /// Something could not be noted: no writer epoch goes on with that memory, whichever process kept it.
    is_spoilt: bool,
    /// Pages that the flush at hand changes, each with the end of a record that does.
    changed: Vec<(PageKey, Lsn)>,
    checkpoint: Lsn,
}

impl Cache {
    /// For a reader. No process notes in it what the log changes, so it is worth nothing to a later server.
    pub(crate) fn of_reader(volume: VolumeId, start: Position) -> Cache {
        let mut cache = Cache::default();
        cache.begin(None, volume, start.epoch, start);
        cache
    }

    /// A promoted reader's writer epoch begins behind `base` with the `writers` memory, as soon as the last writer's processes are gone.
    pub(crate) async fn adopt(writers: File, volume: VolumeId, epoch: Epoch, base: Position) -> io::Result<Cache> {
        let memory = tokio::task::spawn_blocking(|| lock_alone(writers, 4 * ATTEMPTS_MAX)).await??;
        let mut history = history_in(memory)?;
        let takes_over = history.begin(volume, epoch, base)?;
        tracing::info!(takes_over, "cache.adopt");
        Ok(Cache {
            history: Some(history),
            ..Cache::default()
        })
    }

    /// Returns the memory to the kernel while no server runs. The next server finds only the pages of the disk tier.
    pub(crate) fn release_memory(&mut self) -> io::Result<()> {
        let Some(history) = &mut self.history else {
            return Ok(());
        };
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let Some(layout) = history.layout()?.filter(|layout| layout.disk_pages() != 0) else {
            history.disown()?;
            return Ok(fallocate(
                history.memory(),
                flags,
                0,
                history.memory().metadata()?.len(),
            )?);
        };
        for bytes in layout.memory_tier_bytes() {
            fallocate(history.memory(), flags, bytes.start as u64, bytes.len() as u64)?;
        }
        Ok(())
    }

    /// Gives back memory that PostgreSQL has mapped and uses no more. The kernel takes its time for gigabytes.
    pub(crate) fn discard(self) -> io::Result<()> {
        let Some(history) = self.history else { return Ok(()) };
        let (memory, flags) = (history.memory(), FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE);
        Ok(fallocate(memory, flags, 0, memory.metadata()?.len())?)
    }

    /// A writer epoch begins behind `base`, with the memory of the one before it, or else with what the agent kept. Without any PostgreSQL
    /// takes some of its own.
    pub(crate) fn begin(&mut self, kept: Option<&Path>, volume: VolumeId, epoch: Epoch, base: Position) {
        self.changed.clear();
        self.checkpoint = Lsn::ZERO;
        let begun = match self.history.take() {
            Some(history) => Ok(history),
            None => take(kept.filter(|_| !self.is_spoilt)),
        };
        let begun = begun.and_then(|mut history| {
            let takes_over = history.begin(volume, epoch, base)?;
            tracing::info!(takes_over, "cache.begin");
            Ok(history)
        });
        match begun {
            Ok(history) => self.history = Some(history),
            Err(error) => tracing::warn!(%error, "cache.begin: the next writer begins without the pages of this one"),
        }
    }

    /// Where PostgreSQL finds the memory; empty if there is none.
    pub(crate) fn path(&self) -> String {
        self.history
            .as_ref()
            .map_or_else(String::new, |history| path_of(history.memory()))
    }

    /// How full it is, and how often it had what PostgreSQL wanted; `None`: no PostgreSQL uses it yet.
    pub(crate) fn status(&self) -> Option<CacheStatus> {
        let history = self.history.as_ref()?;
        let [failure, disk_failure] = history.errors().ok()?.map(|error| error.map(|error| error.to_string()));
        let usage = history.usage().ok()?;
        if usage.is_none() && failure.is_none() {
            return None;
        }
        let [(pages, memory), (disk_pages, disk)] = usage.unwrap_or_default();
        let bytes = |pages: u64| pages * PAGE_BYTES as u64;
        Some(CacheStatus {
            size_bytes: bytes(pages as u64),
            used_bytes: bytes(memory.pages),
            hits: memory.hits,
            misses: memory.misses,
            disk_size_bytes: bytes(disk_pages as u64),
            disk_used_bytes: bytes(disk.pages),
            disk_hits: disk.hits,
            failure,
            disk_failure,
        })
    }

    /// Notes what a record that ends at `end` does.
    pub(crate) fn note(&mut self, touches: &[Touch], end: Lsn) {
        for touch in touches {
            if let Touch::Page { key, .. } = touch
                && !key.fork.relation.is_status_array()
            {
                self.changed.pop_if(|(last, _)| last == key);
                self.changed.push((*key, end));
            }
        }
    }

    /// Writes down what was noted: before the log that does it leaves. The last checkpoint in it began at `redo`.
    pub(crate) fn write(&mut self, redo: Lsn) {
        let changed = self.changed.drain(..);
        let Some(history) = &mut self.history else { return };
        let mut write = || -> io::Result<()> {
            history.changed(changed.as_slice())?;
            if self.checkpoint != redo {
                history.checkpoint(redo)?;
                self.checkpoint = redo;
            }
            Ok(())
        };
        if let Err(error) = write() {
            tracing::warn!(%error, "cache.write: the next writer begins without the pages of this one");
            // Another instance process may take the memory up, too.
            if let Err(error) = history.disown() {
                tracing::warn!(%error, "cache.write: the memory takes nothing at all");
            }
            (self.history, self.is_spoilt) = (None, true);
        }
    }
}

/// The memory that the agent kept, once no other instance process and no PostgreSQL uses it; else new one.
fn take(kept: Option<&Path>) -> io::Result<History<File>> {
    let memory = match kept.map(|path| lock_alone(open(path)?, ATTEMPTS_MAX)) {
        Some(Ok(memory)) => memory,
        kept => {
            if let Some(Err(error)) = kept {
                tracing::info!(%error, "cache.take: another process has the memory that was kept");
            }
            File::from(memfd_create("borealis-cache", MemfdFlags::CLOEXEC)?)
        }
    };
    history_in(memory)
}

/// The last writer epoch that has used the agent's memory. Memory that none has used is empty, and cannot be read.
pub(crate) fn epoch_of(memory: &File) -> Option<Epoch> {
    History::new(memory.try_clone().ok()?).epoch().ok()?
}

/// Releases the agent's memory if the writer of `epoch` runs on another host. No later writer could take its pages over.
pub(crate) fn release_outdated(path: &Path, epoch: Epoch) -> io::Result<()> {
    let memory = open(path)?;
    let is_outdated = || epoch_of(&memory).is_some_and(|last| last < epoch);
    // A writer of this host may begin until the lock is taken.
    if is_outdated() && memory.try_lock().is_ok() && is_outdated() {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        fallocate(&memory, flags, 0, memory.metadata()?.len())?;
    }
    Ok(())
}

fn history_in(memory: File) -> io::Result<History<File>> {
    // Where this process writes there must be something.
    let bytes = page_cache::Layout::new(1, 0).bytes() as u64;
    if memory.metadata()?.len() < bytes {
        memory.set_len(bytes)?;
    }
    Ok(History::new(memory))
}

pub(crate) fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path)
}

/// Where PostgreSQL finds memory that this process has open.
pub(crate) fn path_of(memory: &File) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), memory.as_raw_fd())
}

/// Creates memory to share with a server. The seals keep the server from making a later read or write of this process fail.
pub(crate) fn sealed_memory(name: &str, bytes: usize) -> io::Result<File> {
    let file = File::from(memfd_create(name, MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?);
    file.set_len(bytes as u64)?;
    fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
    Ok(file)
}

/// Locks memory that no other process has locked. Every writer's PostgreSQL locks it, too, until its last process is gone.
fn lock_alone(memory: File, attempts_max: u32) -> io::Result<File> {
    let mut attempts = 1;
    while let Err(error) = memory.try_lock() {
        if attempts == attempts_max {
            return Err(error.into());
        }
        attempts += 1;
        std::thread::sleep(PAUSE);
    }
    memory.lock_shared()?;
    Ok(memory)
}

#[cfg(test)]
mod tests {
    use units::{ForkKey, RelationKey};

    use super::*;

    const KEY: PageKey = PageKey {
        fork: ForkKey {
            relation: RelationKey {
                tablespace: 1663,
                database: 5,
                relation: 16384,
            },
            fork: 0,
        },
        block: 0,
    };

    #[test]
    fn memory_that_lacks_a_note_is_never_taken_over() {
        let kept = std::env::temp_dir().join(format!("borealis-cache-{}", std::process::id()));
        let volume = VolumeId::from_bytes([1; 16]);
        let (first, second) = (Epoch::from_raw(1), Epoch::from_raw(2));
        let end = Position::new(first, Lsn::from_raw(500));
        let touch = Touch::Page {
            key: KEY,
            from_nothing: false,
        };
        for fails in [false, true] {
            std::fs::write(&kept, []).expect("a temporary file");
            let mut cache = Cache::default();
            let is_kept = |cache: &Cache| std::fs::read_link(cache.path()).ok().as_ref() == Some(&kept);
            cache.begin(Some(&kept), volume, first, Position::ZERO);
            assert!(is_kept(&cache));
            if fails {
                // Nothing can be written any more.
                cache.history = Some(History::new(File::open(&kept).expect("it is there")));
            }
            cache.note(&[touch], Lsn::from_raw(400));
            cache.write(Lsn::from_raw(300));
            cache.begin(Some(&kept), volume, second, end);
            assert_eq!(is_kept(&cache), !fails);
        }
        std::fs::remove_file(&kept).expect("it is there");
    }
}
