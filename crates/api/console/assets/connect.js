// The dialog that says how a client connects to a cluster. No snippet contains the password.

/**
 * @import { View } from "./dom.js"
 * @import { Cluster } from "./types"
 * @typedef {{ host: string, port: string, user: string, database: string, url: string, isVerified: boolean }} Target
 */

import { ApiError, accessDatabase, attempt, session } from "./api.js";
import { h, render } from "./dom.js";
import { shell } from "./format.js";
import { copyable, failure, labelled, muted, orFailure, prose, segmented, select } from "./widgets.js";

/** JSON's strings are valid in all of these languages. @param {string} text */
const quoted = (text) => JSON.stringify(text);

/** @type {Record<string, (target: Target) => string>} */
const MYSQL_DRIVERS = {
  Python: ({ host, port, user, database, isVerified }) =>
    `pymysql.connect(host=${quoted(bare(host))}, port=${port}, user=${quoted(user)}, database=${quoted(database)}, ` +
    `password=os.environ["MYSQL_PWD"]${isVerified ? ', ssl={"ca": "ca.crt"}' : ""})`,
  "Node.js": ({ host, port, user, database, isVerified }) =>
    `mysql.createPool({ host: ${quoted(bare(host))}, port: ${port}, user: ${quoted(user)}, database: ${quoted(database)}, ` +
    `password: process.env.MYSQL_PWD${isVerified ? ', ssl: { ca: fs.readFileSync("ca.crt") }' : ""} })`,
};

/** @type {Record<Cluster["engine"], Record<string, (target: Target) => string>>} */
const SNIPPETS = {
  postgresql: {
    URL: ({ url }) => url,
    psql: ({ url }) => shell(["psql", url]),
    Python: ({ url }) => `psycopg.connect(${quoted(url)}, password=os.environ["PGPASSWORD"])`,
    "Node.js": ({ url }) => `new pg.Pool({ connectionString: ${quoted(url)} }) // It reads PGPASSWORD.`,
    Java: ({ host, port, database, user, isVerified }) => {
      const url = `jdbc:postgresql://${host}:${port}/${encodeURIComponent(database)}${isVerified ? "?sslmode=verify-full" : ""}`;
      return `DriverManager.getConnection(${quoted(url)}, ${quoted(user)}, System.getenv("PGPASSWORD"))`;
    },
  },
  mariadb: {
    URL: ({ url }) => url,
    mariadb: ({ host, port, user, database, isVerified }) => {
      const tls = isVerified ? ["--ssl-ca", "ca.crt", "--ssl-verify-server-cert"] : [];
      return shell(["mariadb", "-h", bare(host), "-P", port, "-u", user, "-p", ...tls, ...(database ? [database] : [])]);
    },
    ...MYSQL_DRIVERS,
    Java: ({ host, port, database, user, isVerified }) => {
      const tls = isVerified ? "?sslMode=verify-full&serverSslCert=ca.crt" : "";
      const url = `jdbc:mariadb://${host}:${port}/${encodeURIComponent(database)}${tls}`;
      return `DriverManager.getConnection(${quoted(url)}, ${quoted(user)}, System.getenv("MYSQL_PWD"))`;
    },
  },
  mysql: {
    URL: ({ url }) => url,
    mysql: ({ host, port, user, database, isVerified }) => {
      const tls = isVerified ? ["--ssl-ca", "ca.crt", "--ssl-mode", "VERIFY_IDENTITY"] : [];
      return shell(["mysql", "-h", bare(host), "-P", port, "-u", user, "-p", ...tls, ...(database ? [database] : [])]);
    },
    ...MYSQL_DRIVERS,
    Java: ({ host, port, database, user, isVerified }) => {
      const url = `jdbc:mysql://${host}:${port}/${encodeURIComponent(database)}${isVerified ? "?sslMode=VERIFY_IDENTITY" : ""}`;
      return `DriverManager.getConnection(${quoted(url)}, ${quoted(user)}, System.getenv("MYSQL_PWD"))`;
    },
  },
};

/** @param {Cluster} cluster */
export function connectButton(cluster) {
  return h("button.primary", { disabled: !cluster.status.endpoints, onclick: () => open(cluster) }, "Connect");
}

/** @param {Cluster} cluster */
async function open({ name, engine, status }) {
  const { cluster, reader, custom } = status.endpoints ?? {};
  const named = Object.entries({ "Cluster endpoint": cluster, "Reader endpoint": reader, ...custom });
  const endpoints = named.flatMap(([title, url]) => (url ? [[url, title]] : []));
  const [login, dialog] = [await attempt(accessDatabase("login", name)), document.createElement("dialog")];
  /** @type {{ endpoint: string, client: string, password: string | ApiError | null }} */
  const state = { endpoint: endpoints[0][0], client: "URL", password: null };
  const update = (/** @type {Partial<typeof state>} */ change) => {
    Object.assign(state, change);
    const body = orFailure(login, ({ master }) => {
      const target = targetOf(state.endpoint, master);
      const reveal = async () => update({ password: await attempt(accessDatabase("password", name)) });
      const clients = Object.keys(SNIPPETS[engine]).map((client) => [client, client]);
      return [
        select("Endpoint", endpoints, state.endpoint, (endpoint) => update({ endpoint })),
        labelled("facts", { Host: target.host, Port: target.port, User: target.user, Database: target.database || "None" }),
        h("div", {}, h("h3", {}, "Password"), passwordView(master.has_password, state.password, reveal)),
        segmented("Client", clients, state.client, (client) => update({ client })),
        copyable(SNIPPETS[engine][state.client](target)),
        target.isVerified && muted(prose("Clients verify the server with a copy of `tls/ca.crt` from the cluster's directory.")),
      ];
    });
    const close = h("button", { onclick: () => dialog.close() }, "Close");
    render(dialog, h("div.stack", {}, h("h2", {}, `Connect to ${name}`), body, h("footer", {}, close)));
  };
  update({});
  dialog.ariaLabel = "Connect";
  dialog.onclose = () => dialog.remove();
  document.body.appendChild(dialog).showModal();
}

/** @type {(isStored: boolean, password: string | ApiError | null, reveal: () => void) => View} */
function passwordView(isStored, password, reveal) {
  if (password instanceof ApiError) return failure(password);
  if (password) return copyable(password);
  if (!isStored) return muted("It was chosen through the API, and Borealis does not keep it.");
  const title = session?.is_read_only && "Your access key is read-only.";
  return h("button", { disabled: Boolean(title), title, onclick: reveal }, "Show password");
}

/** An endpoint's URL may list several hosts. @type {(url: string, master: import("./types").MasterLogin) => Target} */
function targetOf(url, { user, database: own }) {
  const [, scheme, hosts, path = "", query = ""] = /^(\w+):\/\/[^@]*@([^/?]*)(?:\/([^?]*))?(\?.*)?$/.exec(url) ?? [];
  const [, host, port] = /^(.*?):(\d+)(?:,|$)/.exec(hosts) ?? [];
  const database = own ?? path;
  const isVerified = !["127.0.0.1", "localhost", "[::1]"].includes(host);
  return {
    host,
    port,
    user,
    database,
    isVerified,
    url: `${scheme}://${encodeURIComponent(user)}@${hosts}/${encodeURIComponent(database)}${query}`,
  };
}

/** An address without the brackets of a URL. @param {string} host */
function bare(host) {
  return host.replace(/^\[(.*)\]$/, "$1");
}
