// Modal dialogs. The browser's <dialog> traps the focus, closes on Escape and gives the focus back.

/** @import { ComponentChildren } from "../../vendor/preact.js" */

import { useLayoutEffect, useRef } from "../../vendor/hooks.js";
import { h, render } from "../../vendor/preact.js";
import { t } from "../texts/index.js";
import { IconButton } from "./icon.js";

/**
 * A dialog that is open for as long as it is rendered. An element with `autofocus` gets the focus.
 * @param {{title: string, onClose: () => void, class?: string, children?: ComponentChildren}} props
 */
export function Dialog({ title, onClose, class: extra = "", children }) {
  const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    return () => dialog?.close();
  }, []);
  return h("dialog", { ref, class: `dialog ${extra}`, "aria-label": title, onClose },
    h("div", { class: "dialog-head" },
      h("h2", null, title),
      h(IconButton, { icon: "close", label: t("common.close"), onClick: onClose })),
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
 * @param {{title: string, text: string, action: string}} question
 * @returns {Promise<boolean>}
 */
export async function confirmAction({ title, text, action }) {
  const answer = await openDialog(title, (/** @type {(result?: boolean) => void} */ close) => [
    h("p", null, text),
    h("div", { class: "dialog-actions" },
      h("button", { type: "button", class: "button", autofocus: true, onClick: () => close() }, t("common.cancel")),
      h("button", { type: "button", class: "button danger", onClick: () => close(true) }, action)),
  ]);
  return answer === true;
}
