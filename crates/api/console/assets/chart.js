// Charts over time, drawn by uPlot.

/**
 * @import { Format } from "./format.js"
 *
 * @typedef {object} Model
 * @property {string} title What a screen reader announces.
 * @property {number[]} range The first and the last time of the axis, in seconds since 1970.
 * @property {number[]} times
 * @property {{ name: string, values: (number | null)[], color?: number }[]} series
 * @property {Format} format
 * @property {boolean} [isStacked]
 * @property {boolean} [isBinary] The ticks are powers of two.
 * @property {number} [height]
 */

import { h, render } from "./dom.js";
import { local } from "./format.js";

const COLORS = ["#14b88a", "#4c8df6", "#f2a33a", "#a678f0", "#ec6a88", "#27b9d6", "#b3b931", "#c97b52", "#d36fd0", "#8793a8"];
/** These are legible in both themes, so a change of theme needs no new drawing. */
const AXIS = {
  stroke: "#778398",
  font: "11px Inter, system-ui, sans-serif",
  ticks: { show: false },
  grid: { stroke: "#8793a826", width: 1 },
};
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);

/** @param {Model} model */
export function chart(model) {
  return h("time-chart", { model, role: "figure", "aria-label": model.title });
}

/** The color of the series at this position. @param {number} index */
export function color(index) {
  return COLORS[index % COLORS.length];
}

class TimeChart extends HTMLElement {
  /** @type {Model | undefined} */
  #model;
  /** @type {uPlot | undefined} */
  #plot;
  /** What the plot was created for. Other changes only replace its data. */
  #shape = "";
  #canvas = document.createElement("div");
  #legend = document.createElement("ul");
  #observer = new ResizeObserver(() => requestAnimationFrame(() => this.#draw()));

  /** @param {Model} model */
  set model(model) {
    this.#model = model;
    this.#draw();
  }

  connectedCallback() {
    this.#legend.className = "legend";
    this.append(this.#canvas, this.#legend);
    this.#draw();
    this.#observer.observe(this);
  }

  disconnectedCallback() {
    this.#observer.disconnect();
    this.#plot?.destroy();
    this.#plot = undefined;
  }

  #draw() {
    const model = this.#model;
    if (!model || !this.isConnected) return;
    const shape = JSON.stringify([model.title, this.clientWidth, model.series.map((series) => series.name)]);
    const columns = model.series.map((series) => series.values);
    // The highest area of a stack is drawn first, and the lower ones cover it.
    const data = /** @type {uPlot.AlignedData} */ ([model.times, ...(model.isStacked ? stacked(columns) : columns).toReversed()]);
    if (!this.#plot || shape !== this.#shape) {
      this.#plot?.destroy();
      const hooks = { setCursor: [() => this.#drawLegend()] };
      this.#plot = new uPlot({ ...options(model, this.clientWidth), hooks }, data, this.#canvas);
      this.#shape = shape;
    }
    this.#plot.setData(data);
    this.#plot.setScale("x", { min: model.range[0], max: model.range[1] });
    this.#drawLegend();
  }

  /** Shows the values under the pointer, or else the latest ones. */
  #drawLegend() {
    if (!this.#model) return;
    const { series, times, format } = this.#model;
    const pointed = this.#plot?.cursor.idx;
    const items = series.map(({ name, values, color: own }, index) => {
      const value = pointed == null ? values.slice(-3).findLast((value) => value != null) : values[pointed];
      return h("li", {}, h("i", { style: `background: ${color(own ?? index)}` }), name, h("b", {}, format(value)));
    });
    render(this.#legend, [items, pointed != null && pointed in times && h("li.time", {}, local(times[pointed]))]);
  }
}

/** Adds to each column those before it. @param {(number | null)[][]} columns */
function stacked(columns) {
  /** @type {number[]} */
  const sums = [];
  return columns.map((column) =>
    column.map((value, index) => (value == null ? null : (sums[index] = (sums[index] ?? 0) + value))),
  );
}

/** @type {(model: Model, width: number) => uPlot.Options} */
function options({ series, format, isStacked, isBinary, height = 170 }, width) {
  const lines = series.map((one, index) => {
    const stroke = color(one.color ?? index);
    const style = isStacked
      ? { width: 0, fill: stroke, paths: uPlot.paths.bars?.({ size: [0.85, 40] }) }
      : { width: 1.5, fill: `${stroke}18` };
    return { stroke, points: { show: false, size: 4, fill: stroke, filter: isStacked ? null : isolatedPoints }, ...style };
  });
  return {
    width,
    height,
    padding: [8, 20, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(max * 1.1 || 1, 0.1)] } },
    series: [{}, ...lines.toReversed()],
    axes: [
      { ...AXIS, size: 26, space: 64, grid: { show: false }, values: (_plot, ticks) => timeLabels(ticks) },
      {
        ...AXIS,
        size: isBinary ? 68 : 52,
        values: (_plot, ticks) => ticks.map(format),
        ...(isBinary && { incrs: POWERS_OF_TWO }),
      },
    ],
  };
}

/** The values between two gaps, which a line would not show. @type {(plot: uPlot, series: number) => number[]} */
function isolatedPoints(plot, series) {
  const isPresent = (/** @type {number} */ index) => plot.data[series][index] != null;
  return [...plot.data[0].keys()].filter((index) => isPresent(index) && !isPresent(index - 1) && !isPresent(index + 1));
}

/** Labels ticks with the date at midnight, and with seconds only if they need them. @param {number[]} ticks */
function timeLabels(ticks) {
  const end = ticks.some((tick) => tick % 60) ? 19 : 16;
  return ticks.map(local).map((text) => (text.endsWith("00:00:00") ? text.slice(5, 10) : text.slice(11, end)));
}

customElements.define("time-chart", TimeChart);
