// The metric history of a cluster.

/** @import { Cluster } from "../types" */

import { h } from "../dom.js";
import { metricChart, missingHosts, readMetrics, timeRange } from "../history.js";
import { option, setOption } from "../route.js";
import { card, muted, select } from "../widgets.js";

const OF_POSTGRESQL = {
  ParallelQueryLocalPages: "Pages evaluated locally",
  ParallelQueryStoragePages: "Pages evaluated in storage",
};
const OF_INSTANCES = {
  CPUUtilization: "CPU",
  DatabaseConnections: "Connections",
  CommitThroughput: "Commits",
  CommitLatency: "Commit latency",
  WriteThroughput: "WAL written",
  AuroraReplicaLag: "Replica lag",
  ReadIOPS: "Storage reads",
  ReadLatency: "Read latency",
  BufferCacheHitRatio: "Buffer cache hits",
  FreeableMemory: "Available memory",
  FreeLocalStorage: "Free space on the host",
  ...OF_POSTGRESQL,
};
/** The title of each charted metric, by its name in CloudWatch. */
export const METRICS = {
  ...OF_INSTANCES,
  VolumeBytesUsed: "Volume size",
  HostCPUUtilization: "Host CPU",
  StorageDiskUtilization: "Storage disks used",
};
/** The lines of a chart of an instance's metric. */
export const ROLES = [
  { name: "Writer", subject: "writer" },
  { name: "Readers (mean)", subject: "readers" },
];

/** @param {Cluster} cluster */
export async function metricsPage({ name, engine, status }) {
  const range = timeRange(["5m", "15m", "1h", "6h", "24h", "7d", "15d"], "15m");
  const instance = option("instance") ?? "";
  const subjects = instance ? [{ name: instance, subject: { instance } }] : ROLES;
  const shown = Object.entries(METRICS).filter(([metric]) => engine === "postgresql" || !(metric in OF_POSTGRESQL));
  const queries = shown.flatMap(([metric, title]) =>
    metric in OF_INSTANCES ? subjects.map((subject) => ({ metric, ...subject })) : [{ metric, name: title }],
  );
  const history = await readMetrics(name, range, queries);
  const lines = history.series.map((series, index) => ({ ...series, ...queries[index] }));
  const charts = shown.map(([metric, title]) => {
    const own = lines.filter((line) => line.metric === metric);
    return card(title, muted(metric), metricChart(title, range, own));
  });
  const instances = [["", "Writer and readers"], ...status.instances.map(({ name, identifier }) => [name, identifier ?? name])];
  return () => [
    h(
      "div.heading",
      {},
      select("Instance", instances, instance, (value) => setOption("instance", value)),
      range.chooser,
    ),
    missingHosts(history),
    h("div.columns", {}, charts),
  ];
}
