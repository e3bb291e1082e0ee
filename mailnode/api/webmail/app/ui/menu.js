// A button that opens a menu (WAI-ARIA menu button pattern).

/** @import { ComponentChildren } from "../../vendor/preact.js" */
/** @import { IconName } from "./icon.js" */

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { Icon } from "./icon.js";

const MARGIN_PX = 8;

/**
 * @typedef {object} MenuItem
 * @property {string} label
 * @property {IconName} [icon]
 * @property {boolean} [checked] replaces the icon
 * @property {string} [color] that of the icon
 * @property {() => unknown} [run]
 * @property {string} [href]
 * @property {string} [download]
 */
/** @typedef {(MenuItem | false | null | undefined)[]} MenuItems */

/**
 * @param {object} props
 * @param {string} props.label the button's accessible name
 * @param {MenuItems} props.items entries that are not items are left out
 * @param {string} [props.heading]
 * @param {string} [props.class] replaces the button's class
 * @param {ComponentChildren} [props.children] replaces the button's icon
 */
export function Menu({ label, items, heading, class: className = "icon-button", children }) {
  const [open, setOpen] = useState(false);
  const button = useRef(/** @type {HTMLButtonElement | null} */ (null));
  const shown = items.filter((item) => !!item);
  if (shown.length === 0) return null;
  const aria = { "aria-label": label, "aria-haspopup": /** @type {const} */ ("menu"), "aria-expanded": open };
  return h(Fragment, null,
    h("button", { ref: button, type: "button", class: className, title: label, onClick: () => setOpen(!open), ...aria },
      children ?? h(Icon, { name: "more" })),
    open && button.current &&
      h(Popup, { label, heading, items: shown, anchor: button.current, onClose: () => setOpen(false) }));
}

/** @param {{label: string, heading?: string, items: MenuItem[], anchor: HTMLElement, onClose: () => void}} props */
function Popup({ label, heading, items, anchor, onClose }) {
  const ref = useRef(/** @type {HTMLDivElement | null} */ (null));
  const entries = () => [.../** @type {NodeListOf<HTMLElement>} */ (ref.current?.querySelectorAll(".menu-item") ?? [])];

  useLayoutEffect(() => {
    const menu = ref.current;
    if (!menu) return undefined;
    // The top layer is not clipped by scrolling ancestors.
    menu.showPopover();
    place(menu, anchor.getBoundingClientRect());
    entries()[0]?.focus();
    /** @param {Event} event */
    const closeIfOutside = ({ target }) => {
      if (!(target instanceof Node && (menu.contains(target) || anchor.contains(target)))) onClose();
    };
    const listening = new AbortController();
    document.addEventListener("pointerdown", closeIfOutside, { signal: listening.signal });
    // A click into a message's frame arrives only as the window's loss of focus.
    for (const type of ["blur", "resize"]) addEventListener(type, onClose, { signal: listening.signal });
    return () => listening.abort();
  }, []);

  const close = () => {
    anchor.focus();
    onClose();
  };
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    event.stopPropagation();
    const all = entries();
    const at = all.findIndex((entry) => entry === document.activeElement);
    /** @type {Record<string, number | undefined>} */
    const targets = { ArrowDown: (at + 1) % all.length, ArrowUp: at - 1, Home: 0, End: -1 };
    const target = targets[event.key];
    if (target !== undefined) all.at(target)?.focus();
    if (event.key === "Escape" || event.key === "Tab") close();
    if (target !== undefined || event.key === "Escape") event.preventDefault();
  };
  /** @param {MenuItem} item */
  const entry = ({ label: text, icon, checked, color, run, href, download }) => {
    const onClick = () => {
      close();
      run?.();
    };
    const role = checked === undefined ? /** @type {const} */ ("menuitem") : /** @type {const} */ ("menuitemcheckbox");
    const style = color ? { "--muted": color } : undefined;
    const shared = { class: "menu-item", role, "aria-checked": checked, tabIndex: -1, style, onClick };
    const content = [checked === undefined ? icon && h(Icon, { name: icon }) : h(Icon, { name: "check" }), text];
    if (href) return h("a", { ...shared, href, download }, content);
    return h("button", { ...shared, type: "button" }, content);
  };
  return h("div", { ref, class: "menu", popover: "manual", onKeyDown },
    heading && h("p", { class: "menu-heading" }, heading),
    h("div", { role: "menu", "aria-label": label }, items.map(entry)));
}

/**
 * Puts the menu below its button, or above it if there is no room, and keeps it inside the window.
 * @param {HTMLElement} menu
 * @param {DOMRect} anchor
 */
function place(menu, anchor) {
  const { width, height } = menu.getBoundingClientRect();
  const left = anchor.left + width + MARGIN_PX < innerWidth ? anchor.left : anchor.right - width;
  const top = anchor.bottom + height + MARGIN_PX < innerHeight ? anchor.bottom + 4 : anchor.top - height - 4;
  menu.style.left = `${Math.max(left, MARGIN_PX)}px`;
  menu.style.top = `${Math.max(top, MARGIN_PX)}px`;
}
