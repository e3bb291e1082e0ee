// Sends a saved draft exactly once, and takes it back while the server still holds it.

/** @import { GetResponse, Id, Invocation } from "../jmap/types.js" */
/** @import { Context, Draft, Submission } from "./types.js" */

import { JmapError, call, checkSet, request, resultOf } from "../jmap/client.js";
import { folderWithRole } from "../mail/folders.js";
import { unique } from "./addresses.js";

const ONCE = { retry: false };
/** The server's deadline has whole seconds, and a click on "Undo" needs time to arrive. */
const UNDO_MARGIN_SECONDS = 2;

/**
 * One attempt to submit `draft.savedId`. After a temporary error the message may or may not be on its way, so the next
 * attempt must have `isRetry` set.
 * @param {Draft} draft
 * @param {Context} context
 * @param {{holdSeconds: number, isRetry: boolean}} options
 * @returns {Promise<Submission>}
 */
export async function submit(draft, { accountId, folders }, { holdSeconds, isRetry }) {
  const emailId = draft.savedId ?? "";
  const sent = { mailboxIds: { [folders.sent]: true }, "keywords/$draft": null };
  let ifInState = null;
  if (isRetry) {
    /** @type {GetResponse<Submission>[]} */
    const [before, , found] = await request([
      ["EmailSubmission/get", { accountId, ids: [] }],
      ["EmailSubmission/query", { accountId, filter: { emailIds: [emailId] } }],
      ["EmailSubmission/get", { accountId, "#ids": resultOf(1, "EmailSubmission/query", "/ids") }],
    ], ONCE).catch(leavesOpen);
    const earlier = found.list.find(({ undoStatus }) => undoStatus !== "canceled");
    if (earlier) {
      await call("Email/set", { accountId, update: { [emailId]: sent } }, ONCE).catch(leavesOpen);
      return earlier;
    }
    // Guards against an earlier attempt that completes only now.
    ifInState = before.state;
  }
  const hold = holdSeconds > 0 ? { HOLDFOR: String(holdSeconds + UNDO_MARGIN_SECONDS) } : null;
  const parameters = draft.sendAt ? { HOLDUNTIL: draft.sendAt } : hold;
  const rcptTo = unique([...draft.to, ...draft.cc, ...draft.bcc]).map(({ email }) => ({ email }));
  const envelope = { mailFrom: { email: draft.from, parameters }, rcptTo };
  const create = { send: { identityId: draft.identityId, emailId, envelope } };
  const [response, after] = await request([
    ["EmailSubmission/set", { accountId, ifInState, create, onSuccessUpdateEmail: { "#send": sent } }],
    ["Email/get", { accountId, ids: [emailId], properties: ["mailboxIds"] }],
  ], ONCE).catch(leavesOpen);
  checkSet(response);
  // The move is a step of its own, which can fail.
  if (after.list[0]?.mailboxIds[folders.drafts]) {
    call("Email/set", { accountId, update: { [emailId]: sent } }).catch(console.error);
  }
  return { ...response.created.send, emailId };
}

/**
 * Copies mail that was sent as a shared mailbox into its Sent folder, if the user may.
 * @param {Submission} submission
 * @param {Context} context
 */
export async function shareSent({ emailId, senderAccountId: accountId = "" }, { accountId: fromAccountId }) {
  const sent = folderWithRole(accountId, "sent");
  if (!sent?.myRights.mayAddItems) return;
  const create = { copy: { id: emailId, mailboxIds: { [sent.id]: true }, keywords: { $seen: true } } };
  checkSet(await call("Email/copy", { fromAccountId, accountId, create }), ["alreadyExists"]);
}

/** @param {Draft} draft */
export function unmarkOrigin({ origin }) {
  if (origin) request([setKeyword(origin, null)]).catch(console.error);
}

/**
 * Only a refusal of the submission itself proves that nothing was sent, so every other error counts as temporary.
 * @param {Error} error
 * @returns {never}
 */
function leavesOpen(error) {
  throw new JmapError("unconfirmed", error.message, true);
}

/**
 * Marks the original as answered or forwarded. In a shared mailbox the user may lack the right, which is no error.
 * @param {Draft} draft
 * @returns {Promise<boolean>} whether this changed it
 */
export async function markOrigin({ origin }) {
  if (!origin) return false;
  const { accountId, emailId, keyword } = origin;
  const [before] = await request([
    ["Email/get", { accountId, ids: [emailId], properties: ["keywords"] }],
    setKeyword(origin, true),
  ]).catch(() => []);
  return before?.list[0] !== undefined && !before.list[0].keywords[keyword];
}

/**
 * @param {NonNullable<Draft["origin"]>} origin
 * @param {true | null} value
 * @returns {Invocation}
 */
function setKeyword({ accountId, emailId, keyword }, value) {
  return ["Email/set", { accountId, update: { [emailId]: { [`keywords/${keyword}`]: value } } }];
}

/**
 * Cancels a submission, and returns its message to Drafts.
 * @param {Submission} submission
 * @param {Context} context
 * @param {Promise<unknown>} [shared] the result of `shareSent`
 * @returns {Promise<boolean>} false if the message has left already
 */
export async function cancel({ id, emailId, senderAccountId = "" }, { accountId, folders }, shared) {
  const response = await call("EmailSubmission/set", { accountId, update: { [id]: { undoStatus: "canceled" } } });
  if (response.notUpdated?.[id]?.type === "cannotUnsend") return false;
  checkSet(response);
  const unsent = { mailboxIds: { [folders.drafts]: true }, "keywords/$draft": true };
  await call("Email/set", { accountId, update: { [emailId]: unsent } });
  if (folderWithRole(senderAccountId, "sent")) {
    await shared;
    await call("Email/set", { accountId: senderAccountId, destroy: [emailId] }).catch(console.error);
  }
  return true;
}
