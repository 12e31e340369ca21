//! `borealis storage usage`.

use control_api::storage::{ClusterUsage, StorageUsage};
use units::ByteCount;

use crate::output;

pub(super) const HELP: &str = "\
`size` is that of the tables and indexes. The other columns are estimates of the compressed layer files on all storage nodes
together. Data that clusters share counts for the oldest of them.

  live         The current data.
  history      Older versions within the retention period, and the timelines that backtracks and upgrades have left.
  backup       Older versions that the backup has not uploaded yet.
  replication  Older versions that a reader, a replication slot or another region holds.
  clones       Data that only the cluster's clones still need.
  reclaimable  Data that nothing needs, and that compaction frees.";

pub(super) fn table(usage: &StorageUsage) -> String {
    let heading = [
        "cluster",
        "size",
        "live",
        "history",
        "backup",
        "replication",
        "clones",
        "reclaimable",
    ];
    let rows = output::table(heading, usage.clusters.iter().map(row));
    let journals = ByteCount(usage.journal_bytes);
    format!("{rows}\nthe journals take another {journals}, and have the changes that are in no layer file yet\n")
}

fn row(cluster: &ClusterUsage) -> [String; 8] {
    let size = |bytes| match bytes {
        0 => "0".to_owned(),
        _ => ByteCount(bytes).to_string(),
    };
    [
        cluster.name.clone(),
        cluster.size_bytes.map_or("-".to_owned(), size),
        size(cluster.live_bytes),
        size(cluster.history_bytes),
        size(cluster.backup_bytes),
        size(cluster.replication_bytes),
        size(cluster.clone_bytes),
        size(cluster.reclaimable_bytes),
    ]
}
