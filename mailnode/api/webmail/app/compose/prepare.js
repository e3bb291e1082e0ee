// Builds the first state of a draft: a new message, a reply, a forward, or a saved draft.

/** @import { BodyPart, Email, Id, Identity, Mailbox } from "../jmap/types.js" */
/** @import { Address } from "./addresses.js" */
/** @import { Attachment, ComposeRequest, Context, Draft } from "./types.js" */

import { fileName, fullDate } from "../format.js";
import { JmapError, call, checkSet, currentSession, ownAccountId, request } from "../jmap/client.js";
import { RECEIPT_TO } from "../mail/cache.js";
import { forwardSubject, replySubject, subjectDirection } from "../mail/subject.js";
import { withoutIsolates } from "../texts/direction.js";
import { t } from "../texts/index.js";
import { nameOf } from "../views/content.js";
import { formatAddress, parseMailto, replyRecipients, unique } from "./addresses.js";
import { newMessageId, usedAttachments } from "./drafts.js";
import { contentIds, splitDraft, toBodies, toQuotable } from "./html.js";
import { identityFor, isWildcard, ownIdentity, signatureBlock, withInheritedSignatures } from "./identities.js";
import { escapeHtml, textToHtml } from "./plain-text.js";

/**
 * @typedef {object} Details
 * @property {string[] | null} messageId
 * @property {string[] | null} inReplyTo
 * @property {string[] | null} references
 * @property {BodyPart[]} htmlBody
 * @property {Record<string, {value: string, isTruncated: boolean}>} bodyValues
 * @property {string[]} envelopeRecipients
 */
/** @typedef {Email & Details} Source */

const ORIGINAL_TO = "header:X-Original-To:asText:all";
const PROPERTIES = [
  ...["blobId", "size", "from", "to", "cc", "bcc", "replyTo", "subject", "sentAt", "receivedAt", "messageId"],
  ...["inReplyTo", "references", "htmlBody", "bodyValues", "attachments", ORIGINAL_TO, RECEIPT_TO],
];
const CONTENT_TYPE = "header:Content-Type";
const PART_PROPERTIES = ["partId", "blobId", "size", "name", "type", "cid", CONTENT_TYPE];
/** Longer text is cut in a reply, and forwarded as an attached message. */
const MAX_QUOTED_BYTES = 1 << 20;
/** A long thread keeps its first reference and the latest ones. */
const MAX_REFERENCES = 20;
const EMPTY_LINE = '<div dir="auto"><br></div>';

/**
 * Reads the identities and folders, and creates Drafts and Sent if the user has deleted them.
 * @returns {Promise<Context>}
 */
export async function loadContext() {
  const accountId = ownAccountId();
  /** @type {{list: any[]}[]} */
  const [identities, mailboxes] = await request([
    ["Identity/get", { accountId }],
    ["Mailbox/get", { accountId, properties: ["name", "parentId", "role"] }],
  ]);
  if (identities.list.length === 0) throw new JmapError("forbidden");
  /** @type {Mailbox[]} */
  const all = mailboxes.list;
  const withRole = (/** @type {string} */ role) => all.find((mailbox) => mailbox.role === role)?.id;
  /** @type {(role: string, name: string) => Promise<Id>} */
  const required = async (role, name) => {
    const id = withRole(role) ?? all.find((mailbox) => mailbox.name === name && !mailbox.parentId)?.id;
    if (id) return id;
    const response = await call("Mailbox/set", { accountId, create: { folder: { name, role } } });
    return checkSet(response) && response.created.folder.id;
  };
  const [drafts, sent] = [await required("drafts", "Drafts"), await required("sent", "Sent")];
  const folders = { drafts, sent, trash: withRole("trash") ?? null };
  return { accountId, identities: withInheritedSignatures(identities), folders };
}

/**
 * @param {ComposeRequest} wanted
 * @param {Context} context
 * @returns {Promise<Draft>}
 */
export async function prepareDraft(wanted, context) {
  if (wanted.mode === "resume") return wanted.draft;
  if (wanted.mode === "new") return { ...emptyDraft(context), to: wanted.to ?? [] };
  if (wanted.mode === "mailto") {
    const { body, ...fields } = parseMailto(wanted.url);
    return { ...emptyDraft(context, { text: body }), ...fields };
  }
  const source = await readSource(wanted.accountId, wanted.emailId, wanted.mode !== "draft");
  const draft = wanted.mode === "draft"
    ? reopened(source, wanted.accountId, context)
    : answer(source, wanted.accountId, wanted.mode, context);
  return wanted.accountId === context.accountId ? draft : withCopiedBlobs(draft, wanted.accountId, context);
}

/**
 * @param {Context} context
 * @param {{identity?: Identity, from?: string, text?: string}} [start]
 * @returns {Draft}
 */
function emptyDraft({ identities }, { identity, from, text } = {}) {
  const sender = identity ?? identities.find((each) => !isWildcard(each)) ?? identities[0];
  const signature = signatureBlock(sender);
  return {
    messageId: newMessageId(sender.email),
    savedId: null,
    identityId: sender.id,
    from: from ?? sender.email,
    to: [],
    cc: [],
    bcc: sender.bcc ?? [],
    subject: "",
    html: (text ? textToHtml(text) : EMPTY_LINE) + (signature && EMPTY_LINE + signature),
    quote: "",
    attachments: [],
    inReplyTo: null,
    references: null,
    origin: null,
    isSubmitted: false,
  };
}

/**
 * @param {Id} accountId
 * @param {Id} id
 * @param {boolean} mayTruncate
 * @returns {Promise<Source>}
 */
async function readSource(accountId, id, mayTruncate) {
  const bodies = { fetchHTMLBodyValues: true, maxBodyValueBytes: mayTruncate ? MAX_QUOTED_BYTES : 0 };
  const args = { accountId, ids: [id], properties: PROPERTIES, bodyProperties: PART_PROPERTIES, ...bodies };
  const { list: [email] } = await call("Email/get", args, { provisional: true });
  if (!email) throw new JmapError("notFound", t("compose.gone"));
  return { ...email, envelopeRecipients: email[ORIGINAL_TO] ?? [] };
}

/**
 * The text parts of a message as one piece of HTML, which is not sanitised.
 * @param {Source} source
 */
function bodyHtml({ htmlBody, bodyValues }) {
  return htmlBody.map(({ partId, type }) => {
    const text = bodyValues[partId ?? ""]?.value;
    return text === undefined ? "" : type === "text/html" ? text : textToHtml(text);
  }).join("");
}

/**
 * The files of a message. Only those that `html` refers to stay within the text.
 * @param {Source} source
 * @param {string} html
 * @returns {Attachment[]}
 */
function attachmentsOf({ attachments, htmlBody }, html) {
  const referenced = contentIds(html);
  const parts = [...attachments, ...htmlBody.filter(({ type }) => !type.startsWith("text/"))];
  return [...new Map(parts.map((part) => [part.blobId, part])).values()].map((part) => {
    const { blobId, type, size, cid } = part;
    const parameter = (/** @type {string} */ name) =>
      new RegExp(`;\\s*${name}\\s*=\\s*"?([\\w.-]{1,40})`, "i").exec(part[CONTENT_TYPE] ?? "")?.[1];
    // RFC 6047 2.4: without its method, an invitation is only a file.
    const method = type === "text/calendar" && parameter("method");
    return {
      key: crypto.randomUUID(),
      name: part.name ?? (method ? "invite.ics" : nameOf(part)),
      type: method ? `${type}; method=${method}` : type,
      charset: parameter("charset"),
      size,
      cid: cid && referenced.has(cid) ? cid : null,
      blobId,
      savedBlobId: null,
    };
  });
}

/**
 * @param {Source} source
 * @param {Id} accountId
 * @param {Context} context
 * @returns {Draft}
 */
function reopened(source, accountId, context) {
  const from = source.from?.[0]?.email ?? "";
  const identity = identityFor(context.identities, from);
  const draft = emptyDraft(context, identity && { identity, from });
  const html = bodyHtml(source);
  const isOwn = accountId === context.accountId;
  const isPlain = source.htmlBody.every(({ type }) => type === "text/plain");
  const texts = source.htmlBody.map(({ partId }) => source.bodyValues[partId ?? ""]?.value);
  const attachments = attachmentsOf(source, html);
  return {
    ...draft,
    ...splitDraft(html),
    text: isPlain ? texts.join("").replace(/\n$/, "") : undefined,
    savedId: isOwn ? source.id : null,
    to: source.to ?? [],
    cc: source.cc ?? [],
    bcc: source.bcc ?? [],
    subject: source.subject ?? "",
    wantsReceipt: !!source[RECEIPT_TO]?.length,
    attachments: isOwn ? attachments.map((each) => ({ ...each, savedBlobId: each.blobId })) : attachments,
    inReplyTo: source.inReplyTo,
    references: source.references,
  };
}

/**
 * @param {Source} source
 * @param {Id} accountId
 * @param {"reply" | "replyAll" | "forward" | "attach"} mode
 * @param {Context} context
 * @returns {Draft}
 */
function answer(source, accountId, mode, context) {
  const { identities } = context;
  const shared = accountId === context.accountId ? [] : [currentSession().accounts[accountId]?.name ?? ""];
  // The address that was written to, or else the one that the user wrote from.
  const candidates = [
    ...[...shared, ...source.envelopeRecipients].map((email) => ({ email })),
    ...[source.from, source.to, source.cc].flatMap((list) => list ?? []),
  ];
  const identity = candidates.map((address) => ownIdentity(identities, address)).find(Boolean);
  const draft = emptyDraft(context, { identity });
  const body = toQuotable(bodyHtml(source));
  const attachments = attachmentsOf(source, body);
  const subject = source.subject ?? "";
  const thread = [...(source.references ?? source.inReplyTo ?? []), ...(source.messageId ?? [])];
  const latest = thread.slice(1).slice(1 - MAX_REFERENCES);
  const references = thread.length > 0 ? [thread[0], ...latest] : null;
  if (mode === "forward" || mode === "attach") {
    const name = `${[...fileName(subject)].slice(0, 100).join("")}.eml`;
    const isWhole = mode === "attach" || Object.values(source.bodyValues).some((value) => value.isTruncated);
    const whole = { key: "message", name, type: "message/rfc822", size: source.size, cid: null };
    return {
      ...draft,
      subject: forwardSubject(subject),
      quote: mode === "attach" ? "" : forwardHeader(source) + (isWhole ? "" : body),
      attachments: isWhole ? [{ ...whole, blobId: source.blobId, savedBlobId: null }] : attachments,
      references,
      origin: { accountId, emailId: source.id, keyword: "$forwarded" },
    };
  }
  // In a shared mailbox its own address gets no copy, but its owner can be answered.
  const isOwn = (/** @type {Address} */ address) => ownIdentity(identities, address) !== undefined;
  const { to, cc } = replyRecipients(source, mode === "replyAll", isOwn);
  const attribution =
    withoutIsolates(t("compose.wrote", { date: dateOf(source), author: addressList(source.from) }));
  return {
    ...draft,
    to,
    cc: unique(cc, shared.map((email) => ({ email }))),
    subject: replySubject(subject),
    quote: `${EMPTY_LINE}${line(attribution)}<blockquote type="cite">${body}</blockquote>`,
    attachments: attachments.filter(({ cid }) => cid),
    inReplyTo: source.messageId,
    references,
    origin: { accountId, emailId: source.id, keyword: "$answered" },
  };
}

/** @param {Source} source */
function forwardHeader(source) {
  const fields = [
    [t("compose.from"), addressList(source.from)],
    [t("compose.date"), dateOf(source)],
    [t("compose.subject"), source.subject, subjectDirection(source.subject)],
    [t("compose.to"), addressList(source.to)],
    [t("compose.cc"), addressList(source.cc)],
  ];
  const lines = fields.filter(([, value]) => value).map(([name, value, direction]) => (direction === "rtl"
    ? `<div dir="ltr">${escapeHtml(`${name}: `)}<span dir="rtl">${escapeHtml(`${value}`)}</span></div>`
    : line(`${name}: ${value}`)));
  return [EMPTY_LINE, line(t("compose.forwardedHeading")), ...lines, EMPTY_LINE].join("");
}

/** @param {string} text */
function line(text) {
  return `<div dir="auto">${escapeHtml(text)}</div>`;
}

/** @param {Address[] | null} addresses */
function addressList(addresses) {
  return (addresses ?? []).map(formatAddress).join(", ");
}

/** @param {Source} source */
function dateOf({ sentAt, receivedAt }) {
  return fullDate(sentAt ?? receivedAt);
}

/**
 * Drafts live in the user's own account, so the files of a shared mailbox are copied there.
 * @param {Draft} draft
 * @param {Id} fromAccountId
 * @param {Context} context
 * @returns {Promise<Draft>}
 */
async function withCopiedBlobs(draft, fromAccountId, { accountId }) {
  const attachments = [];
  for (const attachment of draft.attachments) {
    const blobId = attachment.blobId ?? "";
    const { copied } = await call("Blob/copy", { fromAccountId, accountId, blobIds: [blobId] });
    attachments.push({ ...attachment, blobId: copied?.[blobId] ?? null });
  }
  return { ...draft, attachments };
}

/**
 * The changes that remove a draft's formatting. Its images become attached files.
 * @param {Draft} draft
 * @returns {Partial<Draft>}
 */
export function asPlain({ html, quote, attachments }) {
  const { text, cids } = toBodies(html);
  const all = usedAttachments(attachments, contentIds(html + quote));
  return { text, html: "", attachments: all.map((each) => (cids.has(each.cid ?? "") ? { ...each, cid: null } : each)) };
}
