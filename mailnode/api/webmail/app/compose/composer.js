// The composer's form.

/** @import Squire from "../../vendor/squire.js" */
/** @import { DraftController } from "./controller.js" */
/** @import { ComposerState } from "./types.js" */

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { subjectDirection } from "../mail/subject.js";
import { useStore } from "../store.js";
import { t } from "../texts/index.js";
import { confirmAction } from "../ui/dialog.js";
import { Icon, IconButton } from "../ui/icon.js";
import { Menu } from "../ui/menu.js";
import { showError } from "../ui/toast.js";
import { formatAddress, unique } from "./addresses.js";
import { Attachments } from "./attachments.js";
import { Editor, Toolbar } from "./editor.js";
import { CID, SIGNATURE, toBodies, toEditable } from "./html.js";
import { isWildcard, signatureBlock } from "./identities.js";
import { textToHtml } from "./plain-text.js";
import { asPlain } from "./prepare.js";
import { Recipients } from "./recipients.js";
import { insertTemplate, saveTemplate } from "./templates.js";

const INLINE_IMAGE = /^image\/(?:png|jpeg|gif|webp)$/;

/** @param {Event} event */
function valueOf(event) {
  return /** @type {HTMLInputElement} */ (event.target).value;
}

/**
 * @param {object} props
 * @param {DraftController} props.controller
 * @param {(isLater?: boolean) => void} props.onSend
 * @param {() => void} props.onClose
 * @param {() => void} props.onDiscard
 * @param {number} props.attention changes when the window should come to the front
 */
export function Composer({ controller, onSend, onClose, onDiscard, attention }) {
  const state = useStore(controller.state);
  const { draft, phase, uploads, error } = state;
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const picker = useRef(/** @type {HTMLInputElement | null} */ (null));
  const [richEditor, setEditor] = useState(/** @type {Squire | null} */ (null));
  const isPlain = draft.text !== undefined;
  const editor = isPlain ? null : richEditor;
  const [size, setSize] = useState(/** @type {"docked" | "minimized" | "expanded"} */ ("docked"));
  const [shown, setShown] = useState({ cc: draft.cc.length > 0, bcc: draft.bcc.length > 0 });
  const [wantedField, focusField] = useState({ id: "" });
  const [isDragging, setDragging] = useState(false);
  const isLocked = phase !== "editing";

  useLayoutEffect(() => {
    if (size === "minimized") setSize("docked");
    if (editor || isPlain) focusField({ id: draft.to.length === 0 ? "to" : draft.subject ? "text" : "subject" });
  }, [editor, attention]);
  useLayoutEffect(() => {
    if (wantedField.id === "text" && !isLocked && editor) editor.focus();
    else if (wantedField.id) (isLocked ? root.current : document.getElementById(`compose-${wantedField.id}`))?.focus();
  }, [wantedField]);
  // A locked form cannot hold the focus.
  useLayoutEffect(() => {
    if (isLocked) root.current?.focus();
  }, [isLocked]);

  /** @type {(files: Iterable<File>, mayInline: boolean) => void} */
  const addFiles = (files, mayInline) => {
    /** @type {string[]} */
    const refusals = [];
    for (const file of isLocked ? [] : files) {
      const added = controller.attach(file, mayInline && INLINE_IMAGE.test(file.type));
      if (typeof added === "string") refusals.push(added);
      else if (added.cid) {
        editor?.insertImage(controller.imageUrl(added.cid) ?? "", { [CID]: added.cid, alt: added.name });
      }
    }
    // After the editor has reported its change, which clears the error.
    if (refusals.length > 0) setTimeout(() => controller.showError([...new Set(refusals)].join(" ")));
  };
  /** Leaving a field of recipients turns its text into a chip. */
  const finishing = (/** @type {() => void} */ action) => () => {
    const focused = document.activeElement;
    if (focused instanceof HTMLInputElement && focused.role === "combobox") {
      focused.blur();
      focused.focus();
    }
    action();
  };

  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    event.stopPropagation();
    if (event.key === "Escape" && !event.isComposing && !event.defaultPrevented) finishing(onClose)();
  };
  // Before the editor sees the key.
  const onKeyDownCapture = (/** @type {KeyboardEvent} */ event) => {
    const action = { Enter: onSend, s: () => controller.saveInBackground() }[event.key];
    if (!action || !(event.ctrlKey || event.metaKey) || event.altKey) return;
    event.preventDefault();
    finishing(action)();
  };
  const onPasteCapture = (/** @type {ClipboardEvent} */ event) => {
    const { files = [], types = [] } = event.clipboardData ?? {};
    // Word processors add a picture of the copied text.
    if (files.length === 0 || (types.includes("text/html") && types.includes("text/plain"))) return;
    event.preventDefault();
    event.stopPropagation();
    addFiles(files, editor?.getRoot().contains(/** @type {Node} */ (event.target)) ?? false);
  };
  const onDrag = (/** @type {DragEvent} */ event) => {
    const transfer = event.dataTransfer;
    if (!transfer?.types.includes("Files")) return;
    event.preventDefault();
    event.stopPropagation();
    const isInside = root.current?.contains(/** @type {Node | null} */ (event.relatedTarget)) ?? false;
    setDragging(event.type === "dragover" || (event.type === "dragleave" && isInside));
    if (event.type === "drop") addFiles(transfer.files, false);
  };
  const onPicked = () => {
    addFiles([...(picker.current?.files ?? [])], false);
    if (picker.current) picker.current.value = "";
  };

  /** @param {"to" | "cc" | "bcc"} field */
  const recipients = (field, /** @type {import("../../vendor/preact.js").ComponentChildren} */ extra = null) =>
    h(Recipients, {
      id: `compose-${field}`,
      label: t(`compose.${field}`),
      addresses: draft[field],
      onChange: (addresses) => controller.change({ [field]: addresses }),
    }, extra);
  const isShown = (/** @type {"cc" | "bcc"} */ field) => shown[field] || draft[field].length > 0;
  const reveal = (/** @type {"cc" | "bcc"} */ field) => !isShown(field) && h("button", {
    type: "button",
    class: "reveal",
    "aria-label": t("compose.addField", { field: t(`compose.${field}`) }),
    onClick: () => {
      setShown({ ...shown, [field]: true });
      focusField({ id: field });
    },
  }, t(`compose.${field}`));
  const togglePlain = async () => {
    const question = { title: t("compose.plain"), text: t("compose.plainLoses"), action: t("format.clear") };
    if (!isPlain && /<(?!\/|div|br)/.test(controller.draft.html) && !(await confirmAction(question))) return;
    const { text } = controller.draft;
    setEditor(null);
    controller.change(text === undefined ? asPlain(controller.draft) : { text: undefined, html: textToHtml(text) });
  };
  const toggleReceipt = () => controller.change({ wantsReceipt: !controller.draft.wantsReceipt });
  /** @type {import("../ui/menu.js").MenuItems} */
  const options = isLocked ? [] : [
    { label: t("compose.sendLater"), icon: "clock", run: () => onSend(true) },
    { label: t("template.insert"), icon: "drafts", run: () => insertTemplate(controller, editor).catch(showError) },
    { label: t("template.save"), icon: "plus", run: () => saveTemplate(controller).catch(showError) },
    { label: t("compose.plain"), checked: isPlain, run: togglePlain },
    { label: t("receipt.request"), checked: !!draft.wantsReceipt, run: toggleReceipt },
  ];
  const resize = (/** @type {typeof size} */ wanted) => () => setSize(size === wanted ? "docked" : wanted);

  const events = { onKeyDown, onKeyDownCapture, onPasteCapture, onDragOver: onDrag, onDragLeave: onDrag };
  const names = { role: "dialog", "aria-label": t("compose.title"), tabIndex: -1 };
  return h("section", { ref: root, class: `composer ${size}`, ...names, ...events, onDropCapture: onDrag },
    h("div", { class: "composer-head" },
      h("h2", { class: "truncate", dir: subjectDirection(draft.subject) },
        draft.subject.trim() || t("compose.title")),
      h(IconButton, {
        icon: size === "minimized" ? "up" : "minimize",
        label: t(size === "minimized" ? "compose.restore" : "compose.minimize"),
        onClick: resize("minimized"),
      }),
      h(IconButton, {
        icon: size === "expanded" ? "shrink" : "expand",
        label: t(size === "expanded" ? "compose.shrink" : "compose.expand"),
        class: "composer-expand",
        onClick: resize("expanded"),
      }),
      h(IconButton, { icon: "close", label: t("compose.close"), onClick: finishing(onClose) })),
    h("div", { class: "composer-form", inert: isLocked },
      h(Sender, { controller, editor }),
      recipients("to", [reveal("cc"), reveal("bcc")]),
      isShown("cc") && recipients("cc"),
      isShown("bcc") && recipients("bcc"),
      h("div", { class: "composer-row" },
        h("label", { for: "compose-subject" }, t("compose.subject")),
        h("input", {
          id: "compose-subject", type: "text", autocomplete: "off", maxLength: 900, value: draft.subject,
          dir: subjectDirection(draft.subject),
          onInput: (/** @type {Event} */ event) => controller.change({ subject: valueOf(event) }),
        })),
      h("div", { class: "composer-text" },
        isPlain ? h(PlainEditor, { controller }) : h(Editor, {
          html: draft.html,
          label: t("compose.text"),
          onInput: (html) => controller.change({ html }),
          onReady: setEditor,
          imageUrl: (cid) => controller.imageUrl(cid),
        }),
        draft.quote && h(Original, { controller, editor, quote: draft.quote })),
      h(Attachments, { controller, attachments: draft.attachments, uploads }),
      !isPlain && h(Toolbar, { editor })),
    state.isForked && h("p", { class: "body-notice", role: "status" }, t("compose.forked")),
    error && h("p", { class: "composer-error", role: "alert" }, h(Icon, { name: "warning" }), error),
    h("div", { class: "composer-foot" },
      h("button", {
        type: "button", class: "button primary", title: t("compose.sendHint"),
        disabled: phase === "sending" || phase === "closing", onClick: finishing(onSend),
      }, h(Icon, { name: "send" }), t(phase === "unconfirmed" ? "common.retry" : "compose.send")),
      h(IconButton, {
        icon: "attachment", label: t("compose.attach"), disabled: isLocked, onClick: () => picker.current?.click(),
      }),
      h("input", { ref: picker, type: "file", multiple: true, hidden: true, onChange: onPicked }),
      h(Menu, { label: t("compose.more"), items: options }),
      h(Status, state),
      h(IconButton, { icon: "trash", label: t("compose.discard"), disabled: isLocked, onClick: onDiscard })),
    isDragging && h("div", { class: "composer-drop" }, t("compose.drop")));
}

/** @param {{controller: DraftController}} props */
function PlainEditor({ controller }) {
  const ref = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  // Above the signature.
  useLayoutEffect(() => ref.current?.setSelectionRange(0, 0), []);
  const onInput = (/** @type {Event} */ event) => controller.change({ text: valueOf(event) });
  const names = { id: "compose-text", class: "editor", "aria-label": t("compose.text") };
  return h("textarea", { ref, ...names, dir: "auto", value: controller.draft.text, onInput });
}

/**
 * Routine saves are shown but not announced, because they would interrupt a screen reader every few seconds.
 * @param {ComposerState} state
 */
function Status({ phase, saving }) {
  const isFailing = saving === "retrying" || saving === "failed";
  const routine = saving === "untouched" ? "" : t(`compose.status.${saving}`);
  const notable = phase === "sending" ? t("compose.status.sending") : isFailing ? routine : "";
  return h("p", { class: isFailing ? "composer-status failing" : "composer-status" },
    h("span", { role: "status" }, notable),
    !notable && routine);
}

/**
 * The choice of the From address, if there is one. Changing it swaps the signature, unless the user has edited that.
 * @param {{controller: DraftController, editor: Squire | null}} props
 */
function Sender({ controller, editor }) {
  const { draft, context: { identities } } = controller;
  const current = identities.find(({ id }) => id === draft.identityId);
  if (current && identities.length === 1 && !isWildcard(current)) return null;
  const onChange = (/** @type {Event} */ event) => {
    const chosen = identities.find(({ id }) => id === valueOf(event));
    if (!chosen) return;
    const bcc = unique([...unique(draft.bcc, current?.bcc ?? []), ...(chosen.bcc ?? [])]);
    controller.change({ identityId: chosen.id, from: chosen.email.replace(/^\*@/, "@"), bcc });
    if (draft.text !== undefined) {
      const [old, next] = [current, chosen].map((each) => toBodies(signatureBlock(each)).text);
      controller.change({ text: old ? draft.text.replace(old, () => next) : draft.text + (next && `\n\n${next}`) });
    }
    const root = editor?.getRoot();
    const [before, after] = [current, chosen].map((each) => toEditable(signatureBlock(each), () => undefined));
    const present = root?.querySelector(`:scope > [${SIGNATURE}]`);
    const letters = (/** @type {Node} */ node) => node.textContent?.replace(/[\s\u200b]/g, "");
    if (present && letters(present) === letters(before)) present.replaceWith(after);
    else if (!present && editor && after.hasChildNodes()) root?.append(editor.createDefaultBlock(), after);
  };
  return h("div", { class: "composer-row" },
    h("label", { for: "compose-from" }, t("compose.from")),
    h("select", { id: "compose-from", value: draft.identityId, onChange },
      identities.map((identity) => h("option", { value: identity.id }, formatAddress(identity)))),
    current && isWildcard(current) && h("input", {
      type: "text", inputMode: "email", "aria-label": t("compose.fromAddress"), value: draft.from,
      onInput: (/** @type {Event} */ event) => controller.change({ from: valueOf(event).trim() }),
    }));
}

/**
 * The quoted or forwarded message. It is sent with its formatting, unless the user takes it into the editor.
 * @param {{controller: DraftController, editor: Squire | null, quote: string}} props
 */
function Original({ controller, editor, quote }) {
  const [isOpen, setOpen] = useState(controller.draft.origin?.keyword === "$forwarded");
  const preview = useRef(/** @type {HTMLDivElement | null} */ (null));
  useLayoutEffect(() => {
    preview.current?.replaceChildren(toEditable(quote, (cid) => controller.imageUrl(cid)));
  }, [isOpen, quote]);
  const edit = () => {
    if (!editor) {
      const { text, attachments } = asPlain({ ...controller.draft, html: quote });
      controller.change({ text: `${controller.draft.text}\n${text}`, attachments, quote: "" });
      return;
    }
    editor.setHTML(editor.getHTML() + quote).focus();
    controller.change({ html: editor.getHTML(), quote: "" });
  };
  const remove = () => {
    controller.change({ quote: "" });
    editor?.focus();
  };
  const ignoreLinks = (/** @type {Event} */ event) => event.preventDefault();
  const toggle = { type: /** @type {const} */ ("button"), "aria-expanded": isOpen, onClick: () => setOpen(!isOpen) };
  return h("div", { class: "original" },
    h("div", { class: "original-actions" },
      h("button", { class: "original-toggle", ...toggle },
        h(Icon, { name: isOpen ? "up" : "down" }), t("compose.original")),
      isOpen && h("button", { type: "button", class: "link-button", onClick: edit }, t("compose.editOriginal")),
      isOpen && h("button", { type: "button", class: "link-button", onClick: remove }, t("compose.removeOriginal"))),
    isOpen && h("div", { ref: preview, class: "rich-text", onClick: ignoreLinks }));
}
