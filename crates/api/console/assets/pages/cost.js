// What the metered usage would cost with Aurora Standard and with I/O-Optimized.

/**
 * @import { View } from "../dom.js"
 * @import { Cluster, ClusterCost } from "../types"
 * @typedef {(amount: number) => string} Money
 */

import { h } from "../dom.js";
import { bytes, number } from "../format.js";
import { missingHosts, timeRange } from "../history.js";
import { clusterLink } from "../route.js";
import { badge, card, heading, labelled, muted, prose, statement, table } from "../widgets.js";

const TITLES = { standard: "Standard", io_optimized: "I/O-Optimized" };

/** @param {Cluster | null} cluster */
export async function costPage(cluster) {
  const range = timeRange(["24h", "7d", "30d"], "30d");
  const report = await range.query("GetCost", cluster?.name ?? null, { start: range.bounds.start });
  /** @type {Money} */
  const money = (amount) => {
    const digits = 0 < amount && amount < 1 ? 4 : 2;
    return `${amount.toLocaleString("en", { minimumFractionDigits: digits, maximumFractionDigits: digits })} ${report.currency}`;
  };
  const remark = `What this usage would cost on Aurora at the prices in \`${report.prices_file}\`. A month is extrapolated from the metered time.`;
  return () => [
    !cluster && heading("Cost"),
    h("div.heading", {}, muted(prose(remark)), range.chooser),
    missingHosts(report),
    cluster ? report.clusters.map((cost) => details(cost, money)) : comparison(report.clusters, money),
  ];
}

/** @type {(costs: ClusterCost[], money: Money) => View} */
function comparison(costs, money) {
  const total = (/** @type {ClusterCost["cheaper"] | null} */ type) =>
    money(costs.reduce((sum, cost) => sum + cost[type ?? cost.cheaper].monthly, 0));
  const figures = {
    "A month with Standard": total("standard"),
    "A month with I/O-Optimized": total("io_optimized"),
    "With the cheaper one for each cluster": total(null),
  };
  const list = table(costs, "Nothing has been metered in this range.", [
    ["Cluster", ({ cluster }) => h("a", { href: clusterLink(cluster, "cost") }, cluster), "wide"],
    ["Metered", ({ usage }) => `${number(usage.hours)} h`, "number"],
    ["ACU-seconds", ({ usage }) => number(usage.acu_seconds), "number"],
    ["Storage", ({ usage }) => bytes(usage.storage_bytes), "number"],
    ["I/Os", ({ usage }) => number(usage.read_ios + usage.write_ios), "number"],
    ["Standard, a month", (cost) => money(cost.standard.monthly), "number"],
    ["I/O-Optimized, a month", (cost) => money(cost.io_optimized.monthly), "number"],
    ["Cheaper", ({ cheaper }) => badge("ok", TITLES[cheaper])],
  ]);
  return [labelled("figures", figures), card("By cluster", null, list)];
}

/** @type {(cost: ClusterCost, money: Money) => View} */
function details(cost, money) {
  const { hours, acu_seconds, storage_bytes, read_ios, write_ios } = cost.usage;
  const configurations = table(/** @type {ClusterCost["cheaper"][]} */ (Object.keys(TITLES)), "", [
    ["Configuration", (type) => [TITLES[type], " ", type === cost.cheaper && badge("ok", "Cheaper")], "wide"],
    ["Instances", (type) => money(cost[type].instances), "number"],
    ["Serverless", (type) => money(cost[type].serverless), "number"],
    ["Storage", (type) => money(cost[type].storage), "number"],
    ["I/O", (type) => money(cost[type].io), "number"],
    ["Total", (type) => money(cost[type].total), "number"],
    ["A month", (type) => h("b", {}, money(cost[type].monthly)), "number"],
  ]);
  const queries = table(cost.queries, "No query has caused I/O in this range.", [
    ["Query", ({ text }) => statement(text), "wide"],
    ["Read I/Os", (query) => number(query.read_ios), "number"],
    ["Write I/Os", (query) => number(query.write_ios), "number"],
    [TITLES.standard, (query) => money(query.standard), "number"],
    [TITLES.io_optimized, (query) => money(query.io_optimized), "number"],
  ]);
  return [
    labelled("figures", {
      Metered: `${number(hours)} h`,
      "ACU-seconds": number(acu_seconds),
      Storage: bytes(storage_bytes),
      "Read I/Os": number(read_ios),
      "Write I/Os": number(write_ios),
    }),
    card("By configuration", null, configurations),
    card("By query", null, queries),
  ];
}
