// Menus: from a button (WAI-ARIA menu button pattern), and context menus.

/** @import { ComponentChildren } from "../../vendor/preact.js" */
/** @import { IconName } from "./icon.js" */

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { Fragment, h, render } from "../../vendor/preact.js";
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

/** Closes the context menu, if one is open. */
let closeContextMenu = () => {};

/**
 * Answers a `contextmenu` event on an element with a link. Shift and a right click open the browser's own menu.
 * @param {MouseEvent} event
 * @param {string} label the menu's accessible name
 * @param {MenuItems} items
 */
export function openContextMenu(event, label, items) {
  const owner = /** @type {HTMLElement} */ (event.currentTarget);
  const [anchor, shown] = [owner.querySelector("a"), items.filter((item) => !!item)];
  if (!anchor || shown.length === 0 || (event.shiftKey && event.button === 2)) return;
  event.preventDefault();
  closeContextMenu();
  const { left, right, top, bottom } = owner.getBoundingClientRect();
  const { clientX: x, clientY: y } = event;
  // From the keyboard, the event may have no position.
  const isInside = x >= left && x <= right && y >= top && y <= bottom;
  const at = isInside ? new DOMRect(x, y) : new DOMRect((left + right) / 2, (top + bottom) / 2);
  // Not within the owner, which may be scrolled out of the list.
  const container = (owner.closest("main, nav") ?? document.body).appendChild(document.createElement("div"));
  container.style.display = "contents";
  owner.dataset.hasMenu = "";
  closeContextMenu = () => {
    closeContextMenu = () => {};
    delete owner.dataset.hasMenu;
    render(null, container);
    container.remove();
  };
  render(h(Popup, { label, items: shown, anchor, at, onClose: () => closeContextMenu() }), container);
}

/**
 * @param {object} props
 * @param {string} props.label
 * @param {string} [props.heading]
 * @param {MenuItem[]} props.items
 * @param {HTMLElement} props.anchor gets the focus back
 * @param {DOMRect} [props.at] where a context menu opens
 * @param {() => void} props.onClose
 */
function Popup({ label, heading, items, anchor, at: point, onClose }) {
  const ref = useRef(/** @type {HTMLDivElement | null} */ (null));
  const entries = () => [.../** @type {NodeListOf<HTMLElement>} */ (ref.current?.querySelectorAll(".menu-item") ?? [])];

  useLayoutEffect(() => {
    const menu = ref.current;
    if (!menu) return undefined;
    // The top layer is not clipped by scrolling ancestors.
    menu.showPopover();
    place(menu, point ?? anchor.getBoundingClientRect());
    entries()[0]?.focus();
    /** @param {Event} event */
    const closeIfOutside = ({ target }) => {
      if (!(target instanceof Node && (menu.contains(target) || (!point && anchor.contains(target))))) onClose();
    };
    const listening = new AbortController();
    document.addEventListener("pointerdown", closeIfOutside, { signal: listening.signal });
    // A click into a message's frame arrives only as the window's loss of focus.
    for (const type of ["blur", "resize", "popstate"]) addEventListener(type, onClose, { signal: listening.signal });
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
  const onContextMenu = (/** @type {Event} */ event) => point && event.preventDefault();
  return h("div", { ref, class: "menu", popover: "manual", onKeyDown, onContextMenu },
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
  // Beside a point, there is no button to keep uncovered.
  const raised = anchor.height > 0 ? anchor.top - height - 4 : innerHeight - height - MARGIN_PX;
  const top = anchor.bottom + height + MARGIN_PX < innerHeight ? anchor.bottom + 4 : raised;
  menu.style.left = `${Math.max(left, MARGIN_PX)}px`;
  menu.style.top = `${Math.max(top, MARGIN_PX)}px`;
}
