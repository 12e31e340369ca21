// The regions of a cluster's global database.

/**
 * @import { Action } from "../dialog.js"
 * @import { View } from "../dom.js"
 * @import { Cluster, GlobalDatabase, Region } from "../types"
 */

import { attempt } from "../api.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { MISSING, bytes, label, local, milliseconds, period } from "../format.js";
import { metricChart, missingHosts, readMetrics, timeRange } from "../history.js";
import { badge, card, empty, labelled, muted, notice, orFailure, prose, table } from "../widgets.js";

const LAGS = [
  { name: "Replication lag", metric: "AuroraGlobalDBReplicationLag" },
  { name: "RPO lag", metric: "AuroraGlobalDBRPOLag" },
];

/** @param {Cluster} cluster */
export async function regionsPage({ name, status: { global: database } }) {
  if (!database) {
    const text = `This cluster is in one region. \`borealis global invite REGION --cluster ${name}\` adds another one.`;
    return () => card("Global database", null, empty(text));
  }
  const range = timeRange(["5m", "15m", "1h", "6h", "24h", "7d", "15d"], "15m");
  const chart = orFailure(await attempt(readMetrics(name, range, LAGS)), (read) => {
    const lines = read.series.map((series, index) => ({ ...series, ...LAGS[index] }));
    return [missingHosts(read), metricChart("Lag", range, lines)];
  });
  return () => [databaseCard(name, database), card("Lag", range.chooser, chart)];
}

/** @type {(cluster: string, database: GlobalDatabase) => View} */
function databaseCard(cluster, database) {
  const { pending, surplus, regions, rpo_seconds: rpo } = database;
  const isSwitching = pending?.is_failover === false || regions.some(({ state }) => state === "handing-over");
  return card(
    "Global database",
    [isSwitching && actionButton(cancelSwitchover(cluster)), actionButton(setRpo(cluster, rpo))],
    labelled("facts", {
      Name: database.name,
      "This region": database.region,
      RPO: rpo ? period(rpo) : "Off",
      "Deletion protection": database.has_deletion_protection ? "On" : "Off",
    }),
    notice(
      "info",
      pending && `A ${pending.is_failover ? "failover" : "switchover"} to ${pending.to} is in progress.`,
      surplus && `The clone ${surplus.cluster} has the commits after ${surplus.after_lsn}, which a failover has left out.`,
    ),
    table(regions, "There are no regions.", [
      ["Region", ({ name }) => h("b", {}, name)],
      ["Role", ({ role }) => label(role)],
      ["Cluster", (region) => region.cluster],
      ["State", regionState, "wide"],
      ["Lag", (region) => milliseconds(region.lag_ms), "number"],
      ["Durable LSN", (region) => region.durable_lsn ?? MISSING],
      ["", (region) => regionActions(cluster, region, regions.length === 1), "actions"],
    ]),
  );
}

/** @param {Region} region */
function regionState({ state, transfer, problem }) {
  return [
    badge(state),
    transfer && muted(` ${bytes(transfer.bytes)} of about ${bytes(transfer.bytes_expected)}`),
    problem && muted(" ", prose(problem)),
  ];
}

/** @type {(cluster: string, region: Region, isLast: boolean) => View} */
function regionActions(cluster, { name, role }, isLast) {
  const removal = actionButton(removeRegion(cluster, name), { text: "Remove", kind: "quiet" });
  if (role === "primary") return isLast && removal;
  return [
    actionButton(switchOver(cluster, name), { text: "Switch over", kind: "quiet" }),
    actionButton(failOver(cluster, name), { text: "Fail over", kind: "quiet" }),
    removal,
  ];
}

/** @param {{ primary: string, lsn: string | null, time: string | null }} result */
function promoted({ primary, lsn, time }) {
  return `${primary} is the primary region${lsn ? `, with all commits up to ${lsn}` : ""}${time ? ` (${local(time)})` : ""}.`;
}

/** @type {(cluster: string, region: string) => Action} */
const switchOver = (cluster, region) => ({
  title: `Switch over to ${region}`,
  cluster,
  request: () => ({ operation: "SwitchOverToRegion", input: { region }, command: ["global", "switchover", region] }),
  outcome: promoted,
});

/** @type {(cluster: string) => Action} */
const cancelSwitchover = (cluster) => ({
  title: "Cancel switchover",
  cluster,
  request: () => ({ operation: "CancelSwitchover", command: ["global", "switchover", "--cancel"] }),
});

/** @type {(cluster: string, region: string) => Action} */
const failOver = (cluster, region) => ({
  title: `Fail over to ${region}`,
  cluster,
  confirmation: region,
  request: () => ({
    operation: "FailOverToRegion",
    input: { region, allow_data_loss: true },
    command: ["global", "failover", region, "--allow-data-loss"],
  }),
  outcome: promoted,
});

/** @type {(cluster: string, region: string) => Action} */
const removeRegion = (cluster, region) => ({
  title: `Remove ${region}`,
  cluster,
  confirmation: region,
  request: () => ({ operation: "RemoveRegion", input: { region }, command: ["global", "remove", region] }),
});

/** @type {(cluster: string, present: number | null) => Action} */
const setRpo = (cluster, present) => ({
  title: "Set RPO",
  cluster,
  fields: [
    {
      name: "seconds",
      label: "Seconds (empty for off)",
      value: `${present ?? ""}`,
      attributes: { type: "number", min: 1, required: false },
    },
  ],
  request: ({ seconds }) => ({
    operation: "SetRpo",
    input: { seconds: seconds ? Number(seconds) : null },
    command: ["global", "rpo", seconds ? period(Number(seconds)) : "off"],
  }),
});
