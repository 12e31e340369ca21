//! A storage node tells the control process that it is there.

use std::path::Path;
use std::time::{Duration, Instant};

use cluster_records::layout::Layout;
use cluster_records::locations;
use io::DiskSpace;
use metadata_store::message::{Heartbeat, VolumeEncryption};
use storage_node::StorageConfig;
use storage_node::load::{LOAD, SyncTimes};
use storage_node::reencryption::{self, EncryptionProgress};

/// How often. The control process calls a node away that it has not heard of for four times as long.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause after a heartbeat that was not delivered. A node often starts before the control process listens.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Tells it for ever. A control process that is away hears the next one.
pub async fn run(layout: Layout, config: StorageConfig) {
    let mut sync_times = SyncTimes::default();
    let control = layout.control();
    let mut location = None;
    loop {
        // A node that is being removed keeps the location that it had.
        match locations::load(&layout, &config.name) {
            Ok(current) => location = current.or(location),
            Err(error) => tracing::warn!(error = format!("{error:#}"), "storage.locate"),
        }
        let sync_time = sync_times.look(&LOAD, Instant::now());
        let (disk_used_bytes, disk_total_bytes) = disk(&config.directory);
        let heartbeat = Heartbeat {
            name: config.name.clone(),
            zone: config.zone.clone(),
            address: config.listen.clone(),
            location: location.clone(),
            disk_used_bytes,
            disk_total_bytes,
            held_bytes: LOAD.held_bytes(),
            encryption: reencryption::progress().into_iter().map(report).collect(),
            sync_us: sync_time.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX)),
        };
        let delivered = control.heartbeat(heartbeat).await;
        let delivered = delivered.inspect_err(|error| tracing::debug!(%error, "control.heartbeat"));
        tokio::time::sleep(delivered.map_or(RETRY_PAUSE, |()| PAUSE)).await;
    }
}

fn report(progress: EncryptionProgress) -> VolumeEncryption {
    VolumeEncryption {
        volume: progress.volume.to_string(),
        active_key: progress.active_key.to_string(),
        total_bytes: progress.total_bytes,
        pending_bytes: progress.pending_bytes,
        waiting_for: progress.waiting_for,
    }
}

/// Used and all bytes of the disk that a folder is on; zeros if it does not say.
fn disk(folder: &Path) -> (u64, u64) {
    DiskSpace::of(folder).map_or((0, 0), |disk| {
        (disk.total_bytes.saturating_sub(disk.free_bytes), disk.total_bytes)
    })
}
