// What a message consists of, whether it is stored or attached: header fields, body and files.

/** @import { ComponentChildren } from "../../vendor/preact.js" */
/** @import { BodyPart, Email, EmailAddress, Id } from "../jmap/types.js" */
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { fileName, formatSize, fullDate } from "../format.js";
import { downloadUrl } from "../jmap/client.js";
import { subjectDirection } from "../mail/subject.js";
import { MessageBody, Notice, action } from "../safety/message-body.js";
import { t } from "../texts/index.js";
import { Icon } from "../ui/icon.js";
import { useLoaded } from "../ui/loaded.js";
import { showError } from "../ui/toast.js";

const THUMBNAIL_TYPES = ["image/png", "image/jpeg", "image/gif", "image/webp"];
const MAX_THUMBNAIL_BYTES = 4 << 20;
const MAX_THUMBNAILS = 12;

/** What the viewer shows. The extension counts too, because many senders give every file one media type. */
const KINDS = /** @type {const} */ ([
  ["image", /^image\/(png|p?jpe?g|gif|webp|avif|bmp) |\.(png|jpe?g|gif|webp|avif|bmp)$/],
  ["pdf", /^application\/pdf |\.pdf$/],
  ["wrapper", /^application\/((vnd\.)?ms-tnef|(x-)?pkcs7-mime) | (winmail\.dat|smime\.p7m)$/],
  ["message", /^message\/(rfc822|global) |\.eml$/],
  ["receipt", /^message\/(global-)?disposition-notification /],
  ["event", /^text\/calendar |\.ics$/],
  ["text", /^(text\/(plain|rfc822-headers)|message\/\S+) |\.(txt|log)$/],
]);

/** @param {BodyPart} part */
export function kindOf({ type, name }) {
  return KINDS.find(([, pattern]) => pattern.test(`${type} ${name?.toLowerCase()}`))?.[0];
}

/** @param {BodyPart} part */
export function nameOf({ name, type }) {
  const extension = { "text/calendar": "ics", "text/plain": "txt" }[type] ?? /\/(png|jpeg|gif|pdf)$/.exec(type)?.[1];
  const fallback = extension ? `${t("message.unnamed")}.${extension}` : null;
  return fileName(name ?? (type === "message/rfc822" ? `${t("message.attached")}.eml` : fallback));
}

/**
 * Opens the viewer.
 * @param {Id} accountId
 * @param {BodyPart} part
 * @param {BodyPart[]} [parts] those to page through
 */
export function viewPart(accountId, part, parts = [part]) {
  import("../viewer/viewer.js").then(({ openViewer }) => openViewer(accountId, part, parts)).catch(showError);
}

/** @param {{accountId: Id, email: Email, onReported?: () => void}} props */
export function Content({ accountId, email, onReported }) {
  const [embedded, setEmbedded] = useState(/** @type {string[] | null} */ (null));
  const isEmbedded = (/** @type {BodyPart} */ { cid, partId }) => cid && (embedded?.includes(partId ?? "") ?? true);
  const parts = email.attachments.filter((part) => email.hasAttachment || !isEmbedded(part));
  // Only the first of each kind opens by itself. Invitations often come with a second copy.
  const preview = (/** @type {string} */ kind) => {
    const part = parts.find((each) => kindOf(each) === kind);
    return part && h(Preview, { accountId, part });
  };
  const receipt = parts.find((part) => kindOf(part) === "receipt");
  const files = parts.filter((part) => part !== receipt);
  return h(Fragment, null,
    h(MessageBody, { accountId, email, onReported, onEmbedded: setEmbedded }, preview("event"), preview("receipt")),
    preview("wrapper"),
    files.length > 0 && h(Attachments, { accountId, parts: files }),
    files.length > 1 && h(DownloadAll, { accountId, parts: files, subject: email.subject }));
}

/** @param {{accountId: Id, parts: BodyPart[], subject: string | null}} props */
function DownloadAll({ accountId, parts, subject }) {
  const [isBusy, setBusy] = useState(false);
  const download = () => {
    if (isBusy) return;
    setBusy(true);
    import("../viewer/download.js").then(({ downloadAll }) => downloadAll(accountId, parts, subject))
      .catch(showError).finally(() => setBusy(false));
  };
  const text = formatSize(parts.reduce((sum, { size }) => sum + size, 0));
  return h(Notice, { icon: "download", text, isQuiet: true },
    action(t(isBusy ? "common.loading" : "message.downloadAll"), download));
}

/** @param {{accountId: Id, part: BodyPart}} props */
function Preview(props) {
  const viewer = useLoaded(() => import("../viewer/viewer.js"));
  return viewer ? h(viewer.PartView, props) : null;
}

/** @param {{accountId: Id, parts: BodyPart[]}} props */
function Attachments({ accountId, parts }) {
  /**
   * @param {BodyPart} part
   * @param {number} index
   */
  const item = (part, index) => {
    const name = nameOf(part);
    const url = downloadUrl(accountId, { ...part, name });
    const isPicture = THUMBNAIL_TYPES.includes(part.type) && part.size <= MAX_THUMBNAIL_BYTES && index < MAX_THUMBNAILS;
    // The extension is never cut off.
    const [, stem, extension] = /^(.*?)(\.[^.\s]{1,10})?$/su.exec(name) ?? [];
    const onClick = (/** @type {MouseEvent} */ event) => {
      const isOnIcon = /** @type {Element} */ (event.target).closest(".icon-download");
      if (!kindOf(part) || isOnIcon || event.ctrlKey || event.metaKey || event.altKey) return;
      event.preventDefault();
      viewPart(accountId, part, sorted.filter(kindOf));
    };
    return h("li", null, h("a", { class: "attachment", href: url, download: name, title: name, onClick },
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
export function Details({ email }) {
  /** @param {EmailAddress} address */
  const address = ({ name, email: mailbox }) => h("div", null, name && [h("bdi", null, name), " "],
    h("bdi", { class: name ? "muted" : "" }, name ? `<${mailbox}>` : mailbox));
  /** @type {(label: string, value: ComponentChildren) => ComponentChildren} */
  const entry = (label, value) => [h("dt", null, label), h("dd", null, value)];
  const fields = /** @type {const} */ (["from", "replyTo", "to", "cc", "bcc"]);
  return h("dl", { class: "message-details" },
    fields.map((field) => !!email[field]?.length && entry(t(`message.${field}`), email[field]?.map(address))),
    entry(t("message.subject"), h("bdi", { dir: subjectDirection(email.subject) }, email.subject)),
    entry(t("message.date"), fullDate(email.sentAt ?? email.receivedAt)),
    entry(t("message.size"), formatSize(email.size)));
}
