// Performance Insights: the load of a cluster over time, and the queries that cause it.

/**
 * @import { View } from "../dom.js"
 * @import { Cluster, Load, LoadGroup } from "../types"
 */

import { color } from "../chart.js";
import { h } from "../dom.js";
import { bytes, label, milliseconds, number } from "../format.js";
import { OTHER_COLOR, colorOrder, loadChart, missingHosts, readLoad, timeRange } from "../history.js";
import { option, setOption } from "../route.js";
import { card, muted, segmented, select, statement, table } from "../widgets.js";

const DIMENSIONS = ["wait", "query", "user", "host", "database"].map((name) => [name, label(name)]);
const ORDERS = Object.entries({ load: "Load", calls: "Calls", reads: "Storage reads", wal: "WAL" });
const QUERIES_SHOWN_MAX = 25;

/** @param {Cluster} cluster */
export async function performancePage({ name, status }) {
  const range = timeRange(["5m", "15m", "1h", "6h", "24h", "7d"]);
  const [by, order, instance] = [option("by") ?? "wait", option("order") ?? "load", option("instance") ?? ""];
  const filter = instance ? { instance } : {};
  const [load, top] = await Promise.all([
    readLoad(name, range, { by, filter, limit: OTHER_COLOR }),
    readLoad(name, range, { by: "query", partition_by: by, filter, order, limit: QUERIES_SHOWN_MAX }),
  ]);
  const instances = [["", "All instances"], ...status.instances.map(({ name, identifier }) => [name, identifier ?? name])];
  const summary = muted(
    `Average active sessions: ${number(load.load)} over this range, and ${number(Math.max(0, ...load.points))} at the peak.`,
  );
  return () => [
    h(
      "div.heading",
      {},
      select("Instance", instances, instance, (value) => setOption("instance", value)),
      range.chooser,
    ),
    missingHosts(load),
    card(
      "Database load",
      segmented("Group by", DIMENSIONS, by, (value) => setOption("by", value)),
      summary,
      loadChart(load, 230),
    ),
    card(
      "Top queries",
      segmented("Order by", ORDERS, order, (value) => setOption("order", value)),
      queryTable(top, load),
    ),
  ];
}

/** @type {(top: Load, charted: Load) => View} */
function queryTable(top, charted) {
  const largest = Math.max(...top.groups.map((group) => group.load));
  const keys = colorOrder(charted).map((group) => group.key);
  return table(top.groups, "No query has run in this range.", [
    ["Load", (group) => [loadBar(group, largest, keys), number(group.load)]],
    ["Query", ({ query }) => statement(query?.text ?? ""), "wide"],
    ["Calls", ({ query }) => number(query?.calls), "number"],
    ["Mean latency", ({ query }) => milliseconds(query?.mean_latency_ms), "number"],
    ["Storage reads", ({ query }) => number(query?.storage_reads), "number"],
    ["WAL", ({ query }) => bytes(query?.wal_bytes), "number"],
  ]);
}

/** A query's load in the colors of the chart. @type {(group: LoadGroup, largest: number, keys: string[]) => View} */
function loadBar(group, largest, keys) {
  const parts = Object.entries(group.partitions).map(([key, load]) => {
    const background = color(keys.includes(key) ? keys.indexOf(key) : OTHER_COLOR);
    return h("i", { title: `${key}: ${number(load)}`, style: `width: ${(100 * load) / largest}%; background: ${background}` });
  });
  return h("span.bar", {}, parts);
}
