// Icons, drawn as strokes on a 24 by 24 grid, and buttons that show only an icon.

import { h } from "../../vendor/preact.js";

const CIRCLE = "M3 12a9 9 0 1 0 18 0 9 9 0 0 0-18 0";
const FOLDER = "M3 7a2 2 0 0 1 2-2h4l2 2.5h8a2 2 0 0 1 2 2V17a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2z";
const PAGE = "M14 3H7a2 2 0 0 0-2 2v14a2 2 0 0 0 2 2h10a2 2 0 0 0 2-2V8zM14 3v5h5";

const PATHS = {
  archive: "M3 4h18v5H3zM5 9v9a2 2 0 0 0 2 2h10a2 2 0 0 0 2-2V9M10 13h4",
  attachment: "M20 11.5l-8 8a5 5 0 0 1-7-7L13.5 4a3.3 3.3 0 0 1 4.7 4.7L10 17a1.6 1.6 0 0 1-2.3-2.3L15 7.5",
  back: "M19 12H5M11 6l-6 6 6 6",
  block: "M6 8a4 4 0 1 0 8 0 4 4 0 0 0-8 0M2.5 20a7.5 5.5 0 0 1 10-5.2M16 15.5l5 5M21 15.5l-5 5",
  bold: "M7 5h6a3.5 3.5 0 0 1 0 7H7zM7 12h7a3.5 3.5 0 0 1 0 7H7z",
  bullets: "M9 6h11M9 12h11M9 18h11M4.5 6h.01M4.5 12h.01M4.5 18h.01",
  calendar: "M4 6h16v14H4zM4 10h16M8 3v4M16 3v4",
  check: "M5 12.5l4.5 4.5L19 7.5",
  clearFormat: "M7 5h12M13 5L9 19M15 15l5 5M20 15l-5 5",
  clock: `${CIRCLE}M12 7v5l3 2`,
  close: "M6 6l12 12M18 6L6 18",
  code: "M8 7l-5 5 5 5M16 7l5 5-5 5",
  color: "M7 16l5-12 5 12M9 12h6M5 20h14",
  down: "M6 9l6 6 6-6",
  download: "M12 4v11M7 10.5l5 5 5-5M5 20h14",
  drafts: `${PAGE}M9 13h6M9 17h4`,
  edit: "M4 20l1-4.5L16.5 4a2.1 2.1 0 0 1 3.5 3.5L8.5 19zM14.5 6l3.5 3.5",
  expand: "M14 4h6v6M10 20H4v-6M20 4l-6 6M4 20l6-6",
  file: PAGE,
  filter: "M4 5h16l-6 8v6l-4-2v-4z",
  flag: "M5 21V4h14l-3 4.5 3 4.5H5",
  folder: FOLDER,
  forward: "M15 6l5 5-5 5M20 11H9a5 5 0 0 0-5 5v2",
  help: `${CIRCLE}M9.5 9.5a2.5 2.5 0 1 1 3.7 2.2c-.8.4-1.2 1-1.2 1.8M12 17h.01`,
  image: "M4 5h16v14H4zM4 16l5-5 4 4 2.5-2.5L20 17M15.5 9h.01",
  inbox: "M3 13l3-8h12l3 8v4a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2zM3 13h5l1.5 2.5h5L16 13h5",
  info: `${CIRCLE}M12 11v5M12 8h.01`,
  italic: "M10 5h8M6 19h8M14 5l-4 14",
  junk: `${CIRCLE}M5.7 5.7l12.6 12.6`,
  keyboard: "M3 6h18v12H3zM7 10h.01M12 10h.01M17 10h.01M8 14.5h8",
  label: "M4 4h7.5l9 9-7.5 7.5-9-9zM8.5 8.5h.01",
  link: "M10 14a4 4 0 0 0 5.7 0l3-3A4 4 0 0 0 13 5.3l-1 1M14 10a4 4 0 0 0-5.7 0l-3 3a4 4 0 0 0 5.7 5.7l1-1",
  menu: "M4 6h16M4 12h16M4 18h16",
  minimize: "M6 18h12",
  more: "M11.5 5.5h1v1h-1zM11.5 11.5h1v1h-1zM11.5 17.5h1v1h-1z",
  move: `${FOLDER}M8.5 13.5h7M13 11l2.5 2.5L13 16`,
  numbers: "M10 6h10M10 12h10M10 18h10M4 5l1.5-1v5.5M4 14.5c2-1.5 3.5.5 2 2L4 19h3",
  plus: "M12 5v14M5 12h14",
  print: "M7 9V4h10v5M7 17H4V9h16v8h-3M7 14h10v6H7z",
  quote: "M5 5v14M10 8h9M10 12h9M10 16h6",
  read: "M3 10l9-6 9 6v8a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2zM3 10l9 6 9-6",
  reply: "M9 6l-5 5 5 5M4 11h11a5 5 0 0 1 5 5v2",
  replyAll: "M7.5 6l-5 5 5 5M13 6l-5 5 5 5M8 11h8a5 5 0 0 1 5 5v2",
  right: "M9 6l6 6-6 6",
  search: "M4 11a7 7 0 1 0 14 0 7 7 0 0 0-14 0M16 16l4.5 4.5",
  send: "M21 3L3 10l7.5 3.5L14 21zM21 3L10.5 13.5",
  settings: "M4 7h9M17 7h3M4 17h3M11 17h9M13 7a2 2 0 1 0 4 0 2 2 0 0 0-4 0M7 17a2 2 0 1 0 4 0 2 2 0 0 0-4 0",
  shield: "M12 3l8 3v6c0 4.5-3.5 7.5-8 9-4.5-1.5-8-4.5-8-9V6zM12 8v4.5M12 16h.01",
  shrink: "M20 10h-6V4M4 14h6v6M14 10l6-6M10 14l-6 6",
  signOut: "M10 4H6a2 2 0 0 0-2 2v12a2 2 0 0 0 2 2h4M15 8l4 4-4 4M19 12H9",
  sort: "M8 19V5M4 9l4-4 4 4M16 5v14M12 15l4 4 4-4",
  trash: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5",
  underline: "M7 4v7a5 5 0 0 0 10 0V4M5 20h14",
  unread: "M3 7a2 2 0 0 1 2-2h14a2 2 0 0 1 2 2v10a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2zM3.5 7l8.5 6 8.5-6",
  up: "M6 15l6-6 6 6",
  user: "M8 8a4 4 0 1 0 8 0 4 4 0 0 0-8 0M4.5 20a7.5 5.5 0 0 1 15 0",
  warning: "M12 4l9.5 16h-19zM12 10v4M12 17h.01",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {{name: IconName}} props */
export function Icon({ name }) {
  const attributes = { class: `icon icon-${name}`, viewBox: "0 0 24 24", "aria-hidden": true };
  return h("svg", attributes, h("path", { d: PATHS[name] }));
}

/**
 * @param {object} props
 * @param {IconName} props.icon
 * @param {string} props.label the accessible name and the tooltip
 * @param {(event: MouseEvent) => void} props.onClick
 * @param {boolean} [props.pressed] makes it a toggle
 * @param {boolean} [props.disabled]
 * @param {string} [props.class]
 */
export function IconButton({ icon, label, onClick, pressed, disabled, class: extra = "" }) {
  const names = { "aria-label": label, title: label, "aria-pressed": pressed };
  return h("button", { type: "button", class: `icon-button ${extra}`, onClick, disabled, ...names },
    h(Icon, { name: icon }));
}
