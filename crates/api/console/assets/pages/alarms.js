// The alarms of one cluster, or of all.

/**
 * @import { Action } from "../dialog.js"
 * @import { Alarm, Cluster, Condition } from "../types"
 */

import { query } from "../api.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { MISSING, count, label, local, period } from "../format.js";
import { badge, card, heading, muted, prose, search, table } from "../widgets.js";
import { METRICS } from "./metrics.js";

/** The states in the order of their urgency. @type {Record<string, string>} */
const STATES = { alarm: "Alarm", ok: "OK", "insufficient-data": "No data" };

/** @param {Cluster | null} cluster */
export async function alarmsPage(cluster) {
  const listed = await query("ListAlarms", cluster?.name ?? null);
  const alarms = Object.keys(STATES).flatMap((state) => listed.filter((alarm) => alarm.state === state));
  const title = `${alarms.filter((alarm) => alarm.state === "alarm").length} of ${count(alarms.length, "alarm")} firing`;
  return () => {
    const filter = search();
    const matching = alarms.filter((alarm) =>
      filter.admits(alarm.name, alarm.cluster ?? "", alarm.definition.condition.query.metric),
    );
    const list = table(matching, "No alarm matches.", [
      ["State", ({ state }) => badge(state, STATES[state])],
      ["Alarm", summary, "wide"],
      ["Condition", ({ definition }) => conditionOf(definition.condition)],
      ["Since", ({ history }) => history.map(({ time }) => local(time)).at(-1) ?? MISSING],
      ["Actions", buttons, "actions"],
    ]);
    return [!cluster && heading("Alarms"), card(title, [filter.input, cluster && actionButton(setAlarm(cluster.name))], list)];
  };
}

/** @param {Alarm} alarm */
function summary({ name, cluster, is_default, state, definition, history }) {
  const tags = [!is_default && cluster, definition.is_muted && "muted"].map((text) => text && h("span.tag", {}, text));
  return [
    h("b", {}, name),
    " ",
    tags,
    h("p.muted", {}, prose(definition.description), " ", state === "alarm" && history.at(-1)?.reason),
  ];
}

/** @param {Condition} condition */
function conditionOf({ query, comparison, threshold, periods, breaching_periods }) {
  return [
    h("p", {}, `${query.metric} ${comparison.replace("-", " ")} ${threshold.toLocaleString("en")}`),
    muted(
      `${label(query.statistic)} in ${breaching_periods ?? periods} of ${count(periods, "period")} of ${period(query.period_seconds)}`,
    ),
  ];
}

/** @param {Alarm} alarm */
function buttons(alarm) {
  return [
    !alarm.is_default && actionButton(removeAlarm(alarm), { text: "Remove", kind: "quiet" }),
    actionButton(toggleMute(alarm), { text: alarm.definition.is_muted ? "Unmute" : "Mute", kind: "quiet" }),
  ];
}

/** @type {(alarm: Alarm) => Action} */
const toggleMute = ({ name, cluster, definition: { is_muted } }) => ({
  title: is_muted ? "Unmute alarm" : "Mute alarm",
  cluster,
  effect: is_muted ? "It notifies its destinations again." : "It is still evaluated, but sends no notifications.",
  request: () => ({
    operation: "EnableAlarmActions",
    input: { names: [name], is_enabled: is_muted },
    command: ["alarm", is_muted ? "unmute" : "mute", name],
  }),
});

/** @type {(alarm: Alarm) => Action} */
const removeAlarm = ({ name, cluster }) => ({
  title: "Remove alarm",
  cluster,
  effect: "Its definition and its history are deleted.",
  request: () => ({ operation: "RemoveAlarms", input: { names: [name] }, command: ["alarm", "remove", name] }),
});

/** @type {(cluster: string) => Action} */
const setAlarm = (cluster) => ({
  title: "Set alarm",
  cluster,
  fields: [
    { name: "name", label: "Name" },
    {
      name: "metric",
      label: "Metric",
      choices: [...Object.keys(METRICS), "ServerlessDatabaseCapacity", "ACUUtilization"].map((metric) => [metric]),
    },
    { name: "comparison", label: "Fires when its average is", choices: [["above"], ["below"]] },
    { name: "threshold", label: "Threshold (sizes in bytes, times in ms)", attributes: { type: "number", step: "any", min: 0 } },
    { name: "minutes", label: "For this many minutes", value: "5", attributes: { type: "number", min: 1 } },
    { name: "url", label: "URL to notify (optional)", attributes: { required: false } },
  ],
  effect: "An alarm with the same name is replaced.",
  request: ({ name, metric, comparison, threshold, minutes, url }) => {
    // This is also the default of the command line.
    const subject = metric === "AuroraReplicaLag" ? "readers" : "writer";
    const condition = {
      query: { metric, subject, period_seconds: 60 },
      comparison,
      threshold: Number(threshold),
      periods: Number(minutes),
    };
    return {
      operation: "SetAlarm",
      input: { name, definition: { condition, targets: url ? { alarm: [url], ok: [url] } : {} } },
      command: [
        "alarm",
        "set",
        name,
        metric,
        `--${comparison}`,
        threshold,
        "--periods",
        minutes,
        ...(url ? ["--notify", url] : []),
      ],
    };
  },
});
