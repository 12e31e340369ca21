// A cluster's encryption, password rotation and isolation.

/**
 * @import { Action } from "../dialog.js"
 * @import { View } from "../dom.js"
 * @import { Cluster, Encryption, Instance, MasterKey, PasswordSchedule } from "../types"
 */

import { attempt, query, slowQuery } from "../api.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { MISSING, bytes, capitalized, local, period } from "../format.js";
import { badge, card, empty, labelled, notice, orFailure, table } from "../widgets.js";

const MINUTE = 60;
const DAY = 86_400;
const COUNT = { type: "number", min: 0 };
const IN_BACKGROUND = "The cluster stays available, and this page shows the progress.";
const NO_DEFAULT_KEY = "Set a master key first, with `borealis encryption default-key --key KEY`.";

/** @param {Cluster} cluster */
export async function securityPage({ name }) {
  const [encryption, { default_key }, schedule, status] = await Promise.all([
    attempt(query("DescribeEncryption", name)),
    query("GetDefaultMasterKey", null),
    attempt(query("GetPasswordSchedule", name)),
    slowQuery("GetStatus", name),
  ]);
  return () => [
    orFailure(encryption, (described) =>
      described.state === "unencrypted" ? unencryptedCard(name, default_key) : encryptionCard(name, described),
    ),
    h(
      "div.columns",
      {},
      orFailure(schedule, (described) => passwordCard(name, described)),
      isolationCard(status.instances),
    ),
  ];
}

/** @type {(cluster: string, key: MasterKey | null) => View} */
function unencryptedCard(cluster, key) {
  const button = key && actionButton(enableEncryption(cluster, key), { kind: "primary" });
  return card("Encryption at rest", button, empty(`This cluster is not encrypted. ${key ? "" : NO_DEFAULT_KEY}`));
}

/** @type {(cluster: string, encryption: Encryption) => View} */
function encryptionCard(cluster, encryption) {
  const { state, waiting_for, warnings, parts, unencrypted, unencrypted_clones: clones } = encryption;
  const sharing = clones.length > 0 && `These unencrypted clusters have data in common with this one: ${clones.join(", ")}.`;
  return card(
    "Encryption at rest",
    actionButton(rotateKey(cluster)),
    notice("bad", waiting_for && `${capitalized(waiting_for)}.`),
    notice("warning", ...warnings.map((warning) => `${capitalized(warning)}.`), sharing),
    labelled("facts", {
      State: badge(state),
      "Master key": h("code", {}, encryption.master_key),
      "Data key created": timeOrMissing(encryption.created_at),
      "Not encrypted": unencrypted.join("; "),
    }),
    state !== "encrypted" &&
      table(parts, "No part has reported its progress.", [
        ["Part", (part) => part.name],
        ["Size", (part) => bytes(part.total_bytes), "number"],
        ["Pending", (part) => bytes(part.pending_bytes), "number"],
        ["Waiting for", (part) => part.waiting_for ?? MISSING, "wide"],
      ]),
  );
}

/** @type {(cluster: string, schedule: PasswordSchedule) => View} */
function passwordCard(cluster, schedule) {
  return card(
    "Password rotation",
    [actionButton(changeSchedule(cluster, schedule)), actionButton(rotatePassword(cluster))],
    notice("warning", schedule.is_rotating && "A rotation has begun, and is retried until it is complete."),
    labelled("facts", {
      User: schedule.user,
      "Last rotation": timeOrMissing(schedule.rotated_at),
      "Next rotation": timeOrMissing(schedule.next_rotation_at),
      "Previous password works until": timeOrMissing(schedule.grace_ends_at),
    }),
  );
}

/** @param {Instance[]} instances */
function isolationCard(instances) {
  const running = instances.flatMap(({ name, identifier, isolation }) =>
    isolation ? [{ name: identifier ?? name, ...isolation }] : [],
  );
  return card(
    "Server isolation",
    null,
    table(running, "No instance is running.", [
      ["Instance", ({ name }) => name],
      ["Isolation", ({ isolated }) => (isolated ? badge("ok", "On") : badge("off"))],
      ["Details", ({ user_id, reason }) => (reason ? capitalized(reason) : `User ID ${user_id}`), "wide"],
    ]),
  );
}

/** @param {string | null} time */
function timeOrMissing(time) {
  return time ? local(time) : MISSING;
}

/** @type {(cluster: string, key: MasterKey) => Action} */
function enableEncryption(cluster, key) {
  const options = {
    key: key.key,
    "key-endpoint": key.endpoint,
    "key-ca-file": key.ca_file,
    "key-profile": key.profile,
    "key-proxy": key.proxy,
    "key-credentials": key.credentials_file,
  };
  const given = Object.entries(options).flatMap(([option, value]) => (value ? [`--${option}`, value] : []));
  return {
    title: "Turn encryption on",
    cluster,
    effect: `${IN_BACKGROUND} Encryption cannot be turned off, and the data cannot be read without the master key.`,
    request: () => ({
      operation: "EnableEncryption",
      input: { key, wait: false },
      command: ["encryption", "on", ...given, "--no-wait"],
    }),
    outcome: () => "Encryption has started.",
  };
}

/** @type {(cluster: string) => Action} */
const rotateKey = (cluster) => ({
  title: "Rotate data key",
  cluster,
  effect: IN_BACKGROUND,
  request: () => ({ operation: "RotateKey", input: { wait: false }, command: ["encryption", "rotate", "--no-wait"] }),
  outcome: () => "The rotation has started.",
});

/** @type {(cluster: string) => Action} */
const rotatePassword = (cluster) => ({
  title: "Rotate password",
  cluster,
  effect: "The previous password works until the grace period ends. `borealis connection-string` prints the new one.",
  request: () => ({ operation: "RotatePassword", input: {}, command: ["password", "rotate"] }),
});

/** @type {(cluster: string, schedule: PasswordSchedule) => Action} */
const changeSchedule = (cluster, { every_seconds, grace_seconds }) => ({
  title: "Change schedule",
  cluster,
  fields: [
    {
      name: "days",
      label: "Days between rotations, or 0 for none",
      value: `${Math.ceil((every_seconds ?? 0) / DAY)}`,
      attributes: COUNT,
    },
    { name: "minutes", label: "Grace period in minutes", value: `${Math.ceil(grace_seconds / MINUTE)}`, attributes: COUNT },
  ],
  effect: "Applications must read the new password within the grace period of each rotation.",
  request: ({ days, minutes }) => {
    const [every, grace] = [Number(days) * DAY, Number(minutes) * MINUTE];
    return {
      operation: "SetPasswordSchedule",
      input: { every_seconds: every, grace_seconds: grace },
      command: ["password", "schedule", "--every", every ? period(every) : "off", "--grace", period(grace)],
    };
  },
});
