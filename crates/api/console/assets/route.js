// The address of a page. It is in the URL's fragment and includes the page's options, so every view can be bookmarked.

/**
 * A page loads its data, and returns the function that draws it.
 * @typedef {Promise<() => import("./dom.js").View>} Loaded
 */

/** The segments of the current path, such as `["clusters", "shop", "logs"]`. */
export function path() {
  return location.hash.split("?")[0].split("/").slice(1).filter(Boolean);
}

/** @param {string} name */
export function option(name) {
  return options().get(name);
}

/**
 * Changes or removes an option of the current page, and updates the page.
 * @param {string} name
 * @param {string | null} value
 */
export function setOption(name, value, update = reload) {
  const changed = options();
  if (value) changed.set(name, value);
  else changed.delete(name);
  history.replaceState(null, "", `#/${path().join("/")}?${changed}`);
  update();
}

/** @type {(cluster: string, tab?: string) => string} */
export function clusterLink(cluster, tab = "overview") {
  return `#/clusters/${encodeURIComponent(cluster)}/${tab}`;
}

/** Loads the current page's data again. */
export function reload() {
  dispatchEvent(new Event("page-reload"));
}

/** Draws the current page again from the data that it has. */
export function redraw() {
  dispatchEvent(new Event("page-redraw"));
}

function options() {
  return new URLSearchParams(location.hash.split("?")[1]);
}
