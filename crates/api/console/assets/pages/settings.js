// The settings, the registered services, the tags, the engine version and the removal of a cluster.

/**
 * @import { Action, Field } from "../dialog.js"
 * @import { View } from "../dom.js"
 * @import { Cluster, ConfigEntry, EngineUpgrades, RegisteredBucket, RegisteredService } from "../types"
 *
 * @typedef {object} Kind How the values of a setting are edited.
 * @property {Omit<Field, "name">} field
 * @property {(value: any) => string} edit The text of the field for a value.
 * @property {(text: string) => unknown} parse The inverse of `edit`.
 * @property {(value: any) => string} show A value as `borealis config set` accepts it.
 */

import { removeCluster, removeTag, restart, setDeletionProtection, setTag } from "../actions.js";
import { attempt, query, slowQuery } from "../api.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { local, period } from "../format.js";
import { SERVING, badge, card, muted, notice, orFailure, table } from "../widgets.js";

const MIB = 2 ** 20;
const onOrOff = (/** @type {boolean} */ isOn) => (isOn ? "on" : "off");
const listed = (/** @type {string[]} */ items) => items.join(",") || "none";

/** @type {Kind} */
const SWITCH = {
  field: { label: "Value", choices: [["on"], ["off"]] },
  edit: onOrOff,
  parse: (text) => text === "on",
  show: onOrOff,
};
/** @type {Kind} */
const NETWORKS = {
  field: { label: "Networks such as 10.0.0.0/24, separated by commas; inherit for the host's; or none" },
  edit: listed,
  parse: (text) => text.split(/[\s,]+/).filter((item) => item && item !== "none"),
  show: listed,
};
/** @type {Kind} */
const PORT = {
  field: { label: "A port, or auto" },
  edit: (port) => `${port ?? "auto"}`,
  parse: (text) => (text.trim() === "auto" ? null : Number(text) || 0),
  show: (port) => `${port ?? "auto"}`,
};

/** @type {Record<string, { meaning: string, kind: Kind }>} */
const SETTINGS = {
  retention: { meaning: "How far back clones and backtracks can go", kind: amount("Minutes", 60, period) },
  "endpoint-allow": { meaning: "The networks whose clients may log in", kind: NETWORKS },
  "public-access": { meaning: "Admit allowed clients outside the private address ranges", kind: SWITCH },
  "endpoint-port": { meaning: "The port at the addresses of the endpoints and instances", kind: PORT },
  "iam-authentication": { meaning: "Accept IAM tokens for the users that are marked for them", kind: SWITCH },
  "cache-disk": { meaning: "Disk space for each instance's page cache", kind: amount("MiB", MIB, (size) => `${size / MIB}MiB`) },
  pooling: { meaning: "Pool connections when there are more clients than backends", kind: SWITCH },
  "max-client-connections": { meaning: "The connections that the endpoints accept", kind: amount("Connections", 1, String) },
  "reader-fallback": { meaning: "Send readers' clients to the writer while no reader is available", kind: SWITCH },
};
/** @type {Record<string, string>} */
const ACTIVATIONS = {
  immediately: "immediately",
  "instance-restart": "when the instances restart",
  "proxy-restart": "when the proxy restarts",
};

/** @param {Cluster} cluster */
export async function settingsPage(cluster) {
  const { name, state, tags } = cluster;
  const [config, description, status, services, versions] = await Promise.all([
    attempt(query("ListConfig", name)),
    query("DescribeCluster", name, {}),
    slowQuery("GetStatus", name),
    attempt(Promise.all([query("ListModels", name), query("ListFunctions", name), query("ListBuckets", name)])),
    attempt(slowQuery("DescribeEngineUpgrades", name)),
  ]);
  const pending = [...new Set(status.instances.flatMap((instance) => instance.pending_restart ?? []))];
  const restarts = state !== "stopped" && [actionButton(restart(name)), actionButton(restart(name, "proxy"))];
  const tagTable = table(Object.entries(tags), "This cluster has no tags.", [
    ["Key", ([key]) => key],
    ["Value", ([, value]) => value, "wide"],
    ["Actions", ([key]) => actionButton(removeTag(name, key), { text: "Remove", kind: "quiet" }), "actions"],
  ]);
  return () => [
    pending.length > 0 && notice("warning", `These parameters take effect when the instances restart: ${pending.join(", ")}.`),
    card(
      "Configuration",
      restarts,
      orFailure(config, (entries) => settingTable(name, entries)),
    ),
    card("Models, functions and buckets", null, orFailure(services, serviceTable)),
    card(
      "Engine version",
      null,
      orFailure(versions, (found) => versionControls(name, found)),
    ),
    h(
      "div.columns",
      {},
      card("Tags", actionButton(setTag(name)), tagTable),
      removalCard(cluster, description.has_deletion_protection),
    ),
  ];
}

/** A number that is edited in multiples of `unit`. @type {(label: string, unit: number, show: Kind["show"]) => Kind} */
function amount(label, unit, show) {
  const field = { label, attributes: { type: "number", min: 0 } };
  return { field, edit: (value) => `${Math.ceil(value / unit)}`, parse: (text) => Number(text) * unit, show };
}

/** @type {(cluster: string, entries: ConfigEntry[]) => View} */
function settingTable(cluster, entries) {
  const editable = entries.filter(({ key }) => key in SETTINGS);
  return table(editable, "", [
    ["Setting", ({ key }) => h("code", {}, key)],
    ["Value", ({ key, value }) => h("b", {}, SETTINGS[key].kind.show(value))],
    ["Meaning", ({ key }) => SETTINGS[key].meaning, "wide"],
    ["Takes effect", (entry) => muted(ACTIVATIONS[entry.takes_effect])],
    ["Actions", (entry) => actionButton(changeSetting(cluster, entry), { text: "Change", kind: "quiet" }), "actions"],
  ]);
}

/** @type {(cluster: string, entry: ConfigEntry) => Action} */
function changeSetting(cluster, { key, value, takes_effect }) {
  const { field, edit, parse, show } = SETTINGS[key].kind;
  return {
    title: `Change ${key}`,
    cluster,
    fields: [{ ...field, name: "text", value: edit(value) }],
    effect: `The change takes effect ${ACTIVATIONS[takes_effect]}.`,
    request: ({ text }) => ({
      operation: "SetConfig",
      input: { setting: { key, value: parse(text) } },
      command: ["config", "set", key, show(parse(text))],
    }),
  };
}

/** @type {(services: [RegisteredService[], RegisteredService[], RegisteredBucket[]]) => View} */
function serviceTable([models, functions, buckets]) {
  const stores = buckets.map(({ url, endpoint, credentials, is_writable }) => ({
    name: url,
    protocol: is_writable ? "s3, read-write" : "s3, read-only",
    url: endpoint,
    credentials,
  }));
  return table([...models, ...functions, ...stores], "Nothing is registered. Use the commands model, function and bucket.", [
    ["Name in SQL", ({ name }) => h("code", {}, name)],
    ["Protocol", ({ protocol }) => protocol],
    ["Server", ({ url }) => url ?? muted("On each host"), "wide"],
    ["Credentials", ({ credentials }) => credentials],
  ]);
}

/** @type {(cluster: string, versions: EngineUpgrades) => View} */
function versionControls(cluster, { engine_version, targets, previous }) {
  const last = previous[previous.length - 1];
  const kept = last && ` The volume of version ${last.engine_version} is kept, as of ${local(last.upgraded_at)}.`;
  const disabledBecause = targets.length === 0 && "No later major version is installed.";
  const buttons = [true, false].map((isCheck) => actionButton(upgradeEngine(cluster, targets, isCheck), { disabledBecause }));
  /** @type {(title: string, operation: string, flag: string) => View} */
  const destructive = (title, operation, flag) => {
    const request = () => ({ operation, command: ["upgrade", flag] });
    return actionButton({ title, cluster, confirmation: cluster, request }, { kind: "danger" });
  };
  const rollBack = last && destructive("Roll back the upgrade", "RollBackEngineUpgrade", "--rollback");
  const discard = last && destructive("Discard previous volumes", "DiscardPreviousVolumes", "--discard-previous");
  return [h("p", {}, `The cluster runs version ${engine_version}.`, kept), h("div.controls", {}, buttons, rollBack, discard)];
}

/** @type {(cluster: string, targets: string[], isCheck: boolean) => Action} */
function upgradeEngine(cluster, targets, isCheck) {
  return {
    title: isCheck ? "Rehearse an upgrade" : "Upgrade",
    cluster,
    fields: [{ name: "version", label: "Major version", choices: targets.map((version) => [version]) }],
    request: ({ version }) => ({
      operation: "UpgradeEngine",
      input: { engine_version: version, is_check: isCheck },
      command: ["upgrade", "--engine-version", version, ...(isCheck ? ["--check"] : [])],
    }),
    outcome: ({ engine_version, notices }) =>
      [`${cluster} ${isCheck ? "can be" : "is"} upgraded to version ${engine_version}.`, ...notices].join(" "),
  };
}

/** @type {(cluster: Cluster, isProtected: boolean) => View} */
function removalCard({ name, state }, isProtected) {
  const obstacle = isProtected
    ? "A protected cluster cannot be removed."
    : SERVING.includes(state) && "Stop the cluster before you remove it.";
  const buttons = [
    actionButton(setDeletionProtection(name, !isProtected)),
    actionButton(removeCluster(name), { kind: "danger", disabledBecause: obstacle }),
  ];
  return card(
    "Deletion protection",
    isProtected ? badge("ok", "On") : badge("off"),
    h("p", {}, "Removing a cluster deletes its data permanently. ", obstacle),
    h("div.controls", {}, buttons),
  );
}
