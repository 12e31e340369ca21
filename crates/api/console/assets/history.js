// The range of time that a page shows, and the charts of metrics and load over it.

/**
 * @import { View } from "./dom.js"
 * @import { Format } from "./format.js"
 * @import { Load, LoadGroup, Series } from "./types"
 * @typedef {ReturnType<typeof timeRange>} TimeRange
 */

import { now, query, slowQuery } from "./api.js";
import { chart } from "./chart.js";
import { bytes, milliseconds, number, rfc3339, unix, withUnit } from "./format.js";
import { option, setOption } from "./route.js";
import { empty, notice, segmented } from "./widgets.js";

/** The length of each range and of its points, in seconds. @type {Record<string, number[]>} */
const RANGES = {
  "5m": [300, 5],
  "15m": [900, 10],
  "1h": [3600, 60],
  "6h": [21_600, 300],
  "24h": [86_400, 900],
  "7d": [604_800, 3600],
  "15d": [1_296_000, 10_800],
  "30d": [2_592_000, 21_600],
  "35d": [3_024_000, 21_600],
};
/** @type {Record<string, Format>} */
const FORMATS = {
  Bytes: bytes,
  "Bytes/Second": withUnit("/s", bytes),
  "Count/Second": withUnit("/s"),
  Milliseconds: milliseconds,
  Percent: withUnit("%"),
  Seconds: (seconds) => milliseconds(seconds && seconds * 1000),
};
const LEGEND_CHARACTERS_MAX = 48;
/** The color of the load beyond the largest groups. */
export const OTHER_COLOR = 9;

/** The range that the page's address names. @param {string[]} names The ranges on offer. */
export function timeRange(names, initial = names[0]) {
  const name = names.find((name) => name === option("range")) ?? initial;
  const [seconds, period] = RANGES[name];
  // Aligned periods keep their values from one refresh to the next. A long period is shown before it is complete.
  const end = (period < 60 ? Math.floor : Math.ceil)(now() / period) * period;
  return {
    seconds,
    period,
    start: end - seconds,
    end,
    bounds: { start: rfc3339(end - seconds), end: rfc3339(end) },
    query: period < 60 ? query : slowQuery,
    chooser: segmented(
      "Range",
      names.map((name) => [name, name]),
      name,
      (name) => setOption("range", name),
    ),
  };
}

/**
 * @param {string} cluster
 * @param {TimeRange} range
 * @param {{ metric: string, subject?: string | { instance: string } }[]} metrics
 */
export function readMetrics(cluster, range, metrics) {
  const queries = metrics.map(({ metric, subject }) => ({ metric, subject, period_seconds: range.period }));
  return range.query("GetMetrics", cluster, { ...range.bounds, queries });
}

/** @type {(cluster: string, range: TimeRange, input: object) => Promise<Load>} */
export function readLoad(cluster, range, input) {
  return range.query("GetLoad", cluster, { ...range.bounds, period_seconds: range.period, ...input });
}

/** The last value of a series with its unit, unless it is out of date. @type {(series: Series, range: TimeRange) => string} */
export function latest({ unit, times, values }, { end, period }) {
  return (FORMATS[unit] ?? number)(end - 3 * period <= (times.at(-1) ?? 0) ? values.at(-1) : null);
}

/** A period without samples is a gap in the line. @type {(title: string, range: TimeRange, lines: (Series & { name: string })[]) => View} */
export function metricChart(title, { start, end, period }, lines) {
  const times = Array.from({ length: (end - start) / period }, (_, index) => start + index * period);
  const series = lines.flatMap((line, color) => {
    const byTime = new Map(line.times.map((time, index) => [time, line.values[index]]));
    return byTime.size > 0 ? [{ name: line.name, color, values: times.map((time) => byTime.get(time) ?? null) }] : [];
  });
  if (series.length === 0) return empty("There are no samples in this range.");
  const [{ unit }] = lines;
  return chart({
    title,
    range: [start, end],
    times,
    series,
    format: FORMATS[unit] ?? number,
    isBinary: unit.startsWith("Bytes"),
  });
}

/** The groups in the order of their colors, which does not change with their ranks. @param {Load} load */
export function colorOrder(load) {
  return load.groups.toSorted((a, b) => Number(b.key === "CPU") - Number(a.key === "CPU") || a.key.localeCompare(b.key));
}

/** @type {(load: Load, height?: number) => View} */
export function loadChart(load, height) {
  if (load.load === 0) return empty("No session was active in this range.");
  const series = colorOrder(load).map((group, color) => ({ name: legendOf(group), values: group.points, color }));
  const rest = load.points.map((total, index) =>
    Math.max(
      0,
      series.reduce((left, { values }) => left - values[index], total),
    ),
  );
  if (rest.some((value) => value > 0.001)) series.push({ name: "Other", values: rest, color: OTHER_COLOR });
  const range = [unix(load.start), unix(load.end)];
  const times = load.points.map((_, index) => range[0] + (index + 0.5) * load.period_seconds);
  return chart({ title: "Average active sessions", range, times, series, format: number, isStacked: true, height });
}

/** @param {{ missing_hosts: string[] }} result */
export function missingHosts({ missing_hosts: hosts }) {
  return hosts.length > 0 && notice("warning", `These hosts do not answer, so their data is missing: ${hosts.join(", ")}.`);
}

/** @param {LoadGroup} group */
function legendOf(group) {
  const text = group.query?.text || group.key || "None";
  return text.length > LEGEND_CHARACTERS_MAX ? `${text.slice(0, LEGEND_CHARACTERS_MAX)}…` : text;
}
