// The dialog through which every change is made.
//
// Invariant: the user can confirm only the request whose dry run has succeeded, and whose plan and command are shown.

/**
 * @import { View } from "./dom.js"
 * @import { Plan } from "./types"
 *
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {string} [value] Its initial value.
 * @property {string[][]} [choices] The values and texts of a drop-down list.
 * @property {Record<string, unknown>} [attributes] The attributes of its input, which is required by default.
 *
 * @typedef {object} Request
 * @property {string} operation
 * @property {object} [input]
 * @property {string[]} command The arguments with which `borealis` makes the same change.
 *
 * @typedef {object} Action
 * @property {string} title
 * @property {string | null} cluster
 * @property {Field[]} [fields]
 * @property {(values: Record<string, string>) => Request} request
 * @property {string} [effect] What the user should expect, if the plan names no consequence.
 * @property {string} [confirmation] What the user has to type before data is deleted.
 * @property {(result: any) => string} [outcome] Describes the result.
 * @property {(result: any) => string} [destination] The page to show afterwards.
 */

import { ApiError, attempt, change, plan, session } from "./api.js";
import { h, render } from "./dom.js";
import { capitalized, shell } from "./format.js";
import { reload } from "./route.js";
import { copyable, failure, notice, select, toast, withValue } from "./widgets.js";

/** The dry run waits for a pause in the user's typing. */
const TYPING_PAUSE_MS = 250;

/**
 * A button that opens an action's dialog.
 * @param {Action} action
 * @param {{ text?: string, kind?: "primary" | "quiet" | "danger", disabledBecause?: string | false }} options
 */
export function actionButton(action, { text, kind, disabledBecause } = {}) {
  const reason = session?.is_read_only ? "Your access key is read-only." : disabledBecause;
  const onclick = () => new ActionDialog(action).open();
  return h(
    "button",
    { class: kind, disabled: Boolean(reason), title: reason, "aria-label": text && action.title, onclick },
    text ?? action.title,
  );
}

class ActionDialog {
  #element = document.createElement("dialog");
  /** @type {"incomplete" | "checking" | "ready" | "running" | "failed" | "done"} */
  #state = "incomplete";
  /** @type {Plan | null} */
  #plan = null;
  /** The error, or the notices of the result. @type {View} */
  #report = null;
  #typed = "";
  #timer = 0;
  #action;
  #values;

  /** @param {Action} action */
  constructor(action) {
    this.#action = action;
    this.#values = Object.fromEntries(
      (action.fields ?? []).map((field) => [field.name, field.value ?? field.choices?.[0]?.[0] ?? ""]),
    );
  }

  open() {
    this.#element.ariaLabel = this.#action.title;
    this.#element.onclose = () => this.#element.remove();
    this.#show();
    this.#check(0);
  }

  #show() {
    this.#draw();
    if (!this.#element.open) document.body.appendChild(this.#element).showModal();
  }

  /** Runs the dry run for the current values. @param {number} delayMs */
  #check(delayMs) {
    clearTimeout(this.#timer);
    [this.#plan, this.#report, this.#timer] = [null, null, 0];
    this.#state = this.#element.querySelector("fieldset :invalid") ? "incomplete" : "checking";
    this.#draw();
    if (this.#state === "incomplete") return;
    const timer = setTimeout(async () => {
      const { operation, input } = this.#action.request(this.#values);
      const result = await attempt(plan(operation, this.#action.cluster, input));
      if (timer !== this.#timer) return;
      if (result instanceof ApiError) [this.#state, this.#report] = ["failed", failure(result)];
      else [this.#state, this.#plan] = ["ready", result];
      this.#draw();
    }, delayMs);
    this.#timer = timer;
  }

  get #canRun() {
    return this.#state === "ready" && this.#typed === (this.#action.confirmation ?? "");
  }

  async #run() {
    const { cluster, request, outcome, destination } = this.#action;
    const { operation, input } = request(this.#values);
    this.#state = "running";
    this.#draw();
    const result = await attempt(change(operation, cluster, input));
    reload();
    if (result instanceof ApiError) {
      if (result.code === "unreachable")
        result.hint = "the change may have taken effect, so check the events before you repeat it";
      [this.#state, this.#report] = ["failed", failure(result)];
      return this.#show();
    }
    toast(outcome?.(result) ?? `Done: ${this.#plan?.action}.`);
    if (destination && this.#element.open) location.hash = destination(result);
    [this.#state, this.#report] = ["done", notice("warning", ...(result?.notices ?? []))];
    if (this.#report) this.#show();
    else this.#element.close();
  }

  #draw() {
    const { title, fields = [], confirmation } = this.#action;
    const hasBegun = this.#state === "running" || this.#state === "done";
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      if (this.#state === "failed") this.#check(0);
      else if (this.#canRun) this.#run();
    };
    const oninput = withValue((text) => {
      this.#typed = text;
      this.#draw();
    });
    const close = { type: "button", autofocus: fields.length === 0 && !confirmation, onclick: () => this.#element.close() };
    const content = [
      h("h2", {}, title),
      fields.length > 0 &&
        h(
          "fieldset",
          { disabled: hasBegun },
          fields.map((field) => this.#field(field)),
        ),
      h("div.stack", { "aria-live": "polite" }, this.#report || this.#consequence()),
      confirmation && h("label", {}, `Type ${confirmation} to confirm`, h("input", { autocomplete: "off", oninput })),
      this.#state !== "incomplete" && h("div", {}, h("h3", {}, "The same from the command line"), copyable(this.#command())),
      h("footer", {}, h("button", close, hasBegun ? "Close" : "Cancel"), this.#submitButton()),
    ];
    render(this.#element, h("form.stack", { onsubmit }, content));
  }

  /** @param {Field} field */
  #field({ name, label, choices, attributes }) {
    const value = this.#values[name];
    const set = (/** @type {string} */ text) => {
      this.#values[name] = text;
      this.#check(TYPING_PAUSE_MS);
    };
    const input = { required: true, autocomplete: "off", autocapitalize: "off", ...attributes, value, oninput: withValue(set) };
    return h("label", {}, label, choices ? select(label, choices, value, set) : h("input", input));
  }

  #consequence() {
    if (!this.#plan)
      return notice("info", this.#state === "checking" ? "Checking…" : "Complete the form to see what will happen.");
    const { action, consequence } = this.#plan;
    return notice(consequence ? "warning" : "info", `${capitalized(action)}.`, consequence ?? this.#action.effect);
  }

  #command() {
    const { cluster, request } = this.#action;
    const target = [...(cluster ? ["--cluster", cluster] : []), ...(session ? ["--dir", session.directory] : [])];
    return shell(["borealis", ...request(this.#values).command, ...target]);
  }

  #submitButton() {
    if (this.#state === "done") return null;
    if (this.#state === "failed") return h("button", {}, "Check again");
    const props = { class: this.#plan?.consequence && "danger", disabled: !this.#canRun };
    return h("button.primary", props, this.#state === "running" ? "Working…" : this.#action.title);
  }
}
