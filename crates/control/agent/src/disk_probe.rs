//! Tests the disk of a host's directory with one synced write a second. It has a thread, because a failing disk may block forever.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ::io::DiskSpace;
use planner::progress::{DISK_LATENCY_MAX, Disk};
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_secs(1);
/// With less, a server could not create its next WAL segment.
const FREE_BYTES_MIN: u64 = 16 << 20;

/// The thread ends when this is dropped.
pub(crate) struct DiskProbe(watch::Receiver<Outcome>);

struct Outcome {
    error: Option<String>,
    latency: Duration,
    next_at: Instant,
}

impl DiskProbe {
    pub(crate) fn start(file: PathBuf) -> DiskProbe {
        let (outcomes, latest) = watch::channel(Outcome {
            error: None,
            latency: Duration::ZERO,
            next_at: Instant::now(),
        });
        std::thread::spawn(move || {
            let mut is_full = false;
            while !outcomes.is_closed() {
                let began = Instant::now();
                let error = write(&file, is_full).err();
                is_full = error
                    .as_ref()
                    .is_some_and(|error| error.kind() == io::ErrorKind::StorageFull);
                outcomes.send_replace(Outcome {
                    error: error.map(|error| error.to_string()),
                    latency: began.elapsed(),
                    next_at: Instant::now() + INTERVAL,
                });
                std::thread::sleep(INTERVAL);
            }
        });
        DiskProbe(latest)
    }

    /// The state of the disk, and the error if it has failed.
    pub(crate) fn state(&self) -> (Disk, Option<String>) {
        let Outcome {
            error,
            latency,
            next_at,
        } = &*self.0.borrow();
        match error {
            Some(error) => (Disk::Failed, Some(error.clone())),
            None if DISK_LATENCY_MAX <= next_at.elapsed().max(*latency) => (Disk::Slow, None),
            None => (Disk::Working, None),
        }
    }
}

fn write(path: &Path, was_full: bool) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all(&[0; 4096])?;
    file.sync_data()?;
    let disk = DiskSpace::of(path)?;
    // The exit of a replaced writer frees a little, and the next one would take that again.
    let margin_bytes = u64::from(was_full) * disk.reserve_bytes() / 4;
    match disk.free_bytes < FREE_BYTES_MIN.max(margin_bytes) {
        true => Err(io::ErrorKind::StorageFull.into()),
        false => Ok(()),
    }
}
