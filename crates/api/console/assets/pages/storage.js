// What a cluster's space on the storage nodes is used for.

/** @import { Cluster, ClusterUsage } from "../types" */

import { slowQuery } from "../api.js";
import { bytes } from "../format.js";
import { card, muted, notice, table } from "../widgets.js";

/** @type {[title: string, field: keyof ClusterUsage, meaning: string][]} */
const USES = [
  ["Live data", "live_bytes", "The current tables and indexes."],
  ["History", "history_bytes", "Older versions within the retention period, and abandoned timelines."],
  ["Backup", "backup_bytes", "Older versions that the backup has not uploaded yet."],
  ["Replication", "replication_bytes", "Older versions that a reader, a replication slot or another region holds."],
  ["Clones", "clone_bytes", "Data that only clones still need."],
  ["Reclaimable", "reclaimable_bytes", "Data that nothing needs, and that compaction frees."],
];

/** @param {Cluster} cluster */
export async function storagePage({ name }) {
  const { clusters, journal_bytes, missing_nodes } = await slowQuery("MeasureStorageUsage", name);
  const rows = clusters.flatMap((usage) => USES.map(([title, field, meaning]) => ({ title, size: usage[field], meaning })));
  return () =>
    card(
      "Disk space",
      muted("Estimated, on all storage nodes together"),
      table(rows, "The cluster has no volume yet.", [
        ["Use", (row) => row.title],
        ["Size", (row) => bytes(row.size), "number"],
        ["Meaning", (row) => row.meaning, "wide"],
      ]),
      muted(`Data that is shared with an older cluster counts there. The journals of all clusters take ${bytes(journal_bytes)}.`),
      notice("warning", missing_nodes.length > 0 && `Not included: ${missing_nodes.join(", ")}.`),
    );
}
