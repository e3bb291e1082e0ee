// Modal dialogs. The browser's <dialog> traps the focus and gives it back.

/** @import { ComponentChildren } from "../../vendor/preact.js" */

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { h, render } from "../../vendor/preact.js";
import { t } from "../texts/index.js";
import { IconButton } from "./icon.js";

/** What holds the input of a form. Recipients and pictures are not in a field. */
const FIELDS = "input:not([type=search], [type=file]), select, textarea, [contenteditable], .recipient, form img";
const TEXT_FIELDS = "input:not([type=checkbox], [type=radio], [type=file]), textarea";
/** One of these precedes a change by the user. */
const INTERACTIONS = ["pointerdown", "keydown", "click", "beforeinput", "drop"];

/** For each open dialog, whether it has unsaved input. @type {Set<() => boolean>} */
const guards = new Set();

/** Whether leaving the page would lose input in a dialog. */
export function hasUnsavedDialog() {
  return [...guards].some((isUnsaved) => isUnsaved());
}

/**
 * Returns a test for unsaved input. The fields are first read when the user turns to them, as a form may load late.
 * @param {HTMLElement} dialog
 */
function watchInput(dialog) {
  const fields = (/** @type {string} */ selector) => /** @type {HTMLInputElement[]} */ (
    [...dialog.querySelectorAll(selector)].filter((field) => !field.closest("[data-unguarded]")));
  const read = () => JSON.stringify(
    fields(FIELDS).map((field) => [field.value ?? field.src ?? field.textContent, field.checked]));
  /** @type {string | undefined} */
  let initial;
  let isSubmitted = false;
  for (const type of INTERACTIONS) dialog.addEventListener(type, () => (initial ??= read()), true);
  // Autofill needs none of them.
  dialog.addEventListener("input", () => (initial ??= ""), true);
  dialog.addEventListener("submit", () => (isSubmitted = true), true);
  return () => {
    // A form that stays open, to add one entry after another, empties itself when it has saved.
    const isEmptied = isSubmitted && fields(TEXT_FIELDS).every(({ value }) => !value);
    return dialog.querySelector("[data-unsaved]") !== null || (!isEmptied && (initial ?? read()) !== read());
  };
}

/**
 * A dialog that is open for as long as it is rendered. An element with `autofocus` gets the focus.
 *
 * Escape and the close button ask first if a field was changed. Fields within an element with `data-unguarded` do not
 * count; content that tracks its own changes sets `data-unsaved` instead.
 * @param {{title: string, onClose: () => void, class?: string, children?: ComponentChildren}} props
 */
export function Dialog({ title, onClose, class: extra = "", children }) {
  const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [guard] = useState({ isUnsaved: /** @type {() => boolean} */ (() => false), isAsking: false });
  useLayoutEffect(() => {
    const dialog = ref.current;
    if (!dialog) return undefined;
    dialog.showModal();
    guards.add(guard.isUnsaved = watchInput(dialog));
    return () => {
      guards.delete(guard.isUnsaved);
      dialog.close();
    };
  }, []);
  const dismiss = async () => {
    if (!guards.has(guard.isUnsaved) || !guard.isUnsaved()) return onClose();
    // The browser has closed it, as for a phone's Back button.
    if (!ref.current?.open) ref.current?.showModal();
    if (guard.isAsking) return undefined;
    guard.isAsking = true;
    const question = { title: t("unsaved.title"), text: t("unsaved.text"), action: t("unsaved.discard") };
    const isDiscarded = await confirmAction({ ...question, cancel: t("unsaved.keep") });
    guard.isAsking = false;
    return isDiscarded ? onClose() : undefined;
  };
  // Browsers do not let a page refuse the `cancel` event twice in a row, so Escape is handled as a key.
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    if (event.key !== "Escape" || event.isComposing || event.defaultPrevented) return;
    event.preventDefault();
    if (!event.repeat) void dismiss();
  };
  // There Escape closes only the suggestions.
  const onKeyDownCapture = (/** @type {KeyboardEvent} */ event) => {
    const target = /** @type {Element} */ (event.target);
    if (event.key === "Escape" && target.matches("[role=combobox][aria-expanded=true]")) event.preventDefault();
  };
  const events = { onClose: dismiss, onKeyDown, onKeyDownCapture };
  return h("dialog", { ref, class: `dialog ${extra}`, "aria-label": title, ...events },
    h("div", { class: "dialog-head" },
      h("h2", null, h("bdi", null, title)),
      h(IconButton, { icon: "close", label: t("common.close"), onClick: dismiss })),
    h("div", { class: "dialog-body" }, children));
}

/**
 * Shows a dialog until its content calls `close`.
 * @template T
 * @param {string} title
 * @param {(close: (result?: T) => void) => ComponentChildren} content
 * @param {string} [className]
 * @returns {Promise<T | undefined>} the argument of `close`; undefined if the user dismissed the dialog
 */
export function openDialog(title, content, className) {
  return mountDialog((close) => h(Dialog, { title, class: className, onClose: () => close() }, content(close)));
}

/**
 * As `openDialog`, for content that renders the `Dialog` itself.
 * @template T
 * @param {(close: (result?: T) => void) => ComponentChildren} content
 * @returns {Promise<T | undefined>}
 */
export function mountDialog(content) {
  const container = document.body.appendChild(document.createElement("div"));
  return new Promise((resolve) => {
    /** @param {T} [result] */
    const close = (result) => {
      render(null, container);
      container.remove();
      resolve(result);
    };
    render(content(close), container);
  });
}

/**
 * Asks before something that cannot be undone.
 * @param {{title: string, text: string, action: string, cancel?: string}} question
 * @returns {Promise<boolean>}
 */
export async function confirmAction({ title, text, action, cancel = t("common.cancel") }) {
  const answer = await openDialog(title, (/** @type {(result?: boolean) => void} */ close) => [
    h("p", null, text),
    h("div", { class: "dialog-actions" },
      h("button", { type: "button", class: "button", autofocus: true, onClick: () => close() }, cancel),
      h("button", { type: "button", class: "button danger", onClick: () => close(true) }, action)),
  ]);
  return answer === true;
}
