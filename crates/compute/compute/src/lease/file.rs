//! `run/NAME.lease`: the deadline that the server maps, followed by the lease's epoch and volume, and two flags.

use std::fs::File;
use std::io;
use std::mem::offset_of;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use lease_deadline::{Deadline, Permits, UNLIMITED};
use units::{Epoch, VolumeId};
use wire_format::Request;

const EPOCH_OFFSET: u64 = size_of::<Deadline>() as u64;
const VOLUME_OFFSET: u64 = EPOCH_OFFSET + 8;

/// The file of an instance, in its cluster's `run` directory.
pub fn path(run_directory: &Path, instance: &str) -> PathBuf {
    run_directory.join(format!("{instance}.lease"))
}

/// Ends the lease of an instance whose process has died and has not been restarted. Any of its server's processes that survive
/// answer no more reads. The result, sent to the storage nodes, spares the successor its wait. `None`: there was no lease.
pub fn revoke(run_directory: &Path, instance: &str) -> io::Result<Option<Request>> {
    let file = match File::options()
        .read(true)
        .write(true)
        .open(path(run_directory, instance))
    {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let (mut epoch, mut volume) = ([0; 8], [0; 16]);
    file.read_exact_at(&mut epoch, EPOCH_OFFSET)?;
    file.read_exact_at(&mut volume, VOLUME_OFFSET)?;
    let (epoch, volume) = (Epoch::from_raw(u64::from_ne_bytes(epoch)), VolumeId::from_bytes(volume));
    if epoch == Epoch::ZERO {
        return Ok(None);
    }
    LeaseFile(file).write(Duration::ZERO, epoch, volume)?;
    Ok(Some(Request::ReleaseLease { volume, epoch }))
}

pub(crate) struct LeaseFile(File);

impl LeaseFile {
    /// The file is never truncated, because a server may have mapped it.
    pub(crate) fn open(path: &Path) -> io::Result<LeaseFile> {
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)
            .map(LeaseFile)
    }

    /// The server needs no lease.
    pub(crate) fn write_unlimited(&self) -> io::Result<()> {
        self.write(UNLIMITED, Epoch::ZERO, VolumeId::from_bytes([0; 16]))
    }

    pub(crate) fn write_is_full(&self, is_full: bool) -> io::Result<()> {
        self.write_flag(offset_of!(Permits, is_full), is_full)
    }

    pub(crate) fn write_has_rpo(&self, has_rpo: bool) -> io::Result<()> {
        self.write_flag(offset_of!(Permits, has_rpo), has_rpo)
    }

    fn write_flag(&self, offset: usize, value: bool) -> io::Result<()> {
        self.0.write_all_at(&u64::from(value).to_ne_bytes(), offset as u64)
    }

    pub(crate) fn write(&self, deadline: Duration, epoch: Epoch, volume: VolumeId) -> io::Result<()> {
        let bytes = [
            Deadline::encode(deadline).as_flattened(),
            &epoch.raw().to_ne_bytes(),
            &volume.bytes(),
        ]
        .concat();
        self.0.write_all_at(&bytes, 0)
    }
}
