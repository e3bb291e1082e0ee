// The list pane: its toolbar, and the visible rows of a list of any length.

/** @import { MessageList } from "../mail/list.js" */

import { useLayoutEffect, useMemo, useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { describeError } from "../format.js";
import { revision } from "../mail/cache.js";
import { selectionTarget } from "../mail/commands.js";
import { NO_SELECTION, cursor, openKey, selectAll, selectedCount, selection, view } from "../mail/view.js";
import { listRoute, navigate, route } from "../route.js";
import { settings } from "../settings.js";
import { useStore } from "../store.js";
import { t } from "../texts/index.js";
import { Icon } from "../ui/icon.js";
import { Menu } from "../ui/menu.js";
import { Loading, Placeholder } from "../ui/placeholder.js";
import { Splitter } from "../ui/splitter.js";
import { folderIcon } from "./folder-dialogs.js";
import { geometry } from "./geometry.js";
import { Row } from "./row.js";
import { folderMenu } from "./sidebar.js";
import { Commands } from "./toolbar.js";

const [ROW_HEIGHT_REM, COMPACT_ROW_HEIGHT_REM] = [5, 3];
/** Rows that are rendered beyond each edge. */
const OVERSCAN_ROWS = 4;

export function ListPane() {
  const { title, folder, list, problem } = useStore(view);
  useStore(revision);
  useStore(selection);
  const { compactList: isCompact } = useStore(settings);
  const count = selectedCount();
  const total = list?.total ?? 0;

  const content = () => {
    if (problem) return h(Placeholder, { icon: "info", title: problem });
    if (list?.error) {
      const text = describeError(list.error);
      return h(Placeholder, { icon: "warning", title: t("list.failed"), text, onRetry: () => list.refresh() });
    }
    if (!list || list.total === null) return h(Loading, null);
    if (total > 0) return h(Rows, { key: JSON.stringify([list.query, isCompact]), list, isCompact });
    if (!folder) return h(Placeholder, { icon: "search", title: t("search.nothing"), text: t("search.nothingHint") });
    return h(Placeholder, { icon: folderIcon(folder), title: t("list.empty", { name: title }) });
  };
  const all = h("input", {
    type: "checkbox", "aria-label": t("list.selectAll"), title: t("list.selectAll"), disabled: total === 0,
    checked: count > 0 && count === total, indeterminate: count > 0 && count < total,
    onChange: () => (count > 0 ? selection.set(NO_SELECTION) : selectAll()),
  });
  const summary = () => {
    if (count > 0) return t("list.selected", { count });
    if (list?.isProvisional) return t("list.indexing");
    return total > 0 && t(list?.query.byThread ? "list.conversations" : "list.messages", { count: total });
  };
  const showUnread = () => navigate({ ...listRoute(), search: `in:"${folder?.path}" is:unread` });
  const person = folder?.role === "sent" || folder?.role === "drafts" ? "to" : "from";
  const orders = /** @type {const} */ (["newest", "oldest", "unread", person, "subject", "size"]).map((sort) => ({
    label: t(`sort.${sort}`),
    checked: sort === (route.value.sort ?? "newest"),
    run: () => navigate({ ...route.value, sort: sort === "newest" ? undefined : sort }),
  }));
  return h("section", { class: `list${count > 0 ? " selecting" : ""}`, "aria-labelledby": "list-title" },
    h("div", { class: "toolbar" },
      h("label", { class: "select-all" }, all),
      h("h1", { id: "list-title", class: count > 0 ? "visually-hidden" : "truncate" }, h("bdi", null, title)),
      h("span", { class: "list-summary truncate", role: "status" }, summary()),
      h("span", { class: "spacer" }),
      count > 0 && h(Commands, { target: selectionTarget(), compact: true }),
      count === 0 && list && h(Menu, { label: t("sort.menu"), items: orders }, h(Icon, { name: "sort" })),
      count === 0 && folder && h(Menu, {
        label: t("list.menu"),
        items: [{ label: t("list.showUnread"), icon: "unread", run: showUnread }, ...folderMenu(folder)],
      })),
    list?.incomplete && h("p", { class: "list-note", role: "status" },
      t(list.incomplete.outdatedIndex > 0 ? "search.outdated" : "search.pendingFiles")),
    content(),
    h(Splitter, { name: "list" }));
}

/** @param {{list: MessageList, isCompact: boolean}} props */
function Rows({ list, isCompact }) {
  const ref = useRef(/** @type {HTMLDivElement | null} */ (null));
  const [position, setPosition] = useState({ scrollTop: 0, viewport: innerHeight });
  const rem = useMemo(() => parseFloat(getComputedStyle(document.documentElement).fontSize), []);
  const rowHeight = (isCompact ? COMPACT_ROW_HEIGHT_REM : ROW_HEIGHT_REM) * rem;
  const at = useStore(cursor);
  useStore(route);
  const { viewport } = position;
  const total = list.total ?? 0;
  const { height, toOffset, toScrollTop } = geometry(total * rowHeight, viewport);
  const scrollTop = Math.max(Math.min(position.scrollTop, height - viewport), 0);
  const offset = toOffset(scrollTop);
  const top = Math.floor(offset / rowHeight);
  const first = Math.max(top - OVERSCAN_ROWS, 0);
  const end = Math.min(Math.ceil((offset + viewport) / rowHeight) + OVERSCAN_ROWS, total);

  const measure = () => {
    if (ref.current) setPosition({ scrollTop: ref.current.scrollTop, viewport: ref.current.clientHeight });
  };
  /** @param {number} wanted an offset */
  const scrollTo = (wanted) => {
    if (ref.current) ref.current.scrollTop = toScrollTop(wanted);
    measure();
  };
  useLayoutEffect(() => {
    const observer = new ResizeObserver(measure);
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  useLayoutEffect(() => list.show(first, end), [first, end]);

  // When rows come or go above them, the rows on the screen stay where they are, and the cursor stays on its row.
  const emailIdAt = (/** @type {number} */ index) => list.emailAt(index)?.id;
  useFollowedRow(list, offset > 0 ? top : -1, emailIdAt, (index) => scrollTo(offset + (index - top) * rowHeight));
  useFollowedRow(list, at.index, (index) => list.keyAt(index), (index) => cursor.set({ index, focus: false }));

  const open = openKey();
  useLayoutEffect(() => {
    if (open && list.indexOf(open) >= 0) cursor.set({ index: list.indexOf(open), focus: cursor.value.focus });
    // The focus returns to the list when a conversation closes.
    else if (!open && at.index >= 0 && document.activeElement === document.body) cursor.set({ ...at, focus: true });
  }, [open]);

  useLayoutEffect(() => {
    if (at.index >= total) cursor.set({ index: total - 1, focus: at.focus });
    if (!at.focus) return;
    const wanted = Math.min(Math.max(offset, (at.index + 1) * rowHeight - viewport), at.index * rowHeight);
    const link = ref.current?.querySelector(".cursor .row-link");
    if (link instanceof HTMLElement) {
      link.focus({ preventScroll: true });
      if (cursor.value === at) cursor.set({ index: at.index, focus: false });
    }
    if (wanted !== offset) scrollTo(wanted);
  }, [at, first, list.keyAt(at.index), total]);

  const rows = [];
  for (let index = first; index < end; index++) {
    const style = { top: `${scrollTop + index * rowHeight - offset}px` };
    rows.push(h(Row, { key: list.keyAt(index) ?? `row-${index}`, list, index, style, hasCursor: index === at.index }));
  }
  const style = { height: `${height}px`, "--row-height": `${rowHeight}px` };
  return h("div", { ref, class: isCompact ? "rows compact-rows" : "rows", onScroll: measure },
    h("ul", { style }, rows));
}

/**
 * Calls `onMove` with the new index of the row at `index` when an update of the list has moved it.
 * @param {MessageList} list
 * @param {number} index
 * @param {(index: number) => string | undefined} identify
 * @param {(index: number) => void} onMove
 */
function useFollowedRow(list, index, identify, onMove) {
  const last = useRef({ index, id: identify(index) });
  useLayoutEffect(() => {
    const before = last.current;
    last.current = { index, id: identify(index) };
    if (!before.id || before.index !== index || before.id === last.current.id) return;
    const found = list.ids.findIndex((_, each) => identify(list.start + each) === before.id);
    if (found >= 0) onMove(list.start + found);
  });
}
