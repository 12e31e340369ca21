// The elements that several pages use.

/** @import { View } from "./dom.js" */

import { ApiError } from "./api.js";
import { byId, h, render } from "./dom.js";
import { capitalized, label, withLocalTimes } from "./format.js";
import { option, redraw, setOption } from "./route.js";

/** The states of a cluster or an instance that accepts clients. */
export const SERVING = ["available", "auto-paused"];
const TOAST_MS = 8000;
const TONES = {
  good: [...SERVING, "encrypted", "healthy", "ok", "succeeded", "intact", "writing", "streaming"],
  warning: [
    "degraded",
    "starting",
    "catching-up",
    "paused",
    "unfinished",
    "running",
    "draining",
    "encrypting",
    "rotating",
    "seeding",
    "handing-over",
    "rewinding",
    "recovering",
  ],
  bad: [
    "unavailable",
    "down",
    "failed",
    "unresponsive",
    "waiting-for-quorum",
    "lost",
    "invalid",
    "alarm",
    "unreachable",
    "disconnected",
    "stalled",
    "disk-failed",
    "damaged",
    "refused",
  ],
};

/** @type {(title: View, ...controls: View[]) => View} */
export function heading(title, ...controls) {
  return h("div.heading", {}, h("h1", {}, title), h("div.controls", {}, controls));
}

/** @type {(title: string, controls: View, ...body: View[]) => View} */
export function card(title, controls, ...body) {
  const header = h("header", {}, h("h2", {}, title), h("div.controls", {}, controls));
  return h("section.card", { "aria-label": title }, header, body);
}

/** A state in words and in color. @type {(state: string, text?: string) => View} */
export function badge(state, text = label(state)) {
  return h("span.badge", { class: Object.entries(TONES).find(([, states]) => states.includes(state))?.[0] }, text);
}

/** @param {View[]} content */
export function muted(...content) {
  return h("span.muted", {}, content);
}

/** @param {string} text */
export function empty(text) {
  return h("p.empty", {}, prose(text));
}

/** A message in which `backticks` enclose commands. @param {string} text */
export function prose(text) {
  return text.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : withLocalTimes(part)));
}

/** @type {(tone: "info" | "warning" | "bad", ...paragraphs: (string | false | null | undefined)[]) => View} */
export function notice(tone, ...paragraphs) {
  const content = paragraphs.map((text) => text && h("p", {}, prose(text)));
  return paragraphs.some(Boolean) && h("div.notice", { class: tone, role: tone === "bad" && "alert" }, content);
}

/** @param {ApiError} error */
export function failure(error) {
  return notice("bad", `Error: ${error.message}`, error.hint && `${capitalized(error.hint)}.`);
}

/** Shows the result of `attempt`. @type {<T>(result: T | ApiError, view: (value: T) => View) => View} */
export function orFailure(result, view) {
  return result instanceof ApiError ? failure(result) : view(result);
}

/**
 * @template T
 * @param {T[]} rows
 * @param {string} whenEmpty
 * @param {[title: string, cell: (row: T) => View, kind?: "number" | "wide" | "actions"][]} columns
 */
export function table(rows, whenEmpty, columns) {
  if (rows.length === 0) return empty(whenEmpty);
  const titles = columns.map(([title, , kind]) => h("th", { class: kind, scope: "col" }, title));
  const cells = (/** @type {T} */ row) =>
    columns.map(([title, cell, kind]) => h("td", { class: kind, "data-title": title }, cell(row)));
  const body = rows.map((row) => h("tr", {}, cells(row)));
  return h("div.table", {}, h("table", {}, h("thead", {}, h("tr", {}, titles)), h("tbody", {}, body)));
}

/** Labelled values, as a list or as large figures. @type {(kind: "facts" | "figures", values: Record<string, View>) => View} */
export function labelled(kind, values) {
  const items = Object.entries(values).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
  return h("dl", { class: kind }, items);
}

/** @param {Record<string, string>} tags */
export function tagList(tags) {
  return Object.entries(tags).map(([key, value]) => h("span.tag", {}, `${key}=${value}`));
}

/** @typedef {(name: string, choices: string[][], value: string, choose: (value: string) => void) => View} Chooser */

/** A row of buttons, of which one is pressed. Each choice is a value and its text. @type {Chooser} */
export function segmented(name, choices, value, choose) {
  const buttons = choices.map(([own, text]) =>
    h("button", { "aria-pressed": `${own === value}`, onclick: () => choose(own) }, text),
  );
  return h("div.segmented", { role: "group", "aria-label": name }, buttons);
}

/** A drop-down list. A choice without a text shows its value. @type {Chooser} */
export function select(name, choices, value, choose) {
  const options = choices.map(([own, text]) => h("option", { value: own }, text ?? own));
  return h("select", { key: choices.join(), "aria-label": name, value, onchange: withValue(choose) }, options);
}

/** An event handler that receives the value of its control. @param {(value: string) => void} receive */
export function withValue(receive) {
  return (/** @type {{ target: HTMLInputElement }} */ event) => receive(event.target.value);
}

/** A command or an address with a button that copies it. @param {string} text */
export function copyable(text) {
  const onclick = () =>
    navigator.clipboard.writeText(text).then(
      () => toast("Copied."),
      () => toast("The browser does not allow copying. Select the text instead."),
    );
  return h("div.copyable", {}, h("code", {}, text), h("button.quiet", { type: "button", onclick }, "Copy"));
}

/** Announces a result for a few seconds. @param {string} text */
export function toast(text) {
  const element = document.createElement("p");
  render(element, prose(text));
  byId("toasts").replaceChildren(element);
  setTimeout(() => element.remove(), TOAST_MS);
}

/** One line of a statement, which opens to its full text. @param {string} text */
export function statement(text) {
  return h("details", { key: text }, h("summary", {}, text || "(no statement)"), copyable(text));
}

/** A filter for the rows of a page, which is kept in its address. */
export function search() {
  const value = option("search") ?? "";
  const oninput = withValue((text) => setOption("search", text, redraw));
  return {
    input: h("input", { type: "search", placeholder: "Filter", "aria-label": "Filter", value, oninput }),
    admits: (/** @type {string[]} */ ...texts) => texts.some((text) => text.toLowerCase().includes(value.toLowerCase())),
  };
}
