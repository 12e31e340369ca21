// The list of clusters.

import { createCluster } from "../actions.js";
import { query } from "../api.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { ENGINES, count, label } from "../format.js";
import { clusterLink } from "../route.js";
import { SERVING, badge, card, heading, labelled, muted, notice, prose, search, table, tagList } from "../widgets.js";

export async function clustersPage() {
  const [{ status }, alarms, jobs] = await Promise.all([
    query("GetTopology", null),
    query("ListAlarms", null),
    query("ListJobs", null),
  ]);
  const firing = alarms.filter((alarm) => alarm.state === "alarm");
  const running = jobs.filter((job) => job.state === "running");
  const figures = {
    "Clusters available": share(status.clusters, (cluster) => SERVING.includes(cluster.state)),
    "Hosts reachable": status.hosts ? share(status.hosts, (host) => host.reachable) : "1 of 1",
    "Storage nodes available": share(status.storage, (node) => node.state === "available"),
    "Alarms firing": firing.length,
  };
  const alarmsOf = (/** @type {string} */ name) => {
    const own = firing.filter((alarm) => alarm.cluster === name);
    return own.length > 0
      ? h("a", { href: clusterLink(name, "alarms") }, badge("alarm", count(own.length, "alarm")))
      : muted("None");
  };
  return () => {
    const filter = search();
    const shown = status.clusters.filter(({ name, engine, tags }) =>
      filter.admits(name, engine, ...Object.entries(tags).map((tag) => tag.join("="))),
    );
    const list = table(shown, "No cluster matches.", [
      ["Name", ({ name }) => h("a", { href: clusterLink(name) }, name)],
      ["State", ({ state }) => badge(state)],
      ["Engine", (cluster) => `${ENGINES[cluster.engine]} ${cluster.engine_version}`],
      ["Port", ({ port }) => port],
      ["Alarms", ({ name }) => alarmsOf(name)],
      [
        "Tags and origin",
        ({ tags, origin, global }) => [
          global && h("span.tag", {}, `${label(global.role)} of ${global.name}`),
          tagList(tags),
          origin && muted(prose(`Created as ${origin}`)),
        ],
        "wide",
      ],
    ]);
    return [
      heading("Clusters", actionButton(createCluster(), { kind: "primary" })),
      notice("info", ...running.map((job) => `In progress: ${job.kind} ${job.cluster} (${job.step}).`)),
      labelled("figures", figures),
      card("All clusters", filter.input, list),
    ];
  };
}

/** @type {<T>(items: T[], holds: (item: T) => boolean) => string} */
function share(items, holds) {
  return `${items.filter(holds).length} of ${items.length}`;
}
