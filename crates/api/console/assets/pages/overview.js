// The first tab of a cluster: its current figures, its topology and its load.

/** @import { Cluster } from "../types" */

import { ApiError, attempt, query } from "../api.js";
import { h } from "../dom.js";
import { latest, loadChart, metricChart, readLoad, readMetrics, timeRange } from "../history.js";
import { clusterLink } from "../route.js";
import { card, labelled, notice, orFailure } from "../widgets.js";
import { replicationSlots } from "./slots.js";
import { topology } from "./topology.js";

const FIGURES = [
  { title: "Commits", metric: "CommitThroughput", subject: "writer" },
  { title: "Commit latency", metric: "CommitLatency", subject: "writer" },
  { title: "Writer connections", metric: "DatabaseConnections", subject: "writer" },
  { title: "Writer CPU", metric: "CPUUtilization", subject: "writer" },
  { title: "Host CPU", metric: "HostCPUUtilization" },
  { title: "Disk used", metric: "StorageDiskUtilization" },
  { title: "Replica lag", metric: "AuroraReplicaLagMaximum" },
  { title: "Volume size", metric: "VolumeBytesUsed" },
];

/** @param {Cluster} cluster */
export async function overviewPage(cluster) {
  const [{ name }, range] = [cluster, timeRange(["5m"])];
  const [metrics, load, alarms] = await Promise.all([
    attempt(readMetrics(name, range, FIGURES)),
    attempt(readLoad(name, range, { limit: 4 })),
    attempt(query("ListAlarms", name)),
  ]);
  const figures =
    metrics instanceof ApiError ? [] : metrics.series.map((series, index) => [FIGURES[index].title, latest(series, range)]);
  const commits = orFailure(metrics, ({ series }) => metricChart("Commits", range, [{ ...series[0], name: "Writer" }]));
  return () => [
    orFailure(alarms, (all) =>
      notice("bad", ...all.map((alarm) => alarm.state === "alarm" && `Alarm: ${alarm.name}. ${alarm.definition.description}`)),
    ),
    labelled("figures", Object.fromEntries(figures)),
    topology(cluster),
    replicationSlots(cluster),
    h(
      "div.columns",
      {},
      card(
        "Active sessions by wait event",
        h("a", { href: clusterLink(name, "performance") }, "Top queries"),
        orFailure(load, loadChart),
      ),
      card("Commits", h("a", { href: clusterLink(name, "metrics") }, "All metrics"), commits),
    ),
  ];
}
