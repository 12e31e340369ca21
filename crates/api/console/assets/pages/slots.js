// The logical replication slots of a cluster.

/** @import { Cluster } from "../types" */

import { MISSING, bytes } from "../format.js";
import { badge, card, notice, table } from "../widgets.js";

/** @param {Cluster} cluster */
export function replicationSlots({ status: { volume } }) {
  const slots = volume?.replication_slots;
  if (!slots) return null;
  const invalid = slots.filter((slot) => slot.invalid_because);
  const size = (/** @type {number | null} */ value) => (value === null ? MISSING : bytes(value));
  return card(
    "Replication slots",
    null,
    table(slots, "", [
      ["Name", (slot) => slot.name],
      ["Plugin", (slot) => slot.plugin],
      ["State", (slot) => badge(slot.state)],
      ["Lag", (slot) => size(slot.lag_bytes), "number"],
      ["Retained WAL", (slot) => size(slot.retained_bytes), "number"],
      ["Limit", (slot) => size(slot.retained_bytes_max), "number"],
    ]),
    notice("bad", ...invalid.map((slot) => `The slot ${slot.name} is invalid, because ${slot.invalid_because}.`)),
  );
}
