// The folder trees of all accounts, and the quota.

/** @import { ComponentChildren } from "../../vendor/preact.js" */
/** @import { Id } from "../jmap/types.js" */
/** @import { Target } from "../mail/changes.js" */
/** @import { Folder } from "../mail/folders.js" */
/** @import { IconName } from "../ui/icon.js" */
/** @import { MenuItems } from "../ui/menu.js" */

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { openComposer } from "../compose/open.js";
import { formatNumber, formatSize } from "../format.js";
import { WEBMAIL, currentSession, ownAccountId, session } from "../jmap/client.js";
import { deletePermanently, folderTarget, markRead, moveTo } from "../mail/commands.js";
import { changeFolders, folders, foldersOf, mayContain, quota } from "../mail/folders.js";
import { FLAGGED_SEARCH, folderRoute, view } from "../mail/view.js";
import { currentApp, href, route } from "../route.js";
import { recall, remember } from "../settings.js";
import { Store, useStore } from "../store.js";
import { t } from "../texts/index.js";
import { Icon, IconButton } from "../ui/icon.js";
import { Menu, openContextMenu } from "../ui/menu.js";
import { Splitter } from "../ui/splitter.js";
import { showError } from "../ui/toast.js";
import { deleteFolder, editFolder, folderIcon } from "./folder-dialogs.js";
import { LabelList } from "./labels.js";

const QUOTA_WARNING = 0.9;
const MAX_INDENT = 5;

/** What is being dragged. A drop target cannot read the data of a drag before the drop. */
export const dragged = new Store(/** @type {{mail: Target} | {folder: Folder} | null} */ (null));

/** The ids of the folders and accounts whose children are hidden. */
const collapsed = new Store(new Set(/** @type {string[]} */ (recall("collapsed") ?? [])));

/** @param {string} id */
function toggleCollapsed(id) {
  const ids = new Set(collapsed.value);
  if (!ids.delete(id)) ids.add(id);
  collapsed.set(ids);
  remember("collapsed", [...ids]);
}

/** @param {{floating: boolean}} props */
export function NewMessageButton({ floating }) {
  const onClick = () => openComposer({ mode: "new" });
  return h("button", { type: "button", class: `button primary new-message${floating ? " floating" : ""}`, onClick },
    h(Icon, { name: "edit" }), t("command.new"));
}

/**
 * The commands on a folder as a whole.
 * @param {Folder} folder
 * @returns {MenuItems}
 */
export function folderMenu(folder) {
  const { accountId, role, label: name, myRights: rights, totalEmails: count } = folder;
  const target = folderTarget(folder);
  const title = t("folder.empty", { name });
  const empty = () => deletePermanently(target, {
    title, text: t("folder.emptyText", { name, count }), action: t("command.deletePermanently"),
  });
  const readAll = () => markRead({ ...target, filter: { ...target.filter, notKeyword: "$seen" } }, true);
  return [
    rights.maySetSeen && folder.unreadEmails > 0 && { label: t("folder.markRead"), icon: "read", run: readAll },
    rights.mayCreateChild &&
      { label: t("folder.newInside"), icon: "plus", run: () => editFolder(accountId, { parent: folder }) },
    !role && rights.mayRename &&
      { label: t("folder.rename"), icon: "edit", run: () => editFolder(accountId, { folder }) },
    !role && rights.mayDelete && { label: t("folder.delete"), icon: "trash", run: () => deleteFolder(folder) },
    (role === "trash" || role === "junk") && rights.mayRemoveItems && count > 0 &&
      { label: title, icon: "trash", run: empty },
  ];
}

/**
 * What dropping the dragged thing on a folder does; null if the folder does not accept it.
 * @param {Folder} destination
 * @returns {(() => unknown) | null}
 */
function dropAction(destination) {
  const item = dragged.value;
  if (!item) return null;
  if ("mail" in item) {
    const { accountId, folder } = item.mail;
    const accepts = accountId === destination.accountId && folder?.id !== destination.id;
    const isAllowed = destination.myRights.mayAddItems && folder?.myRights.mayRemoveItems !== false;
    return accepts && isAllowed ? () => moveTo(item.mail, destination) : null;
  }
  const { accountId, id, parentId } = item.folder;
  const accepts = accountId === destination.accountId && parentId !== destination.id;
  if (!accepts || !mayContain(destination, item.folder)) return null;
  return () => changeFolders(accountId, { update: { [id]: { parentId: destination.id } } }).catch(showError);
}

/** @param {{folder: Folder, isCurrent: boolean, isCollapsed: boolean}} props */
function FolderRow({ folder, isCurrent, isCollapsed }) {
  const { id, role, label, myRights } = folder;
  const [isDropTarget, setDropTarget] = useState(false);
  const dropping = {
    onDragOver: (/** @type {DragEvent} */ event) => {
      if (!dropAction(folder)) return;
      event.preventDefault();
      setDropTarget(true);
    },
    onDragLeave: () => setDropTarget(false),
    onDrop: (/** @type {DragEvent} */ event) => {
      event.preventDefault();
      setDropTarget(false);
      dropAction(folder)?.();
      dragged.set(null);
    },
  };
  const link = {
    class: "folder-link",
    href: myRights.mayReadItems ? href(folderRoute(folder)) : undefined,
    "aria-current": isCurrent ? /** @type {const} */ ("page") : undefined,
    draggable: !role && myRights.mayRename,
    onDragStart: () => dragged.set({ folder }),
    onDragEnd: () => dragged.set(null),
  };
  const count = role === "drafts" ? folder.totalEmails : role === "sent" || role === "trash" ? 0 : folder.unreadEmails;
  const style = { "--depth": String(Math.min(folder.ancestors.length, MAX_INDENT)) };
  const expander = {
    "aria-label": t("folder.subfolders", { name: label }),
    "aria-expanded": !isCollapsed,
    onClick: () => toggleCollapsed(id),
  };
  const menu = { label: t("folder.menu", { name: label }), items: folderMenu(folder) };
  const onContextMenu = (/** @type {MouseEvent} */ event) => openContextMenu(event, menu.label, menu.items);
  return h("li", { class: `folder${isDropTarget ? " drop-target" : ""}`, style, onContextMenu, ...dropping },
    folder.hasChildren && h("button", { type: "button", class: "expander", ...expander },
      h(Icon, { name: isCollapsed ? "right" : "down" })),
    h("a", link,
      h(Icon, { name: folderIcon(folder) }),
      h("bdi", { class: "folder-name truncate" }, label),
      count > 0 && h("span", { class: `count${role === "drafts" || role === "junk" ? " quiet" : ""}` },
        formatNumber(count),
        role !== "drafts" && h("span", { class: "visually-hidden" }, ` ${t("folder.unread")}`))),
    h(Menu, menu));
}

/** @param {{accountId: Id, name: string}} props */
function AccountFolders({ accountId, name }) {
  const { folder: current, accountId: shownAccount } = useStore(view);
  const hidden = useStore(collapsed);
  const { search } = useStore(route);
  const all = foldersOf(accountId).filter(({ ancestors }) => !ancestors.some((id) => hidden.has(id)));
  /** @param {Folder} folder */
  const row = (folder) => h(FolderRow, {
    key: folder.id, folder, isCollapsed: hidden.has(folder.id),
    isCurrent: folder.id === current?.id && accountId === shownAccount,
  });

  if (accountId !== ownAccountId()) {
    // An account may be shared only for sending.
    if (all.length === 0) return null;
    const isOpen = !hidden.has(accountId);
    const onClick = () => toggleCollapsed(accountId);
    return h("div", { class: "account", "data-account": name },
      h("h2", { class: "sidebar-heading" },
        h("button", { type: "button", class: "account-toggle", title: name, "aria-expanded": isOpen, onClick },
          h("span", { class: "truncate" }, name), h(Icon, { name: isOpen ? "down" : "right" }))),
      isOpen && h("ul", null, all.map(row)));
  }
  const firstOwn = all.findIndex(({ role, parentId }) => !role && !parentId);
  const [special, own] = firstOwn < 0 ? [all, []] : [all.slice(0, firstOwn), all.slice(firstOwn)];
  const afterInbox = Math.max(special.findIndex(({ role, parentId }) => role !== "inbox" && !parentId), 1);
  const isFlagged = search === FLAGGED_SEARCH && accountId === shownAccount;
  const flagged = h("li", { class: "folder" },
    h("a", {
      class: "folder-link", href: href({ search: FLAGGED_SEARCH }), "aria-current": isFlagged ? "page" : undefined,
    }, h(Icon, { name: "flag" }), h("span", { class: "folder-name truncate" }, t("folder.flagged"))));
  return h("div", { class: "account", "data-account": name },
    h("ul", null, special.slice(0, afterInbox).map(row), flagged, special.slice(afterInbox).map(row)),
    h("div", { class: "sidebar-heading" },
      h("h2", null, t("folder.all")),
      h(IconButton, { icon: "plus", label: t("folder.new"), onClick: () => editFolder(accountId) })),
    own.length > 0 && h("ul", null, own.map(row)));
}

function QuotaMeter() {
  const current = useStore(quota);
  if (!current) return null;
  const share = current.hardLimit > 0 ? Math.min(current.used / current.hardLimit, 1) : 1;
  return h("a", { class: `quota${share >= QUOTA_WARNING ? " nearly-full" : ""}`, href: "/account/storage" },
    h("span", { class: "quota-bar" }, h("span", { style: { width: `${share * 100}%` } })),
    share >= QUOTA_WARNING && h("strong", null, t("quota.nearlyFull")),
    t("quota.used", { used: formatSize(current.used), limit: formatSize(current.hardLimit) }));
}

function Apps() {
  /** @type {(app: "calendar" | "contacts" | undefined, icon: IconName, label: string) => ComponentChildren} */
  const link = (app, icon, label) =>
    h("a", { href: href({ app }), "aria-current": (app ?? null) === currentApp() ? "true" : undefined },
      h(Icon, { name: icon }), label);
  return h("div", { class: "apps" },
    link(undefined, "unread", t("app.mail")),
    link("calendar", "calendar", t("calendar.title")),
    link("contacts", "user", t("contacts.title")));
}

/**
 * The sidebar's frame, which is a drawer on narrow screens.
 * @param {{label: string, isDrawer: boolean, onClose: () => void, children?: ComponentChildren}} props
 */
export function Drawer({ label, isDrawer, onClose, children }) {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    if (!isDrawer) return undefined;
    const opener = document.activeElement;
    ref.current?.querySelector("a")?.focus();
    return () => void (opener instanceof HTMLElement && opener.focus());
  }, [isDrawer]);
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    if (!isDrawer || event.key !== "Escape") return;
    event.preventDefault();
    onClose();
  };
  /** @param {Event} event */
  const onClick = ({ target }) => {
    if (target instanceof Element && target.closest(".folder-link, .new-message")) onClose();
  };
  return h("nav", { ref, class: "sidebar", "aria-label": label, onKeyDown, onClick }, children, h(Apps, null));
}

function LegalLinks() {
  /** @type {{label: string, url: string}[]} */
  const links = currentSession().capabilities[WEBMAIL].organisation?.links ?? [];
  return links.length > 0 && h("p", { class: "legal" },
    links.map(({ label, url }) => h("a", { href: url, target: "_blank", rel: "noreferrer", dir: "auto" }, label)));
}

/** @param {{isDrawer: boolean, onClose: () => void}} props */
export function Sidebar({ isDrawer, onClose }) {
  useStore(folders);
  const accounts = Object.entries(useStore(session)?.accounts ?? {})
    .sort(([, a], [, b]) => Number(b.isPersonal) - Number(a.isPersonal) || a.name.localeCompare(b.name));
  return h(Drawer, { label: t("folder.all"), isDrawer, onClose },
    h(NewMessageButton, { floating: false }),
    h("div", { class: "accounts" },
      accounts.map(([id, { name }]) => h(AccountFolders, { key: id, accountId: id, name })),
      h(LabelList, null)),
    h(QuotaMeter, null),
    h(LegalLinks, null),
    h(Splitter, { name: "sidebar" }));
}
