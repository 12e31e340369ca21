// The timeline on which the user chooses a time to clone, to backtrack to or to restore.

/**
 * @import { View } from "../dom.js"
 * @import { Cluster, ClusterEvent, Series } from "../types"
 *
 * @typedef {{ from: number, until: number }} Span Whole seconds since 1970, including both ends.
 *
 * @typedef {object} Timeline
 * @property {Span} axis
 * @property {Span[]} retained The times for clones and backtracks.
 * @property {Span[]} restorable The times in the backup.
 * @property {ClusterEvent[]} events
 * @property {View} activity The bars that show how much was written.
 */

import { backtrack, clone, restore } from "../actions.js";
import { ApiError, attempt, now, query, slowQuery } from "../api.js";
import { actionButton } from "../dialog.js";
import { h } from "../dom.js";
import { bytes, local, rfc3339, unix } from "../format.js";
import { readMetrics, timeRange } from "../history.js";
import { option, redraw, setOption } from "../route.js";
import { card, failure, muted, withValue } from "../widgets.js";

const EVENTS_SHOWN_MAX = 40;

/** The time under the slider while it moves. Browsers limit how often the address may change. @type {number | null} */
let dragged = null;

/** @param {Cluster} cluster */
export async function loadTimeline({ name, status }) {
  const range = timeRange(["5m", "15m", "1h", "6h", "24h", "7d", "35d"], "15m");
  const [retention, events, metrics] = await Promise.all([
    attempt(slowQuery("DescribeBacktrackWindow", name)),
    query("ListEvents", name, { since: range.bounds.start }),
    attempt(readMetrics(name, range, [{ metric: "WriteThroughput", subject: "writer" }])),
  ]);
  const axis = { from: now() - range.seconds, until: now() };
  const { range: kept, abandoned } = retention instanceof ApiError ? { range: null, abandoned: [] } : retention;
  const timeline = {
    axis,
    retained: kept ? [{ from: Math.ceil(unix(kept.since)), until: axis.until }] : [],
    restorable: (status.backup?.archive?.spans ?? []).map((span) => ({
      from: Math.ceil(unix(span.from)),
      until: Math.floor(unix(span.until)),
    })),
    events: events.slice(-EVENTS_SHOWN_MAX),
    activity: metrics instanceof ApiError ? muted(metrics.message) : activityBars(axis, metrics.series[0], range.period),
  };
  return () => {
    const target = dragged ?? (unix(option("at") ?? "") || null);
    return card(
      "Timeline",
      [abandoned.length > 0 && actionButton(backtrack(name)), range.chooser],
      retention instanceof ApiError && failure(retention),
      lanes(timeline, target),
      h("div.heading", {}, targetInput(target), h("div.controls", {}, targetActions(name, timeline, target))),
    );
  };
}

/** @param {number | null} seconds */
function choose(seconds) {
  dragged = null;
  setOption("at", seconds ? rfc3339(seconds) : null, redraw);
}

/** The position of a time on the axis, in percent. @type {(axis: Span, time: number) => number} */
function position({ from, until }, time) {
  return 100 * Math.min(1, Math.max(0, (time - from) / (until - from)));
}

/** @type {(axis: Span, span: Span) => string} */
function extent(axis, { from, until }) {
  return `left: ${position(axis, from)}%; right: ${100 - position(axis, until)}%`;
}

/** @type {(axis: Span, series: Series, period: number) => View} */
function activityBars(axis, { times, values }, period) {
  const peak = Math.max(1, ...values);
  return times.map((from, index) => {
    const style = `${extent(axis, { from, until: from + 0.85 * period })}; height: ${(100 * values[index]) / peak}%`;
    return h("i.info", { style, title: `${local(from)}: ${bytes(values[index])}/s` });
  });
}

/** @type {(timeline: Timeline, target: number | null) => View} */
function lanes({ axis, retained, restorable, events, activity }, target) {
  const lane = (/** @type {string} */ title, /** @type {View} */ content, kind = "") =>
    h("div", {}, h("h3", {}, title), h("div.lane", { class: kind }, content));
  const bar = (/** @type {Span} */ span) =>
    h("i.good", { style: extent(axis, span), title: `${local(span.from)} to ${local(span.until)}` });
  const marks = events.map(({ time, message }) => {
    const style = `left: ${position(axis, unix(time))}%`;
    return h("button", { style, title: `${local(time)}: ${message}`, onclick: () => choose(Math.floor(unix(time))) });
  });
  const value = target ?? axis.until;
  const slider = {
    key: axis.until - axis.from,
    type: "range",
    "aria-label": "Timeline",
    "aria-valuetext": local(value),
    min: axis.from,
    max: axis.until,
    value: `${value}`,
    onchange: withValue((text) => choose(Number(text))),
    oninput: withValue((text) => {
      dragged = Number(text);
      redraw();
    }),
  };
  return h(
    "div.timeline",
    {},
    lane("WAL written", activity, "tall"),
    lane("Events", marks),
    lane("Retained for clones and backtracks", retained.map(bar)),
    lane("Restorable from the backup", restorable.map(bar)),
    h("div.needle", { hidden: !target, style: `left: ${position(axis, value)}%` }),
    h("input", slider),
    h("div.heading", {}, muted(local(axis.from)), muted("Now")),
  );
}

/** @param {number | null} target */
function targetInput(target) {
  const onchange = withValue((text) =>
    choose(/^\d{4}-\d\d-\d\d[ T]\d\d:\d\d/.test(text) ? unix(text.trim().replace(" ", "T")) : null),
  );
  const input = h("input", { placeholder: "YYYY-MM-DD HH:MM:SS", value: target ? local(target) : "", onchange });
  return h("label.controls", {}, h("b", {}, "Recovery target"), input, muted(Intl.DateTimeFormat().resolvedOptions().timeZone));
}

/** @type {(cluster: string, timeline: Timeline, target: number | null) => View} */
function targetActions(cluster, { retained, restorable }, target) {
  if (!target) return muted("Move the slider or enter a time to clone, restore or backtrack.");
  const holds = (/** @type {Span} */ span) => span.from <= target && target <= span.until;
  const notRetained = !retained.some(holds) && "This time is outside the retention period.";
  const notRestorable = !restorable.some(holds) && "This time is not in the backup.";
  return [
    muted(notRetained || notRestorable),
    actionButton(clone(cluster, target), { disabledBecause: notRetained }),
    actionButton(restore(cluster, { at: { time: rfc3339(target) } }), { disabledBecause: notRestorable }),
    actionButton(backtrack(cluster, target), { kind: "danger", disabledBecause: notRetained }),
  ];
}
