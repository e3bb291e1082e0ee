// One message of a conversation: its header, its body and its attachments.

/** @import { ComponentChildren } from "../../vendor/preact.js" */
/** @import { BodyPart, Email, EmailAddress, Id } from "../jmap/types.js" */
/** @import { MenuItems } from "../ui/menu.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { openComposer } from "../compose/open.js";
import { displayName, formatSize, fullDate, shortDate } from "../format.js";
import { downloadUrl, ownAccountId } from "../jmap/client.js";
import { commandsFor, messageTarget } from "../mail/commands.js";
import { foldersOfEmail } from "../mail/folders.js";
import { openEmails, refresh, view } from "../mail/view.js";
import { listRoute, navigate } from "../route.js";
import { MessageBody } from "../safety/message-body.js";
import { reportPhishing } from "../safety/report.js";
import { t } from "../texts/index.js";
import { Avatar } from "../ui/avatar.js";
import { Icon, IconButton } from "../ui/icon.js";
import { Menu } from "../ui/menu.js";
import { showError } from "../ui/toast.js";
import { badge, nameList, shortName } from "./row.js";

const THUMBNAIL_TYPES = ["image/png", "image/jpeg", "image/gif", "image/webp"];
const MAX_THUMBNAIL_BYTES = 4 << 20;
const MAX_THUMBNAILS = 12;
const MAX_RECIPIENT_NAMES = 20;

/**
 * A name for a saved file. Direction controls are removed, because they can make "fdp.exe" read as "exe.pdf".
 * @param {string | null} name
 */
function fileName(name) {
  return name?.replace(/[\p{Cc}\p{Bidi_Control}]/gu, "").replace(/[/\\]/g, "_").trim() || t("message.unnamed");
}

/** @param {{accountId: Id, parts: BodyPart[]}} props */
function Attachments({ accountId, parts }) {
  /**
   * @param {BodyPart} part
   * @param {number} index
   */
  const item = (part, index) => {
    const name = fileName(part.name ?? (part.type === "message/rfc822" ? `${t("message.attached")}.eml` : null));
    const url = downloadUrl(accountId, { ...part, name });
    const isPicture = THUMBNAIL_TYPES.includes(part.type) && part.size <= MAX_THUMBNAIL_BYTES && index < MAX_THUMBNAILS;
    // The extension is never cut off.
    const [, stem, extension] = /^(.*?)(\.[^.\s]{1,10})?$/su.exec(name) ?? [];
    return h("li", null, h("a", { class: "attachment", href: url, download: name, title: name },
      h("span", { class: "attachment-picture" },
        isPicture ? h("img", { src: url, alt: "", loading: "lazy" }) : h(Icon, { name: "file" })),
      h("span", { class: "attachment-text" },
        h("span", { class: "attachment-name" }, h("bdi", { class: "truncate" }, stem), extension),
        h("span", { class: "muted" }, formatSize(part.size))),
      h(Icon, { name: "download" })));
  };
  // Pictures that the text embeds come last.
  const rank = (/** @type {BodyPart} */ { disposition }) => Number(disposition !== "attachment");
  const sorted = parts.toSorted((a, b) => rank(a) - rank(b));
  return h("ul", { class: "attachments", "aria-label": t("message.attachments") }, sorted.map(item));
}

/** @param {{email: Email}} props */
function Details({ email }) {
  /** @param {EmailAddress} address */
  const address = ({ name, email: mailbox }) => h("div", null, name && [h("bdi", null, name), " "],
    h("bdi", { class: name ? "muted" : "" }, name ? `<${mailbox}>` : mailbox));
  /** @type {(label: string, value: ComponentChildren) => ComponentChildren} */
  const entry = (label, value) => [h("dt", null, label), h("dd", null, value)];
  const fields = /** @type {const} */ (["from", "replyTo", "to", "cc", "bcc"]);
  return h("dl", { class: "message-details" },
    fields.map((field) => !!email[field]?.length && entry(t(`message.${field}`), email[field]?.map(address))),
    entry(t("message.subject"), h("bdi", null, email.subject)),
    entry(t("message.date"), fullDate(email.sentAt ?? email.receivedAt)),
    entry(t("message.size"), formatSize(email.size)));
}

/** @param {{accountId: Id, email: Email, isExpanded: boolean, onToggle: () => void}} props */
export function Message({ accountId, email, isExpanded, onToggle }) {
  const [showsDetails, setShowsDetails] = useState(false);
  const sender = email.from?.[0];
  const isDraft = email.keywords.$draft;
  /** @param {"reply" | "replyAll" | "forward" | "draft"} mode */
  const compose = (mode) => () => openComposer({ mode, accountId, emailId: email.id });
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
    const search = () => navigate({ ...listRoute(), search: `from:${sender?.email}` });
    return [
      !isDraft && { label: t("command.reply"), icon: "reply", run: compose("reply") },
      !isDraft && { label: t("command.replyAll"), icon: "replyAll", run: compose("replyAll") },
      !isDraft && { label: t("command.forward"), icon: "forward", run: compose("forward") },
      commands.flag,
      commands.delete && { ...commands.delete, label: t("message.delete") },
      sender && { label: t("message.findFromSender"), icon: "search", run: search },
      { label: t("message.download"), icon: "download", href: original, download: name },
      !isDraft && { label: t("message.reportPhishing"), icon: "shield", run: report },
    ];
  };
  const recipients = () => {
    const all = [...(email.to ?? []), ...(email.cc ?? []), ...(email.bcc ?? [])];
    const names = all.length > 0 ? nameList(all.slice(0, MAX_RECIPIENT_NAMES).map(shortName)) : t("list.noRecipient");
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
      showsDetails && h(Details, { email }),
      h(MessageBody, { accountId, email, onReported }),
      email.hasAttachment && email.attachments.length > 0 && h(Attachments, { accountId, parts: email.attachments })));
}
