// The event log of one cluster, or of all.

/** @import { Cluster } from "../types" */

import { query } from "../api.js";
import { h } from "../dom.js";
import { count, local } from "../format.js";
import { timeRange } from "../history.js";
import { clusterLink } from "../route.js";
import { card, heading, muted, prose, search, table } from "../widgets.js";

const EVENTS_SHOWN_MAX = 200;

/** @param {Cluster | null} cluster */
export async function eventsPage(cluster) {
  const range = timeRange(["1h", "24h", "7d", "15d"], "24h");
  const events = await query("ListEvents", cluster?.name ?? null, { since: range.bounds.start });
  return () => {
    const filter = search();
    const matching = events.filter((event) => filter.admits(event.cluster, event.kind, event.message)).reverse();
    const list = table(matching.slice(0, EVENTS_SHOWN_MAX), "No event in this range matches.", [
      ["Time", ({ time }) => local(time)],
      ["Cluster", (event) => h("a", { href: clusterLink(event.cluster) }, event.cluster)],
      ["Kind", ({ kind }) => h("span.tag", { class: kind.endsWith("failed") && "bad" }, kind)],
      ["Message", ({ message }) => prose(message), "wide"],
    ]);
    const remark = matching.length > EVENTS_SHOWN_MAX && muted(`The latest ${EVENTS_SHOWN_MAX} are shown.`);
    return [!cluster && heading("Events"), card(count(matching.length, "event"), [remark, filter.input, range.chooser], list)];
  };
}
