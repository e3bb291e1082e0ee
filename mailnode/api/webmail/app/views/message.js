// One message of a conversation: its header, its body and its attachments.

/** @import { Email, Id } from "../jmap/types.js" */
/** @import { MenuItems } from "../ui/menu.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { openComposer } from "../compose/open.js";
import { displayName, fileName, fullDate, shortDate } from "../format.js";
import { call, downloadUrl, ownAccountId } from "../jmap/client.js";
import { LIST_ID, RECEIPT_TO, UNSUBSCRIBE } from "../mail/cache.js";
import { commandsFor, messageTarget } from "../mail/commands.js";
import { foldersOfEmail, namedFolder } from "../mail/folders.js";
import { openEmails, refresh, view } from "../mail/view.js";
import { listRoute, navigate } from "../route.js";
import { Notice, action } from "../safety/message-body.js";
import { printMessage } from "../safety/print.js";
import { reportPhishing } from "../safety/report.js";
import { t } from "../texts/index.js";
import { Avatar } from "../ui/avatar.js";
import { Icon, IconButton } from "../ui/icon.js";
import { useLoaded } from "../ui/loaded.js";
import { Menu } from "../ui/menu.js";
import { showError } from "../ui/toast.js";
import { Content, Details, viewPart } from "./content.js";
import { answerItems, senderItems } from "./mail-menu.js";
import { badge, nameList, shortName } from "./row.js";

const MAX_RECIPIENT_NAMES = 20;

/** @param {{accountId: Id, email: Email, isExpanded: boolean, onToggle: () => void}} props */
export function Message({ accountId, email, isExpanded, onToggle }) {
  const [showsDetails, setShowsDetails] = useState(false);
  const sender = email.from?.[0];
  const isDraft = email.keywords.$draft;
  /** @param {"reply" | "attach" | "draft"} mode */
  const compose = (mode) => () => openComposer({ mode, accountId, emailId: email.id });
  const unsubscribe = () =>
    import("../mail/unsubscribe.js").then((module) => module.unsubscribe(accountId, email)).catch(showError);
  const onReported = () => {
    if (openEmails().every(({ id }) => id === email.id)) navigate(listRoute(), { replace: true });
    refresh(accountId);
  };

  /** @returns {MenuItems} */
  const menu = () => {
    const commands = commandsFor(messageTarget(email));
    const name = `${fileName(email.subject).slice(0, 100)}.eml`;
    const original = downloadUrl(accountId, { blobId: email.blobId, name, type: "message/rfc822" });
    const report = () => reportPhishing(accountId, email.id).then(onReported, showError);
    const addSender = () =>
      import("../calendar/contacts.js").then(({ addContact }) => sender && addContact(sender)).catch(showError);
    const list = /<(.+)>/.exec(email[LIST_ID] ?? "")?.[1];
    const filter = `/account/filters/new?${new URLSearchParams(list ? { list } : { from: sender?.email ?? "" })}`;
    const { blobId, size } = email, type = "text/plain";
    const source = { blobId, size, name: `${name}.txt`, type, partId: null, disposition: null, cid: null };
    return [
      ...answerItems(accountId, email),
      !isDraft && { label: t("command.attach"), icon: "attachment", run: compose("attach") },
      commands.flag,
      commands.label,
      commands.delete && { ...commands.delete, label: t("message.delete") },
      ...senderItems(accountId, email),
      sender && !isDraft && { label: t("message.addSender"), icon: "user", run: addSender },
      accountId === ownAccountId() && { label: t("message.filter"), icon: "filter", href: filter },
      { label: t("message.print"), icon: "print", run: () => printMessage(email.id) },
      { label: t("message.source"), icon: "code", run: () => viewPart(accountId, source) },
      { label: t("message.download"), icon: "download", href: original, download: name },
      !isDraft && { label: t("message.reportPhishing"), icon: "shield", run: report },
    ];
  };
  const recipients = () => {
    const all = [...(email.to ?? []), ...(email.cc ?? []), ...(email.bcc ?? [])];
    const first = all.slice(0, MAX_RECIPIENT_NAMES).map((person) => shortName(person, true));
    const names = all.length > 0 ? nameList(first) : t("list.noRecipient");
    const toggle = { "aria-expanded": showsDetails, onClick: () => setShowsDetails(!showsDetails) };
    return h("button", { type: "button", class: "message-recipients", title: t("message.details"), ...toggle },
      h("span", { class: "truncate" }, `${t("list.to")} `, names),
      h(Icon, { name: showsDetails ? "up" : "down" }));
  };
  const homes = foldersOfEmail(accountId, email);
  const elsewhere = !isDraft && !homes.some(({ id }) => id === view.value.folder?.id) && homes[0];

  return h("article", { class: `message${isExpanded ? " expanded" : ""}`, "data-id": email.id },
    h("div", { class: "message-head" },
      h(Avatar, { address: sender }),
      h("div", { class: "message-people" },
        h("button", { type: "button", class: "message-toggle", "aria-expanded": isExpanded, onClick: onToggle },
          h("bdi", { class: "message-sender truncate" }, sender ? displayName(sender) : t("list.noSender")),
          isExpanded && sender?.name && h("bdi", { class: "message-address muted" }, sender.email),
          isDraft && h("span", { class: "draft-label" }, t("list.draft"))),
        isExpanded ? recipients() : h("p", { class: "muted truncate", dir: "auto" }, email.preview)),
      elsewhere && h("bdi", { class: "tag truncate wide-only" }, elsewhere.label),
      email.keywords.$flagged && badge("flag", t("list.flagged")),
      !isExpanded && email.hasAttachment && badge("attachment", t("list.hasAttachment")),
      h("time", { dateTime: email.receivedAt, title: fullDate(email.receivedAt) }, shortDate(email.receivedAt)),
      isDraft && accountId === ownAccountId() &&
        h("button", { type: "button", class: "button", onClick: compose("draft") }, t("message.editDraft")),
      isExpanded && h("div", { class: "message-actions" },
        !isDraft &&
          h(IconButton, { class: "wide-only", icon: "reply", label: t("command.reply"), onClick: compose("reply") }),
        h(Menu, { label: t("message.menu"), items: menu() }))),
    isExpanded && h("div", { class: "message-content" },
      h("div", { class: showsDetails ? "" : "print-only" }, h(Details, { email })),
        homes.some((home) => home === namedFolder("Snoozed")) && h(SnoozedUntil, { accountId, id: email.id }),
        // In Junk, it would only confirm the address to a spammer.
        !!email[UNSUBSCRIBE]?.length && !homes.some(({ role }) => role === "junk") &&
          h(Notice, { icon: "info", text: t("unsubscribe.offer"), isQuiet: true },
            action(t("unsubscribe.action"), unsubscribe)),
        // Whether to ask depends on the folders.
        !!email[RECEIPT_TO]?.length && !email.keywords.$mdnsent &&
          h(Receipt, { key: Object.keys(email.mailboxIds).sort().join(), accountId, id: email.id }),
        h(Content, { accountId, email, onReported })));
}

/** @param {{accountId: Id, id: Id}} props */
function Receipt(props) {
  const module = useLoaded(() => import("../mail/receipt.js"));
  return module ? h(module.ReceiptQuestion, props) : null;
}

/** @param {{accountId: Id, id: Id}} props */
function SnoozedUntil({ accountId, id }) {
  const until = useLoaded(() => call("Snooze/get", { accountId }))?.until[id];
  return until ? h(Notice, { icon: "clock", text: t("message.snoozed", { time: fullDate(until) }) }) : null;
}
