// Keyboard shortcuts, and the dialog that lists them.

/** @import { CommandName } from "./mail/commands.js" */
/** @import { Role } from "./mail/folders.js" */
/** @import { TextKey } from "./texts/index.js" */

import { h } from "../vendor/preact.js";
import { openComposer } from "./compose/open.js";
import { undo } from "./mail/changes.js";
import { commandsFor, currentTarget } from "./mail/commands.js";
import { folderWithRole } from "./mail/folders.js";
import {
  NO_SELECTION, cursor, folderRoute, openEmails, openRow, selectAll, selectedCount, selection, toggleRow, view,
} from "./mail/view.js";
import { currentApp, listRoute, navigate, route } from "./route.js";
import { settings } from "./settings.js";
import { t } from "./texts/index.js";
import { openDialog } from "./ui/dialog.js";
import { undoShown } from "./ui/toast.js";

/** The second key of a sequence must follow within this time. */
const SEQUENCE_TIMEOUT_MS = 2000;

/** @typedef {[keys: string[], text: TextKey, run?: () => unknown]} Shortcut a space separates keys of a sequence */

const focusSearch = () => document.getElementById("search")?.focus();
/** The calendar and the contacts load on demand, so their keys press their controls. */
const press = (/** @type {string} */ name) => () =>
  /** @type {HTMLElement | null} */ (document.querySelector(`.shell .${name}`))?.click();

/** @type {[TextKey, Shortcut[]][]} */
const MAIL = [
  ["shortcuts.navigation", [
    [["j"], "shortcuts.next", () => step(1, true)],
    [["k"], "shortcuts.previous", () => step(-1, true)],
    [["o"], "shortcuts.open", () => openRow(cursor.value.index)],
    [["u", "Escape"], "conversation.back", back],
    [["/"], "search.label", focusSearch],
    [["g i"], "folder.inbox", () => goTo("inbox")],
    [["g d"], "folder.drafts", () => goTo("drafts")],
    [["g s"], "folder.sent", () => goTo("sent")],
    [["g a"], "folder.archive", () => goTo("archive")],
    [["?"], "shortcuts.title", showShortcuts],
  ]],
  ["shortcuts.organising", [
    [["x"], "shortcuts.select", () => toggleRow(cursor.value.index)],
    [["* a"], "list.selectAll", selectAll],
    [["e"], "command.archive", () => run("archive")],
    [["#", "Delete"], "command.delete", () => run("delete")],
    [["!"], "command.junk", () => run("junk")],
    [["v"], "command.move", () => run("move")],
    [["l"], "command.label", () => run("label")],
    [["b"], "command.snooze", () => run("snooze")],
    [["s"], "command.flag", () => run("flag")],
    [["I"], "command.read", () => run("read")],
    [["U"], "command.unread", () => run("unread")],
    [["."], "command.more", showRowMenu],
    [["z"], "common.undo", undo],
  ]],
  ["shortcuts.writing", [
    [["c"], "command.new", () => openComposer({ mode: "new" })],
    [["r"], "command.reply", () => answer("reply")],
    [["a"], "command.replyAll", () => answer("replyAll")],
    [["f"], "command.forward", () => answer("forward")],
  ]],
];
/** @type {(app: "calendar" | "contacts") => Shortcut[]} */
const common = (app) => [
  [["c"], `${app}.new`, press("new-message")],
  [["/"], `${app}.search`, focusSearch],
  [["z"], "common.undo", undoShown],
  [["?"], "shortcuts.title", showShortcuts],
];
/** @type {Record<string, [TextKey, Shortcut[]][]>} */
const GROUPS = {
  mail: MAIL,
  contacts: [["contacts.title", common("contacts")]],
  calendar: [
    ["shortcuts.navigation", [
      [["j"], "calendar.next", press("to-next")],
      [["k"], "calendar.previous", press("to-previous")],
      [["t"], "calendar.today", press("to-today")],
      [["d"], "calendar.day", press("to-day")],
      [["w"], "calendar.week", press("to-week")],
      [["m"], "calendar.month", press("to-month")],
      [["a"], "calendar.agenda", press("to-agenda")],
    ]],
    // An event's button handles the arrows.
    ["calendar.title", [...common("calendar"), [["⇧ ←↑↓→"], "move.event"], [["Alt ⇧ ←↑↓→"], "move.end"]]],
  ],
};
const groups = () => GROUPS[currentApp() ?? "mail"];
/** @type {(pressed: string) => Shortcut[2]} */
const actionOf = (pressed) => groups().flatMap(([, all]) => all).find(([keys]) => keys.includes(pressed))?.[2];

/**
 * Moves the cursor.
 * @param {number} rows
 * @param {boolean} follows whether an open conversation gives way to that of the new row
 */
function step(rows, follows) {
  const total = view.value.list?.total;
  if (!total) return;
  const index = Math.min(Math.max(cursor.value.index + rows, 0), total - 1);
  if (follows && route.value.thread) openRow(index, { replace: true });
  cursor.set({ index, focus: true });
}

/** Macs have no key for a context menu. */
function showRowMenu() {
  const row = document.activeElement?.closest(".row") ?? document.querySelector(".row.cursor");
  row?.dispatchEvent(new MouseEvent("contextmenu", { cancelable: true, clientX: -1 }));
}

function back() {
  if (route.value.thread) navigate(listRoute());
  else if (selectedCount() > 0) selection.set(NO_SELECTION);
}

/** @param {Role} role */
function goTo(role) {
  const folder = folderWithRole(view.value.accountId, role);
  if (folder) navigate(folderRoute(folder));
}

/** @param {CommandName} name */
function run(name) {
  const target = currentTarget();
  if (target) commandsFor(target)[name]?.run();
}

/** @param {"reply" | "replyAll" | "forward"} mode */
function answer(mode) {
  const email = openEmails().findLast(({ keywords }) => !keywords.$draft);
  if (email) void openComposer({ mode, accountId: view.value.accountId, emailId: email.id });
}

export function listenForShortcuts() {
  let previous = { key: "", at: 0 };
  document.addEventListener("keydown", (event) => {
    const { key, target, timeStamp } = event;
    const element = target instanceof Element ? target : document.body;
    // AltGr, which some layouts need for "#", arrives as Ctrl and Alt.
    const modified = event.metaKey || event.ctrlKey !== event.altKey;
    const typing = element.closest("input:not([type=checkbox]), textarea, select, [contenteditable], .composer");
    const isTaken = event.defaultPrevented || document.querySelector("dialog[open]");
    if (isTaken || modified || typing || key === "Shift") return;

    if ((key === "ArrowDown" || key === "ArrowUp") && element.closest(".rows")) {
      event.preventDefault();
      step(key === "ArrowDown" ? 1 : -1, false);
      return;
    }
    if (!settings.value.shortcuts && key !== "Escape") return;
    const sequence = timeStamp - previous.at < SEQUENCE_TIMEOUT_MS && actionOf(`${previous.key} ${key}`);
    const action = sequence || actionOf(key);
    previous = { key, at: timeStamp };
    // A key that is held down must not delete one conversation after another.
    if (!action || (event.repeat && key !== "j" && key !== "k")) return;
    event.preventDefault();
    action();
  });
}

export function showShortcuts() {
  /** @param {string} key */
  const cap = (key) => h("kbd", null, /^[A-Z]$/.test(key) ? t("shortcuts.shift", { key }) : key);
  /** @param {Shortcut} shortcut */
  const row = ([keys, text]) => h("div", null,
    h("dt", null, t(text)),
    h("dd", null, keys.map((each, index) => [index > 0 && t("shortcuts.or"), each.split(" ").map(cap)])));
  void openDialog(t("shortcuts.title"), () => h("div", { class: "shortcuts" },
    groups().map(([title, all]) => h("section", null, h("h3", null, t(title)), h("dl", null, all.map(row))))), "wide");
}
