// Sends a message with an attachment to the user's own address through the npm client jmap-jam, reads it back, and
// prints what it saw as JSON. Arguments: the directory with node_modules, the session URL and a bearer token.

import { setTimeout } from "node:timers/promises";
import { pathToFileURL } from "node:url";

const [tools, sessionUrl, bearerToken] = process.argv.slice(2);
const { JamClient } = await import(pathToFileURL(`${tools}/node_modules/jmap-jam/dist/index.js`));
const jam = new JamClient({ sessionUrl, bearerToken });
const accountId = await jam.getPrimaryAccount();

const [{ mailboxes, identities }] = await jam.requestMany((api) => ({
  mailboxes: api.Mailbox.get({ accountId }),
  identities: api.Identity.get({ accountId }),
}));
const folders = Object.fromEntries(mailboxes.list.map((mailbox) => [mailbox.role, mailbox.id]));
const [{ id: identityId, email: address }] = identities.list;
const [{ state: sinceState }] = await jam.api.Email.get({ accountId, ids: [] });

const { blobId, type } = await jam.uploadBlob(accountId, new Blob(["a;b\n1;2\n"], { type: "text/csv" }));
const draft = {
  mailboxIds: { [folders.drafts]: true },
  from: [{ email: address }],
  to: [{ email: address }],
  subject: "Grüße from jam",
  bodyValues: { text: { value: "See the table." } },
  textBody: [{ partId: "text", type: "text/plain" }],
  attachments: [{ blobId, type, name: "table one.csv" }],
};
await jam.requestMany((api) => ({
  saved: api.Email.set({ accountId, create: { draft } }),
  sent: api.EmailSubmission.set({
    accountId,
    create: { submission: { emailId: "#draft", identityId } },
    onSuccessDestroyEmail: ["#submission"],
  }),
}));

let received;
while (!received) {
  await setTimeout(100);
  const [{ emails }] = await jam.requestMany((api) => {
    const found = api.Email.query({ accountId, filter: { inMailbox: folders.inbox, subject: "jam" } });
    return { found, emails: api.Email.get({ accountId, ids: found.$ref("/ids"), fetchTextBodyValues: true }) };
  });
  [received] = emails.list;
}
const [part] = received.attachments;
const download = await jam.downloadBlob({ accountId, blobId: part.blobId, mimeType: part.type, fileName: part.name });
const [{ created }] = await jam.api.Email.changes({ accountId, sinceState });
const [{ list: threads }] = await jam.api.Thread.get({ accountId, ids: [received.threadId] });
console.log(
  JSON.stringify({
    subject: received.subject,
    text: received.bodyValues[received.textBody[0].partId].value.trim(),
    attachment: [part.name, await download.text()],
    isCreated: created.includes(received.id),
    isAloneInThread: threads[0].emailIds.join() === received.id,
  }),
);
