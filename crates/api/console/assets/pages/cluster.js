// The heading and the tabs of one cluster.

/**
 * @import { Loaded } from "../route.js"
 * @import { Cluster } from "../types"
 */

import { addReader, clone, failOver, startCluster, stopCluster } from "../actions.js";
import { attempt, query } from "../api.js";
import { connectButton } from "../connect.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { ENGINES, label } from "../format.js";
import { clusterLink } from "../route.js";
import { SERVING, badge, empty, heading, muted, notice, orFailure } from "../widgets.js";
import { alarmsPage } from "./alarms.js";
import { costPage } from "./cost.js";
import { eventsPage } from "./events.js";
import { logsPage } from "./logs.js";
import { metricsPage } from "./metrics.js";
import { overviewPage } from "./overview.js";
import { parametersPage } from "./parameters.js";
import { performancePage } from "./performance.js";
import { recoveryPage } from "./recovery.js";
import { regionsPage } from "./regions.js";
import { scalingPage } from "./scaling.js";
import { securityPage } from "./security.js";
import { settingsPage } from "./settings.js";
import { sqlPage } from "./sql.js";
import { storagePage } from "./storage.js";

/** @type {Record<string, (cluster: Cluster) => Loaded>} */
const TABS = {
  overview: overviewPage,
  sql: sqlPage,
  performance: performancePage,
  metrics: metricsPage,
  scaling: scalingPage,
  storage: storagePage,
  recovery: recoveryPage,
  regions: regionsPage,
  alarms: alarmsPage,
  events: eventsPage,
  logs: logsPage,
  cost: costPage,
  security: securityPage,
  parameters: parametersPage,
  settings: settingsPage,
};

/** @type {(name: string, tab: string) => Loaded} */
export async function clusterPage(name, tab) {
  if (!Object.hasOwn(TABS, tab)) return () => empty("There is no such page.");
  const topology = await query("GetTopology", name);
  const listed = topology.status.clusters.find((cluster) => cluster.name === name);
  if (!listed) return () => empty(`There is no cluster ${name}.`);
  const cluster = { ...listed, ...topology };
  const content = await attempt(TABS[tab](cluster));
  const { state, reasons, hints = [] } = cluster.status.health;
  const links = Object.keys(TABS).map((own) =>
    h("a", { href: clusterLink(name, own), "aria-current": own === tab && "page" }, own === "sql" ? "SQL" : label(own)),
  );
  return () => [
    heading(
      [name, badge(state), muted(`${ENGINES[cluster.engine]} ${cluster.engine_version} · port ${cluster.port}`)],
      controls(cluster),
    ),
    h("nav.tabs", { "aria-label": "Cluster" }, links),
    cluster.state !== "stopped" &&
      reasons.length > 0 &&
      notice(state === "unavailable" ? "bad" : "warning", `${label(state)}: ${reasons.join("; ")}.`, ...hints),
    h(
      "div.stack",
      { key: tab },
      orFailure(content, (view) => view()),
    ),
  ];
}

/** @param {Cluster} cluster */
function controls(cluster) {
  const { name, engine, state, status, global } = cluster;
  if (state === "stopped") return actionButton(startCluster(name), { kind: "primary" });
  const readers = status.instances
    .filter(({ role, state }) => role === "reader" && SERVING.includes(state))
    .map(({ name, identifier }) => identifier ?? name);
  const hasSeveralWriters = status.instances.filter(({ role }) => role === "writer").length > 1;
  return [
    connectButton(cluster),
    !hasSeveralWriters && actionButton(addReader(name, engine)),
    global?.role !== "secondary" && actionButton(failOver(name, engine === "postgresql" ? readers : [], hasSeveralWriters)),
    actionButton(clone(name)),
    actionButton(stopCluster(name), {
      text: "Stop",
      disabledBecause: Boolean(global && status.volume?.groups) && "It is part of a global database.",
    }),
  ];
}
