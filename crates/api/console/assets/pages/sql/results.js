// The results of a script.

/**
 * @import { View } from "../../dom.js"
 * @import { ScriptOutcome, StatementResult } from "../../types"
 */

import { ApiError } from "../../api.js";
import { downloadCsv } from "../../csv.js";
import { h } from "../../dom.js";
import { count, milliseconds } from "../../format.js";
import { card, failure, muted, notice } from "../../widgets.js";

/** The page is drawn again every few seconds. The CSV file has all rows. */
const CELLS_SHOWN_MAX = 5000;
const CHARACTERS_SHOWN_MAX = 2000;

/** @param {ScriptOutcome | ApiError | null} outcome */
export function outcomeView(outcome) {
  if (!outcome || outcome instanceof ApiError) return outcome && failure(outcome);
  const { results, error, is_rolled_back } = outcome;
  return [
    error && errorView(results.length > 0 ? `Statement ${results.length + 1}: ${error}` : error),
    is_rolled_back &&
      notice("warning", "The script has left a transaction open, which is rolled back. Each run has its own session."),
    results.map((result, index) => resultCard(index + 1, result, CELLS_SHOWN_MAX / results.length)),
  ];
}

/** A server's message is shown as it is, because it may quote names and data. @param {string} message */
export function errorView(message) {
  return h("div.notice.bad", { role: "alert" }, h("p", {}, message));
}

/** @type {(number: number, result: StatementResult, cellsMax: number) => View} */
function resultCard(number, { columns, rows, changed_count, elapsed_ms }, cellsMax) {
  const [title, time] = [`Result ${number}`, milliseconds(elapsed_ms)];
  if (columns.length === 0)
    return card(title, muted(changed_count > 0 ? `${count(changed_count, "row")} changed` : "Done", ` in ${time}`));
  const shown = rows.slice(0, Math.ceil(cellsMax / columns.length));
  const summary = `${count(rows.length, "row")} in ${time}${shown.length < rows.length ? `; the first ${shown.length} are shown` : ""}`;
  const head = columns.map((column) => h("th", { scope: "col" }, column));
  const body = shown.map((row) =>
    h(
      "tr",
      {},
      row.map((value, index) => h("td", { "data-title": columns[index] }, cell(value))),
    ),
  );
  return card(
    title,
    [muted(summary), h("button", { onclick: () => downloadCsv("result.csv", [columns, ...rows]) }, "Download CSV")],
    h("div.table.result", { tabindex: 0 }, h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, body))),
  );
}

/** @param {string | null} value */
function cell(value) {
  if (value === null) return muted("NULL");
  return [value.slice(0, CHARACTERS_SHOWN_MAX), value.length > CHARACTERS_SHOWN_MAX && muted("…")];
}
