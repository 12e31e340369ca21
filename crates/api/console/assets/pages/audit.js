// The audit log of all hosts, and its verification.

/** @import { AuditChain } from "../types" */

import { attempt, query, session, slowQuery } from "../api.js";
import { h } from "../dom.js";
import { local } from "../format.js";
import { timeRange } from "../history.js";
import { option, redraw, setOption } from "../route.js";
import { badge, card, empty, heading, muted, notice, orFailure, search, select, statement, table } from "../widgets.js";

const ENTRIES_MAX = 200;
const KINDS = Object.entries({
  "": "All kinds",
  login: "Logins",
  operation: "Operations",
  key: "Key use",
  sql: "SQL",
  log: "Log",
});
const OUTCOMES = Object.entries({ "": "All outcomes", refused: "Refusals" });

/** The last verification. It reads every file, so it runs only on request. @type {AuditChain[] | import("../api.js").ApiError | null} */
let verification = null;

export async function auditPage() {
  if (session?.is_read_only) return () => empty("Only an administrator's key can read the audit log.");
  const range = timeRange(["1h", "24h", "7d", "15d"], "24h");
  const [kind, outcome] = [option("kind"), option("outcome")];
  const input = { since: range.bounds.start, kind, only_refusals: outcome === "refused", limit: ENTRIES_MAX };
  // A filter may have to read the whole range.
  const { entries, has_more, missing_hosts } = await (kind || outcome ? slowQuery : query)("ListAuditEntries", null, input);
  return () => {
    const filter = search();
    const matching = entries.filter((entry) => filter.admits(Object.values(entry).join(" "))).reverse();
    const list = table(matching, "No entry in this range matches.", [
      ["Time", ({ time }) => local(time)],
      ["Cluster", ({ cluster }) => cluster],
      ["User", ({ user }) => user],
      ["Client", ({ client, method }) => [client, " ", muted(method)]],
      ["Outcome", (entry) => badge(entry.outcome)],
      ["Action", ({ action, object, database }) => [action, " ", muted(object ?? database)]],
      ["Detail", (entry) => (entry.statement ? statement(entry.statement) : entry.detail), "wide"],
    ]);
    const controls = [
      has_more && muted(`The latest ${entries.length} are shown.`),
      select("Kind", KINDS, kind ?? "", (value) => setOption("kind", value)),
      select("Outcome", OUTCOMES, outcome ?? "", (value) => setOption("outcome", value)),
      filter.input,
      range.chooser,
    ];
    return [
      heading("Audit log", h("button", { onclick: verify }, "Verify")),
      notice("warning", missing_hosts.length > 0 && `The entries of ${missing_hosts.join(", ")} are missing.`),
      verification && card("Last verification", null, orFailure(verification, chainTable)),
      card("Entries", controls, list),
    ];
  };
}

async function verify() {
  verification = await attempt(query("VerifyAuditLog", null, {}));
  redraw();
}

/** @param {AuditChain[]} chains */
function chainTable(chains) {
  return table(chains, "There is no host.", [
    ["Host", ({ host }) => host],
    ["State", ({ state }) => badge(state)],
    ["Head or problem", ({ head, problem }) => (head ? statement(head) : problem), "wide"],
  ]);
}
