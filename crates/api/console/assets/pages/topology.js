// The diagram of a cluster: its instances above the volume, and the zones, hosts, storage nodes and segments below it.

/**
 * @import { View } from "../dom.js"
 * @import { Cluster, Host, Instance, Segment, StorageNode } from "../types"
 */

import { removeReader, restart, start } from "../actions.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { acu, count, label, milliseconds } from "../format.js";
import { badge, card, muted, notice } from "../widgets.js";

const ZONES = ["a", "b", "c"];
/** A node shows this many segments, beginning with those that are out of the quorum. */
const SEGMENTS_SHOWN_MAX = 48;
const LEGEND = { full: "Full segment", tail: "Tail segment (log only)", excluded: "Out of the quorum" };

/** @param {Cluster} cluster */
export function topology(cluster) {
  const { instances, volume, fault_tolerance: tolerance } = cluster.status;
  const legend = Object.entries(LEGEND).map(([kind, text]) => h("li", {}, h("span.segment", { class: kind }), text));
  const ordered = ["writer", "reader"].flatMap((role) => instances.filter((instance) => instance.role === role));
  const moves = (volume?.changes ?? []).map(
    (move) => `A segment of group ${move.group} is moving from ${move.leaving} to ${move.joining}: ${move.activity}.`,
  );
  const diagram = [
    h(
      "div.instances",
      {},
      ordered.map((instance) => instanceBox(cluster, instance)),
    ),
    volumeBar(cluster),
    h(
      "div.zones",
      {},
      ZONES.map((zone) => zoneBox(cluster, zone)),
    ),
  ];
  return card(
    "Topology",
    h("ul.legend", {}, legend),
    h("div", {}, diagram),
    notice("info", ...moves),
    notice("warning", volume?.quorum.hint),
    tolerance && muted(`Fault tolerance: ${tolerance.summary}.`),
  );
}

/** @type {(cluster: Cluster, instance: Instance) => View} */
function instanceBox(cluster, instance) {
  const name = instance.identifier ?? instance.name;
  const { role, host, state, lag_ms: lag, failure, refused_record, capacity, is_receiver } = instance;
  const zone = cluster.status.hosts?.find((listed) => listed.name === host)?.zone;
  const details = [
    is_receiver ? "Receiver" : role && label(role),
    instance.identifier && instance.name,
    capacity?.acu != null && acu(capacity.acu),
    zone && `${host} in zone ${zone}`,
    role === "reader" && lag !== null && `lag ${milliseconds(lag)}`,
  ];
  const buttons = cluster.state !== "stopped" && [
    startButton(cluster, { name, state }) || actionButton(restart(cluster.name, name), { text: "Restart", kind: "quiet" }),
    role === "reader" && actionButton(removeReader(cluster.name, name), { text: "Remove", kind: "quiet" }),
  ];
  return h(
    "div.instance",
    { key: name, class: role, role: "group", "aria-label": name },
    h("div.heading", {}, h("b", {}, name), badge(state)),
    h("div.heading", {}, muted(details.filter(Boolean).join(" · ")), h("div.controls", {}, buttons)),
    notice("bad", failure ?? refused_record),
    notice("warning", ...(instance.tables_at_risk ?? [])),
  );
}

/** @param {Cluster} cluster */
function volumeBar({ status: { volume }, segments }) {
  if (!volume) return null;
  const voting = segments.filter((segment) => segment.is_voting);
  const details = [
    count(volume.groups, "protection group"),
    `${voting.length} of ${segments.length} segments`,
    volume.durable_lsn && `durable to ${volume.durable_lsn}`,
    volume.async_commit_window_ms && `relaxed durability (${volume.async_commit_window_ms} ms loss window)`,
  ];
  const quorum = badge(volume.quorum.write, volume.quorum.write === "ok" ? "Write quorum" : "No write quorum");
  return h("div.volume.heading", {}, h("b", {}, "Shared volume"), muted(details.filter(Boolean).join(" · ")), quorum);
}

/** @type {(cluster: Cluster, zone: string) => View} */
function zoneBox(cluster, zone) {
  const { hosts, storage } = cluster.status;
  const nodes = storage.filter((node) => node.zone === zone);
  const nodesOf = (/** @type {Host | null} */ host) =>
    nodes.filter((node) => node.host === host?.name).map((node) => nodeBox(cluster, node));
  // Until its segments have moved, the first host also has the nodes of other zones.
  const present = hosts?.filter((host) => host.zone === zone || nodes.some((node) => node.host === host.name));
  return h(
    "div.zone",
    { role: "group", "aria-label": `Zone ${zone}` },
    h("div.heading", {}, h("h3", {}, `Zone ${zone}`), !hosts && muted("on this host")),
    present?.map((host) => [hostLine(host), nodesOf(host)]) ?? nodesOf(null),
  );
}

/** @param {Host} host */
function hostLine({ name, reachable, disk_error, draining, avoided }) {
  const state = (disk_error && "disk-failed") || (draining && "draining") || (avoided && "recovering");
  return h("div.heading", {}, h("b", {}, name), reachable ? state && badge(state) : badge("unreachable"));
}

/** @type {(cluster: Cluster, node: StorageNode) => View} */
function nodeBox(cluster, node) {
  const own = cluster.segments
    .filter((segment) => segment.node === node.name)
    .sort((a, b) => Number(a.is_voting) - Number(b.is_voting));
  const segments = [
    own.slice(0, SEGMENTS_SHOWN_MAX).map(segmentMark),
    own.length === 0 && muted("no segment"),
    own.length > SEGMENTS_SHOWN_MAX && muted(`+${own.length - SEGMENTS_SHOWN_MAX}`),
  ];
  return h(
    "div.node.heading",
    { key: node.name },
    node.name,
    h("div.segments", {}, segments),
    startButton(cluster, node),
    badge(node.state),
    notice("bad", node.stopped_because),
  );
}

/** @param {Segment} segment */
function segmentMark({ group, is_tail, is_voting }) {
  const kind = is_tail ? "tail" : "full";
  const title = `${label(kind)} segment of group ${group}${is_voting ? "" : ", out of the quorum"}`;
  return h("span.segment", { class: is_voting ? kind : `${kind} excluded`, role: "img", title });
}

/** @type {(cluster: Cluster, daemon: { name: string, state: string }) => View} */
function startButton(cluster, { name, state }) {
  return ["stopped", "paused"].includes(state) && actionButton(start(cluster.name, name), { text: "Start", kind: "quiet" });
}
