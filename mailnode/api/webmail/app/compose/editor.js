// The rich text editor: Squire, with a toolbar.

/** @import { IconName } from "../ui/icon.js" */
/** @import { TextKey } from "../texts/index.js" */

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import Squire from "../../vendor/squire.js";
import { t } from "../texts/index.js";
import { openDialog } from "../ui/dialog.js";
import { Icon } from "../ui/icon.js";
import { Menu } from "../ui/menu.js";
import { isValid } from "./addresses.js";
import { toEditable } from "./html.js";
import { COLOR, painted } from "./styles.js";

/**
 * @typedef {object} Tool
 * @property {IconName} icon
 * @property {TextKey} label
 * @property {string} [tag] the element that it toggles
 * @property {(editor: Squire) => unknown} apply
 * @property {(editor: Squire) => unknown} [remove]
 */

/** @type {Tool[]} */
const TOOLS = [
  { icon: "bold", label: "format.bold", tag: "B", apply: (e) => e.bold(), remove: (e) => e.removeBold() },
  { icon: "italic", label: "format.italic", tag: "I", apply: (e) => e.italic(), remove: (e) => e.removeItalic() },
  {
    icon: "underline", label: "format.underline", tag: "U",
    apply: (e) => e.underline(), remove: (e) => e.removeUnderline(),
  },
  {
    icon: "bullets", label: "format.bullets", tag: "UL",
    apply: (e) => e.makeUnorderedList(), remove: (e) => e.removeList(),
  },
  {
    icon: "numbers", label: "format.numbers", tag: "OL",
    apply: (e) => e.makeOrderedList(), remove: (e) => e.removeList(),
  },
  {
    icon: "quote", label: "format.quote", tag: "BLOCKQUOTE",
    apply: (e) => e.increaseQuoteLevel(), remove: (e) => e.decreaseQuoteLevel(),
  },
  { icon: "link", label: "format.link", tag: "A", apply: askForLink, remove: (e) => e.removeLink() },
  { icon: "clearFormat", label: "format.clear", apply: (e) => e.removeAllFormatting() },
];
const PALETTE = /** @type {const} */ ([
  ["color.red", "color", "#c5221f"],
  ["color.orange", "color", "#b45309"],
  ["color.green", "color", "#137333"],
  ["color.blue", "color", "#1a56db"],
  ["color.purple", "color", "#7e22ce"],
  ["color.highlight", "background-color", "#fde047"],
]);

/** The undo history of a text beyond this many bytes is limited. */
const UNDO = { documentSizeThreshold: 20_000, undoLimit: 100 };

/**
 * The editable text. It keeps its own content: `html` is read only once.
 * @param {object} props
 * @param {string} props.html
 * @param {string} props.label
 * @param {(html: string) => void} props.onInput
 * @param {(editor: Squire) => void} props.onReady
 * @param {(cid: string) => string | undefined} [props.imageUrl]
 */
export function Editor({ html, label, onInput, onReady, imageUrl = () => undefined }) {
  const root = useRef(/** @type {HTMLDivElement | null} */ (null));
  const latest = useRef({ onInput, imageUrl });
  latest.current = { onInput, imageUrl };
  useLayoutEffect(() => {
    if (!root.current) return undefined;
    const editor = new Squire(root.current, {
      blockAttributes: { dir: "auto" },
      undo: UNDO,
      sanitizeToDOMFragment: (source) => toEditable(source, latest.current.imageUrl),
      didError: console.error,
    });
    editor.setHTML(html);
    // Squire also reports changes that only it cares about, such as the marks of its selection.
    let previous = editor.getHTML();
    editor.addEventListener("input", () => {
      const current = editor.getHTML();
      if (current !== previous) latest.current.onInput(previous = current);
    });
    editor.addEventListener("willPaste", (/** @type {Event} */ event) => {
      // Squire merges the first pasted block into the current line, which would take a list's first item out of it.
      const { fragment } = /** @type {CustomEvent<{fragment?: DocumentFragment}>} */ (event).detail;
      const first = fragment?.querySelector("li")?.textContent?.trim();
      if (first && fragment?.textContent?.trim().startsWith(first) && !editor.hasFormat("LI")) {
        fragment.prepend(editor.createDefaultBlock());
      }
    });
    for (const key of ["Ctrl-k", "Meta-k"]) {
      editor.setKeyHandler(key, (_, event) => {
        event.preventDefault();
        askForLink(editor);
      });
    }
    onReady(editor);
    return () => editor.destroy();
  }, []);
  const names = { role: "textbox", "aria-multiline": true, "aria-label": label };
  return h("div", { ref: root, class: "rich-text editor", tabIndex: 0, ...names });
}

/**
 * The formatting buttons. They are one tab stop; the arrow keys move between them.
 * @param {{editor: Squire | null}} props
 */
export function Toolbar({ editor }) {
  const [path, setPath] = useState("");
  const [current, setCurrent] = useState(0);
  const [, rerender] = useState({});
  useLayoutEffect(() => {
    editor?.addEventListener("pathChange", () => setPath(editor.getPath()));
    editor?.addEventListener("select", () => rerender({}));
  }, [editor]);

  const isActive = (/** @type {Tool} */ { tag }) => Boolean(tag && path && editor?.hasFormat(tag));
  const run = (/** @type {Tool} */ tool) => {
    if (editor) (isActive(tool) && tool.remove ? tool.remove : tool.apply)(editor);
    rerender({});
  };
  /** @type {(property: string, color?: string) => void} */
  const setColor = (property, color) => {
    const old = { tag: "SPAN", attributes: { [COLOR]: property } };
    const attributes = color && { ...old.attributes, ...painted(`${property}:${color}`) };
    editor?.changeFormat(attributes ? { tag: "SPAN", attributes } : null, old);
  };
  const icon = /** @type {const} */ ("color");
  const colors = [
    ...PALETTE.map(([key, property, color]) => ({ label: t(key), icon, color, run: () => setColor(property, color) })),
    { label: t("color.none"), icon, run: () => ["color", "background-color"].forEach((each) => setColor(each)) },
  ];
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    const toolbar = /** @type {HTMLElement} */ (event.currentTarget);
    if (step) toolbar.querySelectorAll("button")[(current + step + TOOLS.length) % TOOLS.length].focus();
  };
  return h("div", { class: "format-bar", role: "toolbar", "aria-label": t("format.toolbar"), onKeyDown },
    TOOLS.map((tool, index) => h("button", {
      type: "button",
      class: "icon-button",
      title: t(tool.label),
      "aria-label": t(tool.label),
      "aria-pressed": tool.tag ? isActive(tool) : undefined,
      tabIndex: index === current ? 0 : -1,
      onFocus: () => setCurrent(index),
      // Keeps the selection in the editor.
      onMouseDown: (/** @type {Event} */ event) => event.preventDefault(),
      onClick: () => run(tool),
    }, h(Icon, { name: tool.icon }))),
    h(Menu, { label: t("color.menu"), items: colors }, h(Icon, { name: icon })));
}

/**
 * What the user most likely means by `text`; null if it is no web or mail address.
 * @param {string} text
 */
function linkTarget(text) {
  const typed = text.trim();
  if (isValid({ email: typed }) && !typed.includes("/")) return `mailto:${typed}`;
  const url = /^[a-z][a-z0-9+-]*:(?!\d)|^tel:/i.test(typed) ? typed : `https://${typed}`;
  return /^(?:https?|mailto|tel):\S+$/i.test(url) && URL.canParse(url) ? url : null;
}

/** @param {Squire} editor */
async function askForLink(editor) {
  const range = editor.getSelection().cloneRange();
  const url = await openDialog(t("format.link"), (/** @type {(url?: string) => void} */ close) =>
    h(LinkForm, { close }));
  editor.focus().setSelection(range);
  if (url) editor.makeLink(url);
}

/** @param {{close: (url?: string) => void}} props */
function LinkForm({ close }) {
  const [text, setText] = useState("");
  const [isRefused, setRefused] = useState(false);
  const onSubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const url = linkTarget(text);
    if (url) close(url);
    else setRefused(true);
  };
  const onInput = (/** @type {Event} */ event) => setText(/** @type {HTMLInputElement} */ (event.target).value);
  return h("form", { class: "form", onSubmit },
    h("div", { class: "field" },
      h("label", { for: "link-target" }, t("format.linkTarget")),
      h("input", { id: "link-target", class: "input", inputMode: "url", autofocus: true, value: text, onInput })),
    isRefused && h("p", { class: "form-error", role: "alert" }, t("format.linkInvalid")),
    h("div", { class: "dialog-actions" },
      h("button", { type: "button", class: "button", onClick: () => close() }, t("common.cancel")),
      h("button", { type: "submit", class: "button primary" }, t("format.linkInsert"))));
}
