// One row of the list: a conversation or a single message.

/** @import { EmailAddress } from "../jmap/types.js" */
/** @import { CachedEmail } from "../mail/cache.js" */
/** @import { MessageList } from "../mail/list.js" */
/** @import { IconName } from "../ui/icon.js" */

import { h } from "../../vendor/preact.js";
import { displayName, formatNumber, fullDate, shortDate } from "../format.js";
import { currentSession } from "../jmap/client.js";
import { commandsFor, rowsTarget, selectionTarget } from "../mail/commands.js";
import { foldersOfEmail } from "../mail/folders.js";
import { snippetPieces } from "../mail/search.js";
import { subjectDirection } from "../mail/subject.js";
import {
  conversationEmails, isSelected, openKey, openRow, rowRoute, selectedCount, toggleRow, view,
} from "../mail/view.js";
import { href } from "../route.js";
import { t } from "../texts/index.js";
import { Avatar } from "../ui/avatar.js";
import { Icon, IconButton } from "../ui/icon.js";
import { openContextMenu } from "../ui/menu.js";
import { labelTags } from "./labels.js";
import { rowItems } from "./mail-menu.js";
import { dragged } from "./sidebar.js";
import { followSwipe } from "./swipe.js";

const MAX_NAMES = 3;
const MAX_LABELS = 2;

/**
 * A name, or "me" for the user.
 * @param {EmailAddress} address
 * @param {boolean} isRecipient some languages have another form of "me" after "To"
 */
export function shortName(address, isRecipient) {
  const me = t(isRecipient ? "list.toMe" : "list.me");
  return address.email.toLowerCase() === currentSession().username.toLowerCase() ? me : displayName(address);
}

/**
 * Names with commas between them. Each is isolated, so that a right-to-left one does not reorder its neighbours.
 * @param {string[]} names
 */
export function nameList(names) {
  return names.map((name, index) => [index > 0 && ", ", h("bdi", null, name)]);
}

/**
 * A small icon that states a property of a message.
 * @param {IconName} name
 * @param {string} label
 */
export function badge(name, label) {
  return h("span", { class: "row-mark", role: "img", "aria-label": label, title: label }, h(Icon, { name }));
}

/**
 * @param {string | null | undefined} snippet
 * @param {string | null | undefined} text
 */
function highlighted(snippet, text) {
  return snippet ? snippetPieces(snippet).map((piece, index) => (index % 2 ? h("mark", null, piece) : piece)) : text;
}

/**
 * @param {DragEvent} event
 * @param {string} key
 */
function startDrag({ dataTransfer }, key) {
  const count = isSelected(key) ? selectedCount() : 1;
  dragged.set({ mail: isSelected(key) ? selectionTarget() : rowsTarget([key]) });
  if (!dataTransfer) return;
  const image = document.body.appendChild(document.createElement("div"));
  image.className = "drag-image";
  image.textContent = t(view.value.list?.query.byThread ? "list.conversations" : "list.messages", { count });
  dataTransfer.effectAllowed = "move";
  dataTransfer.setDragImage(image, -8, -8);
  setTimeout(() => image.remove());
}

/** @param {{list: MessageList, index: number, style: {top: string}, hasCursor: boolean}} props */
export function Row({ list, index, style, hasCursor }) {
  const place = { style, "aria-posinset": index + 1, "aria-setsize": list.total ?? 0 };
  const [email, key] = [list.emailAt(index), list.keyAt(index)];
  if (!email?.receivedAt || !key) {
    return h("li", { class: "row skeleton", ...place }, h("span", { class: "visually-hidden" }, t("common.loading")));
  }
  const { accountId, folder } = view.value;
  const thread = list.query.byThread ? conversationEmails(view.value, email.threadId, email.id) : [];
  /** @type {CachedEmail[]} */
  const emails = thread.length > 0 ? thread : [email];
  const here = emails.filter(({ mailboxIds }) => !folder || mailboxIds[folder.id]);
  const unread = here.some(({ keywords }) => !keywords.$seen);
  const flagged = here.some(({ keywords }) => keywords.$flagged);
  const outgoing = folder?.role === "sent" || folder?.role === "drafts";
  const people = outgoing ? (email.to ?? []) : emails.flatMap(({ from }) => from ?? []);
  const names = [...new Set(people.map((person) => shortName(person, outgoing)))];
  const shownNames = names.length > MAX_NAMES ? [names[0], ...names.slice(1 - MAX_NAMES)] : names;
  const snippet = list.snippets.get(email.id);
  const subject = email.subject?.trim() || t("list.noSubject");
  const selected = isSelected(key);
  const states = { unread, flagged, selected, open: key === openKey(), cursor: hasCursor };
  const classes = Object.entries(states).filter(([, applies]) => applies).map(([name]) => name);

  /** @param {MouseEvent} event */
  const onClick = (event) => {
    // The browser opens a new tab.
    if (event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    if (event.shiftKey) toggleRow(index, true);
    else openRow(index);
  };
  const link = {
    class: "row-link", href: href(rowRoute(email)), "aria-current": states.open || undefined, onClick,
    onDragStart: (/** @type {DragEvent} */ event) => startDrag(event, key),
    onDragEnd: () => dragged.set(null),
  };
  const pick = (/** @type {MouseEvent} */ { shiftKey }) => toggleRow(index, shiftKey);
  const onPointerDown = (/** @type {PointerEvent} */ event) => followSwipe(event, key);
  const onContextMenu = (/** @type {MouseEvent} */ event) =>
    openContextMenu(event, t("folder.menu", { name: subject }), rowItems(key, email, emails));
  return h("li", { class: ["row", ...classes].join(" "), onPointerDown, onContextMenu, ...place },
    h("span", { class: "row-pick" },
      h("input", { type: "checkbox", checked: selected, "aria-label": t("list.select", { subject }), onClick: pick }),
      h(Avatar, { address: (outgoing ? email.to : email.from)?.[0] }),
      h(Icon, { name: "check" })),
    h("a", link,
      unread && h("span", { class: "visually-hidden" }, t("list.unread")),
      h("span", { class: "row-line" },
        h("span", { class: "row-names truncate" },
          outgoing && names.length > 0 && `${t("list.to")} `,
          names.length > 0 ? nameList(shownNames) : t(outgoing ? "list.noRecipient" : "list.noSender")),
        emails.length > 1 && h("span", { class: "row-count" }, formatNumber(emails.length)),
        emails.some(({ keywords }) => keywords.$draft) && h("span", { class: "draft-label" }, t("list.draft")),
        h("span", { class: "spacer" }),
        email.keywords.$answered && badge("reply", t("list.answered")),
        emails.some(({ hasAttachment }) => hasAttachment) && badge("attachment", t("list.hasAttachment")),
        h("time", { dateTime: email.receivedAt, title: fullDate(email.receivedAt) }, shortDate(email.receivedAt))),
      h("span", { class: "row-line" },
        h("span", { class: "row-subject truncate", dir: subjectDirection(subject) },
          highlighted(snippet?.subject, subject)),
        labelTags(here, MAX_LABELS),
        !folder && h("bdi", { class: "tag truncate" }, foldersOfEmail(accountId, email)[0]?.label)),
      h("span", { class: "row-preview truncate", dir: "auto" }, highlighted(snippet?.preview, email.preview))),
    (folder?.myRights.maySetKeywords !== false || flagged) && h(IconButton, {
      class: "row-flag", icon: "flag", label: t("list.flagged"), pressed: flagged,
      onClick: () => commandsFor(rowsTarget([key])).flag?.run(),
    }));
}
