// The entries that the menus of a message and of a row share, and the context menu of a row.

/** @import { EmailAddress, Id } from "../jmap/types.js" */
/** @import { CachedEmail } from "../mail/cache.js" */
/** @import { MenuItem, MenuItems } from "../ui/menu.js" */

import { openComposer } from "../compose/open.js";
import { currentSession, ownAccountId } from "../jmap/client.js";
import { cachedEmailsOf, commandsFor, rowsTarget, selectionTarget } from "../mail/commands.js";
import { foldersOfEmail } from "../mail/folders.js";
import { isSelected, selectedCount } from "../mail/view.js";
import { listRoute, navigate } from "../route.js";
import { t } from "../texts/index.js";
import { showError } from "../ui/toast.js";

/**
 * @param {Id} accountId
 * @param {CachedEmail} email
 * @returns {MenuItem[]}
 */
export function answerItems(accountId, { id: emailId, keywords }) {
  return keywords.$draft ? [] : /** @type {const} */ (["reply", "replyAll", "forward"]).map((mode) =>
    ({ label: t(`command.${mode}`), icon: mode, run: () => openComposer({ mode, accountId, emailId }) }));
}

/**
 * @param {Id} accountId
 * @param {CachedEmail} email
 * @returns {MenuItems}
 */
export function senderItems(accountId, email) {
  /** @type {EmailAddress | undefined} */
  const sender = email.from?.[0];
  if (!sender?.email) return [];
  const search = () => navigate({ ...listRoute(), search: `from:${sender.email}` });
  const block = () => import("../mail/block.js")
    .then(({ blockSender }) => blockSender(sender.email, email.id)).catch(showError);
  const isOwn = sender.email.toLowerCase() === currentSession().username.toLowerCase() ||
    foldersOfEmail(accountId, email).some(({ role }) => role === "sent" || role === "drafts");
  return [
    { label: t("message.findFromSender"), icon: "search", run: search },
    // The deny list is that of the user's own mailbox.
    accountId === ownAccountId() && !isOwn && { label: t("block.action"), icon: "block", run: block },
  ];
}

/**
 * On a selected row, the commands apply to the whole selection.
 * @param {string} key
 * @param {CachedEmail} email the one that the row shows
 * @param {CachedEmail[]} thread all of the row, oldest first
 * @returns {MenuItems}
 */
export function rowItems(key, email, thread) {
  const isBulk = isSelected(key) && selectedCount() > 1;
  const target = isBulk ? selectionTarget() : rowsTarget([key]);
  const { archive, delete: remove, move, junk, snooze, read, unread, flag, label } = commandsFor(target);
  const isUnread = cachedEmailsOf(target).some(({ keywords }) => !keywords.$seen);
  const latest = thread.findLast(({ keywords }) => !keywords.$draft) ?? email;
  return [
    ...(isBulk ? [] : answerItems(target.accountId, latest)),
    archive, remove, move, snooze, (isBulk || isUnread) && read, (isBulk || !isUnread) && unread, flag, label, junk,
    ...(isBulk ? [] : senderItems(target.accountId, email)),
  ];
}
