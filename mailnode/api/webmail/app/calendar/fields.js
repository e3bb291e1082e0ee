// The controls of the forms for events, contacts and collections.

/** @import { ComponentChildren } from "../../vendor/preact.js" */

import { h } from "../../vendor/preact.js";
import { t } from "../texts/index.js";

/** @param {Event} event */
const target = (event) => /** @type {HTMLInputElement} */ (event.currentTarget);

/**
 * @param {string} label
 * @param {string | number} value
 * @param {(value: string) => void} onChange
 * @param {Record<string, unknown>} [attributes] with `rows`, a text area
 */
export function textField(label, value, onChange, attributes = {}) {
  const onInput = (/** @type {Event} */ event) => onChange(target(event).value);
  return h("label", { class: "field" }, h("span", null, label),
    h(attributes.rows ? "textarea" : "input", { class: "input", dir: "auto", value, onInput, ...attributes }));
}

/**
 * @param {string} label
 * @param {string} value
 * @param {string[][]} choices values with their labels
 * @param {(value: string) => void} onChange
 */
export function selectField(label, value, choices, onChange) {
  return h("label", { class: "field" }, h("span", null, label),
    h("select", { class: "input", value, onChange: (/** @type {Event} */ event) => onChange(target(event).value) },
      choices.map(([choice, text]) => h("option", { value: choice }, text))));
}

/**
 * @param {ComponentChildren} label
 * @param {boolean} checked
 * @param {(checked: boolean) => void} onChange
 */
export function checkbox(label, checked, onChange) {
  const toggle = (/** @type {Event} */ event) => onChange(target(event).checked);
  return h("label", { class: "check" }, h("input", { type: "checkbox", checked, onChange: toggle }), label);
}

/**
 * @param {string} label
 * @param {() => unknown} onClick
 * @param {Record<string, unknown>} [attributes]
 */
export function button(label, onClick, attributes = {}) {
  return h("button", { type: "button", class: "button", onClick, ...attributes }, label);
}

/** @param {string | undefined} text */
export function problem(text) {
  return text ? h("p", { class: "form-error", role: "alert" }, text) : null;
}

/**
 * @param {object} props
 * @param {{isBusy: boolean, error: string, run: (action: () => Promise<unknown>) => unknown}} props.action
 * @param {() => Promise<unknown>} props.onSave
 * @param {() => void} props.onClose
 * @param {string} [props.label] of the button that saves
 * @param {ComponentChildren} [props.children]
 */
export function Form({ action, onSave, onClose, label = t("calendar.save"), children }) {
  const onSubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    action.run(onSave);
  };
  return h("form", { class: "form", onSubmit }, children, problem(action.error),
    h("div", { class: "dialog-actions" },
      button(t("common.cancel"), () => onClose()),
      h("button", { type: "submit", class: "button primary", disabled: action.isBusy }, label)));
}

/**
 * Opens the browser's file dialog.
 * @param {string} accept
 * @param {(file: File) => unknown} onChosen
 */
export function chooseFile(accept, onChosen) {
  document.querySelector("#chosen-file")?.remove();
  const input = document.createElement("input");
  Object.assign(input, { type: "file", id: "chosen-file", accept, hidden: true });
  input.addEventListener("change", () => input.files?.[0] && onChosen(input.files[0]));
  (document.querySelector("dialog[open]") ?? document.body).append(input);
  input.click();
}
