// The end of a daemon's log.

/** @import { Cluster } from "../types" */

import { attempt, query, session } from "../api.js";
import { h } from "../dom.js";
import { instanceName } from "../format.js";
import { option, setOption } from "../route.js";
import { card, empty, muted, orFailure, search, select } from "../widgets.js";

const LINES_MAX = 500;

/** @param {Cluster} cluster */
export async function logsPage({ name, status }) {
  if (session?.is_read_only) return () => empty("Logs may quote statements and rows, so a read-only key cannot read them.");
  const named = [...status.instances, ...status.storage].map((daemon) => daemon.name);
  const daemons = ["writer", ...named, "proxy", ...(status.backup ? ["backup"] : []), "agent", "control", "api"].map((daemon) => [
    daemon,
    instanceName(status, daemon),
  ]);
  const daemon = option("daemon") ?? "writer";
  const log = await attempt(query("ReadLog", name, { name: daemon, lines: LINES_MAX }));
  return () => {
    const filter = search();
    const controls = [
      muted(`The last ${LINES_MAX} lines`),
      select("Daemon", daemons, daemon, (value) => setOption("daemon", value)),
      filter.input,
    ];
    return card(
      "Log",
      controls,
      orFailure(log, ({ text }) => lineList(text.split("\n").filter((line) => line && filter.admits(line)))),
    );
  };
}

/** @param {string[]} lines */
function lineList(lines) {
  if (lines.length === 0) return empty("No line matches.");
  const spans = lines.map((line) =>
    h("span", { class: /\b(ERROR|FATAL|PANIC)\b/.test(line) ? "bad" : /\bWARN/.test(line) && "warning" }, line),
  );
  return h("div.log", { tabindex: 0, role: "group", "aria-label": "Lines" }, h("pre", {}, spans));
}
