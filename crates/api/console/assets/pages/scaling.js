// A cluster's serverless capacity and its reader autoscaling.

/**
 * @import { Action } from "../dialog.js"
 * @import { View } from "../dom.js"
 * @import { Autoscaling, AutoscalingPolicy, Capacity, Cluster, InstanceCapacity, Status, TargetTracking } from "../types"
 */

import { attempt, query } from "../api.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { MISSING, acu, capitalized, instanceName, local, number, period, withUnit } from "../format.js";
import { metricChart, missingHosts, readMetrics, timeRange } from "../history.js";
import { badge, card, empty, labelled, notice, orFailure, prose, table } from "../widgets.js";
import { ROLES } from "./metrics.js";

const ACUS = { type: "number", min: 0.5, max: 128, step: 0.5 };
const COUNT = { type: "number", min: 0 };
const OPTIONAL = { type: "number", min: 1, required: false };
const percent = withUnit("%");

/** @param {Cluster} cluster */
export async function scalingPage({ name, status }) {
  // A paused instance has too few samples for a shorter range.
  const range = timeRange(["15m", "1h", "6h", "24h", "7d", "15d"]);
  const queries = ROLES.map((role) => ({ metric: "ServerlessDatabaseCapacity", ...role }));
  const [capacity, history, autoscaling] = await Promise.all([
    attempt(query("GetCapacity", name)),
    attempt(readMetrics(name, range, queries)),
    attempt(query("GetAutoscaling", name)),
  ]);
  const chart = orFailure(history, (read) => {
    const lines = read.series.map((series, index) => ({ ...series, ...queries[index] }));
    return [missingHosts(read), metricChart("Capacity in ACU", range, lines)];
  });
  return () => [
    orFailure(capacity, (described) => capacityCard(name, status, described)),
    card("Capacity in ACU", range.chooser, chart),
    orFailure(autoscaling, (described) => autoscalingCard(name, described)),
  ];
}

/** @type {(cluster: string, status: Status, capacity: Capacity) => View} */
function capacityCard(cluster, status, capacity) {
  const { range, kept_awake_by: reasons } = capacity;
  const controls = [
    actionButton(setCapacity(cluster, range)),
    range && actionButton(disableCapacity(cluster), { text: "Turn off" }),
  ];
  if (!range) return card("Serverless capacity", controls, empty("This cluster's instances have fixed sizes."));
  const unlimited = new Set(capacity.instances.map((instance) => instance.cpu_unlimited_because));
  return card(
    "Serverless capacity",
    [capacity.is_paused && badge("auto-paused"), controls],
    labelled("facts", {
      Range: `${range.min_acu}–${acu(range.max_acu)}`,
      Pauses: range.pause_after_seconds ? `After ${period(range.pause_after_seconds)} without activity` : "Never",
      Clients: number(capacity.clients),
      Backends: number(capacity.backends),
      "ACU-seconds today (UTC)": capacity.acu_seconds_today.toLocaleString("en"),
    }),
    notice(
      "info",
      reasons.length > 0 && `The cluster is kept awake by ${reasons.join("; ")}.`,
      ...[...unlimited].map((reason) => reason && `Only memory scales: ${reason}.`),
    ),
    instanceTable(status, capacity.instances),
  );
}

/** @type {(status: Status, instances: InstanceCapacity[]) => View} */
function instanceTable(status, instances) {
  return table(instances, "This cluster has no instances.", [
    ["Instance", (instance) => instanceName(status, instance.name)],
    ["Role", (instance) => (instance.is_writer ? "Writer" : "Reader")],
    ["Capacity", (instance) => h("b", {}, instance.acu === null ? (instance.class ?? MISSING) : acu(instance.acu)), "number"],
    ["CPU limit", (instance) => number(instance.cpu_limit), "number"],
    ["Reason", (instance) => prose(instance.reason ?? MISSING), "wide"],
  ]);
}

/** @type {(cluster: string, autoscaling: Autoscaling) => View} */
function autoscalingCard(cluster, autoscaling) {
  const { policy, draining_reader: draining, waits_because: obstacle } = autoscaling;
  const controls = [
    actionButton(setAutoscaling(cluster, policy)),
    policy && actionButton(disableAutoscaling(cluster), { text: "Turn off" }),
  ];
  if (!policy) return card("Reader autoscaling", controls, empty("Readers are added and removed only on request."));
  return card(
    "Reader autoscaling",
    controls,
    labelled("facts", {
      Range: `${policy.min_readers}–${policy.max_readers} readers`,
      Readers: autoscaling.readers,
      "Added automatically": autoscaling.added_readers.join(", ") || "None",
      ...(policy.cpu && { CPU: `${percent(autoscaling.average_cpu_percent)} (target ${policy.cpu.target}%)` }),
      ...(policy.connections && {
        Connections: `${number(autoscaling.average_connections)} (target ${policy.connections.target})`,
      }),
    }),
    notice(
      "info",
      obstacle && `${capitalized(obstacle)}.`,
      draining && `${draining} is removed once its sessions have left.`,
      policy.is_scale_out_suspended && "Scaling out is suspended.",
      policy.is_scale_in_suspended && "Scaling in is suspended.",
    ),
    table(autoscaling.activities.toReversed(), "Autoscaling has not added or removed a reader recently.", [
      ["Time", ({ time }) => local(time)],
      ["Activity", ({ message }) => prose(message), "wide"],
    ]),
  );
}

/** @type {(cluster: string, range: Capacity["range"]) => Action} */
function setCapacity(cluster, range) {
  return {
    title: "Set capacity",
    cluster,
    fields: [
      { name: "min", label: "Minimum in ACU (2 GiB each)", value: `${range?.min_acu ?? 0.5}`, attributes: ACUS },
      { name: "max", label: "Maximum in ACU", value: `${range?.max_acu ?? 2}`, attributes: ACUS },
      {
        name: "idle",
        label: "Idle seconds before a pause (empty for never)",
        value: `${range?.pause_after_seconds ?? ""}`,
        attributes: OPTIONAL,
      },
    ],
    effect: "Each instance without a fixed class follows its load within this range. No server is restarted.",
    request: (values) => {
      const { min, max, idle } = numbers(values);
      return {
        operation: "SetCapacity",
        input: { range: { min_acu: min, max_acu: max, pause_after_seconds: idle || null } },
        command: ["capacity", `${min}-${max}`, "--pause-after", idle ? period(idle) : "never"],
      };
    },
  };
}

/** @type {(cluster: string) => Action} */
function disableCapacity(cluster) {
  return {
    title: "Turn serverless off",
    cluster,
    effect: "The cluster no longer pauses. No server is restarted.",
    request: () => ({ operation: "SetCapacity", input: { range: null }, command: ["capacity", "off"] }),
  };
}

/** @type {(cluster: string, policy: AutoscalingPolicy | null) => Action} */
function setAutoscaling(cluster, policy) {
  const present = policy?.cpu ?? policy?.connections;
  return {
    title: "Set autoscaling",
    cluster,
    fields: [
      { name: "min", label: "Minimum readers", value: `${policy?.min_readers ?? 1}`, attributes: COUNT },
      { name: "max", label: "Maximum readers", value: `${policy?.max_readers ?? 3}`, attributes: COUNT },
      {
        name: "cpu",
        label: "Target CPU in percent (optional)",
        value: `${policy ? (policy.cpu?.target ?? "") : 60}`,
        attributes: { ...OPTIONAL, step: "any" },
      },
      {
        name: "connections",
        label: "Target connections per reader (optional)",
        value: `${policy?.connections?.target ?? ""}`,
        attributes: OPTIONAL,
      },
      {
        name: "scaleOut",
        label: "The targets' scale-out cooldown in seconds",
        value: `${present?.scale_out_cooldown_seconds ?? 60}`,
        attributes: COUNT,
      },
      {
        name: "scaleIn",
        label: "The targets' scale-in cooldown in seconds",
        value: `${present?.scale_in_cooldown_seconds ?? 300}`,
        attributes: COUNT,
      },
    ],
    effect: "This replaces the whole policy, and ends any suspension. Only readers that autoscaling has added are removed.",
    request: autoscalingRequest,
  };
}

/** @type {Action["request"]} */
function autoscalingRequest(values) {
  const { min, max, cpu, connections, scaleOut, scaleIn } = numbers(values);
  const cooldowns = { scale_out_cooldown_seconds: scaleOut, scale_in_cooldown_seconds: scaleIn };
  /** @type {(target: number) => TargetTracking | null} */
  const tracking = (target) => (target ? { target, ...cooldowns, is_scale_in_disabled: false } : null);
  /** @type {AutoscalingPolicy} */
  const policy = {
    min_readers: min,
    max_readers: max,
    cpu: tracking(cpu),
    connections: tracking(connections),
    is_scale_in_suspended: false,
    is_scale_out_suspended: false,
  };
  const options = Object.entries({ cpu, connections }).flatMap(([name, target]) => (target ? [`--${name}`, `${target}`] : []));
  if (options.length > 0) options.push("--scale-out-cooldown", period(scaleOut), "--scale-in-cooldown", period(scaleIn));
  return { operation: "SetAutoscaling", input: { policy }, command: ["reader", "autoscale", `${min}-${max}`, ...options] };
}

/** @type {(cluster: string) => Action} */
function disableAutoscaling(cluster) {
  return {
    title: "Turn autoscaling off",
    cluster,
    request: () => ({ operation: "SetAutoscaling", input: { policy: null }, command: ["reader", "autoscale", "off"] }),
  };
}

/** The values of a form's numeric fields. An empty one is 0. @param {Record<string, string>} values */
function numbers(values) {
  return Object.fromEntries(Object.entries(values).map(([name, text]) => [name, Number(text)]));
}
