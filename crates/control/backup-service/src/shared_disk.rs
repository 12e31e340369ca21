//! How much history an automatic backup keeps on its cluster's own disk, which it must not fill.

use std::path::PathBuf;
use std::time::Duration;

use cluster_records::backup::BackupSettings;
use cluster_records::layout::Layout;
use io::DiskSpace;

/// The retention period of a backup.
pub(super) struct Retention {
    configured: Duration,
    current: Duration,
    /// A folder on the disk to whose tables it gives way.
    disk: Option<PathBuf>,
}

impl Retention {
    pub(super) fn new(layout: &Layout, settings: &BackupSettings) -> Retention {
        let gives_way = settings.is_automatic && settings.location.shares_disk_with(layout.directory());
        let configured = Duration::from_secs(settings.keep_seconds);
        Retention {
            configured,
            current: configured,
            disk: gives_way.then(|| layout.directory().to_owned()),
        }
    }

    /// The period for the next upload to a repository of this size, in microseconds.
    pub(super) fn next_us(&mut self, repository_bytes: u64) -> u64 {
        if let Some(Ok(disk)) = self.disk.as_deref().map(DiskSpace::of) {
            self.adapt(disk, repository_bytes);
        }
        u64::try_from(self.current.as_micros()).unwrap_or(u64::MAX)
    }

    /// History expires only after a new base backup, so the period shrinks while there is still room for one.
    fn adapt(&mut self, disk: DiskSpace, repository_bytes: u64) {
        let needed_bytes = disk.reserve_bytes() + repository_bytes.min(disk.total_bytes / 5);
        if needed_bytes <= disk.free_bytes {
            self.current = self.configured;
            return;
        }
        if self.current == self.configured {
            tracing::warn!("backup.shorten: the disk is nearly full, so the automatic backup keeps less history");
        }
        self.current /= 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_period_shrinks_only_while_the_repository_competes_for_the_rest_of_the_disk() {
        let day = Duration::from_hours(24);
        let mut retention = Retention {
            configured: day,
            current: day,
            disk: None,
        };
        let mut hours_after = |free_gibibytes: u64, repository_gibibytes: u64| {
            let (free_bytes, total_bytes) = (free_gibibytes << 30, 100 << 30);
            retention.adapt(
                DiskSpace {
                    free_bytes,
                    total_bytes,
                },
                repository_gibibytes << 30,
            );
            retention.current.as_secs() / 3600
        };
        let hours = [(5, 1), (5, 10), (5, 10), (22, 60)].map(|(free, repository)| hours_after(free, repository));
        assert_eq!(hours, [24, 12, 6, 24]);
    }
}
