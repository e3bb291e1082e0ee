// Saves drafts on the server. An Email cannot change, so each save creates one and then removes its predecessors.

/** @import { BodyPart, EmailState, GetResponse, Id } from "../jmap/types.js" */
/** @import { Attachment, Context, Draft } from "./types.js" */

import { call, checkSet, request, resultOf } from "../jmap/client.js";
import { toBodies } from "./html.js";

/** How many of the newest drafts are searched for versions whose response was lost. */
const SEARCHED_DRAFTS = 50;
/** The caller repeats a whole save, with the latest text. */
const ONCE = { retry: false };

/**
 * The attachments that go into the message, in the order of its parts. An image deleted from the text does not.
 * @param {Attachment[]} attachments
 * @param {Set<string | null>} cids
 */
export function usedAttachments(attachments, cids) {
  return [...attachments.filter(({ cid }) => cid && cids.has(cid)), ...attachments.filter(({ cid }) => !cid)];
}

/**
 * The current time with the user's offset, which the Date field should show (RFC 5322 3.3).
 * @returns {string}
 */
function localTimestamp() {
  const now = new Date();
  const offset = -now.getTimezoneOffset();
  const local = new Date(now.getTime() + offset * 60_000).toISOString().slice(0, 19);
  return `${local}${offset < 0 ? "-" : "+"}${new Date(Math.abs(offset) * 60_000).toISOString().slice(11, 16)}`;
}

/**
 * Creates a new version of a draft.
 * @param {Draft} draft
 * @param {Context} context
 * @returns {Promise<{id: Id, blobIds: Map<string, Id>} | {missingBlobs: Id[]}>} `blobIds` by the attachments' keys
 */
export async function createVersion(draft, { accountId, identities, folders }) {
  const identity = identities.find(({ id }) => id === draft.identityId);
  const { html, text, cids } = toBodies(draft.html, draft.quote);
  const attachments = usedAttachments(draft.attachments, cids).filter(({ blobId }) => blobId);
  // A half-typed address must not keep the text from being saved.
  const addresses = (/** @type {Draft["to"]} */ list) => list.length === 0 ? null : list.map(({ name, email }) => (
    { name: name?.slice(0, 200) ?? null, email: email.replace(/[<>\p{Cc}]/gu, "").slice(0, 254) }));
  const email = {
    mailboxIds: { [folders.drafts]: true },
    keywords: { $draft: true, $seen: true },
    messageId: [draft.messageId],
    inReplyTo: draft.inReplyTo,
    references: draft.references,
    sentAt: localTimestamp(),
    from: addresses([{ name: identity?.name || null, email: draft.from }]),
    replyTo: addresses(identity?.replyTo ?? []),
    to: addresses(draft.to),
    cc: addresses(draft.cc),
    bcc: addresses(draft.bcc),
    subject: draft.subject,
    bodyValues: { text: { value: `${text}\n` }, html: { value: `<!doctype html><html><body>${html}</body></html>` } },
    textBody: [{ partId: "text", type: "text/plain" }],
    htmlBody: [{ partId: "html", type: "text/html" }],
    attachments: attachments.map(({ blobId, name, type, cid }) => (
      { blobId, name, type, cid, disposition: cid ? "inline" : "attachment" })),
  };
  const response = await call("Email/set", { accountId, create: { draft: email } }, ONCE);
  const refusal = response.notCreated?.draft;
  if (refusal?.type === "blobNotFound") return { missingBlobs: refusal.notFound };
  checkSet(response, ["alreadyExists"]);
  const id = refusal?.existingId ?? response.created.draft.id;
  if (attachments.length === 0) return { id, blobIds: new Map() };
  const { list } = await call("Email/get", { accountId, ids: [id], properties: ["attachments"] }, ONCE);
  /** @type {BodyPart[]} */
  const parts = list[0]?.attachments.length === attachments.length ? list[0].attachments : [];
  return { id, blobIds: new Map(parts.map(({ blobId }, index) => [attachments[index].key, blobId])) };
}

/**
 * The saved versions of a draft. One that has been sent in the meantime, by another tab for example, is none.
 * @param {string} messageId
 * @param {(Id | null)[]} knownIds
 * @param {Context} context
 * @returns {Promise<Id[]>}
 */
export async function findVersions(messageId, knownIds, { accountId, folders }) {
  const properties = ["messageId", "keywords", "mailboxIds"];
  const sort = [{ property: "receivedAt", isAscending: false }];
  /** @type {GetResponse<EmailState & {messageId: string[] | null}>[]} */
  const [, newest, known] = await request([
    ["Email/query", { accountId, filter: { inMailbox: folders.drafts }, sort, limit: SEARCHED_DRAFTS }],
    ["Email/get", { accountId, "#ids": resultOf(0, "Email/query", "/ids"), properties }],
    ["Email/get", { accountId, ids: knownIds.filter(Boolean), properties }],
  ], ONCE);
  const versions = [...newest.list.filter((email) => email.messageId?.[0] === messageId), ...known.list];
  const unsent = versions.filter(({ keywords, mailboxIds }) =>
    !mailboxIds[folders.sent] && (keywords.$draft || mailboxIds[folders.drafts]));
  return [...new Set(unsent.map(({ id }) => id))];
}

/**
 * @param {Id[]} ids
 * @param {Context} context
 */
export async function destroyVersions(ids, { accountId }) {
  if (ids.length > 0) checkSet(await call("Email/set", { accountId, destroy: ids }, ONCE), ["notFound"]);
}

/**
 * Moves the saved version of a draft to Trash, from where it can be resumed, and removes all others.
 * @param {Draft} draft
 * @param {Context} context
 */
export async function discardVersions({ messageId, savedId }, context) {
  const { accountId, folders: { trash } } = context;
  const versions = await findVersions(messageId, [savedId], context);
  const kept = trash && savedId && versions.includes(savedId) ? savedId : null;
  if (trash && kept) {
    checkSet(await call("Email/set", { accountId, update: { [kept]: { mailboxIds: { [trash]: true } } } }, ONCE));
  }
  await destroyVersions(versions.filter((id) => id !== kept), context);
}
