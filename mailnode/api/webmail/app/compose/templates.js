// Templates are messages in the folder "Templates", as in Thunderbird.

/** @import { EmailSummary } from "../jmap/types.js" */
/** @import { DraftController } from "./controller.js" */
import { h } from "../../vendor/preact.js";
import { request, resultOf } from "../jmap/client.js";
import { namedFolder, requireFolder } from "../mail/folders.js";
import { subjectDirection } from "../mail/subject.js";
import { t } from "../texts/index.js";
import { openDialog } from "../ui/dialog.js";
import { toast } from "../ui/toast.js";
import { createVersion, newMessageId } from "./drafts.js";
import { withoutSignature } from "./html.js";
import { asPlain, prepareDraft } from "./prepare.js";

const MAX_TEMPLATES = 200;

/**
 * Saves the subject, the text and the files.
 * @param {DraftController} controller
 */
export async function saveTemplate(controller) {
  const folder = await requireFolder("Templates");
  await controller.saveForClosing();
  const { draft, context } = controller;
  const template = {
    ...draft, messageId: newMessageId(draft.from), html: withoutSignature(draft.html), quote: "",
    text: draft.text?.split(/^-- $/m)[0], to: [], cc: [], bcc: [], inReplyTo: null, references: null,
  };
  const place = { mailboxIds: { [folder.id]: true }, keywords: { $seen: true } };
  if ("id" in await createVersion(template, context, [], place)) toast(t("template.saved"));
  else controller.showError(t("compose.notSaved", { reason: "" }));
}

/**
 * Adds a template to what the user has written.
 * @param {DraftController} controller
 * @param {import("../../vendor/squire.js").default | null} editor
 */
export async function insertTemplate(controller, editor) {
  const { accountId } = controller.context;
  const filter = { inMailbox: namedFolder("Templates")?.id ?? "" };
  /** @type {{list: EmailSummary[]}[]} */
  const [, { list }] = await request([
    ["Email/query", { accountId, filter, sort: [{ property: "subject" }], limit: MAX_TEMPLATES }],
    ["Email/get", { accountId, "#ids": resultOf(0, "Email/query", "/ids"), properties: ["subject", "preview"] }],
  ]);
  /** @type {string | undefined} */
  const emailId = await openDialog(t("template.insert"), (close) => list.length === 0
    ? h("p", null, t("template.none"))
    : list.map(({ id, subject, preview }) =>
      h("button", { type: "button", class: "menu-item", onClick: () => close(id) },
        h("bdi", { class: "truncate", dir: subjectDirection(subject || preview) },
          subject || preview || t("list.noSubject")))));
  if (!emailId) return;
  const template = await prepareDraft({ mode: "draft", accountId, emailId }, controller.context);
  const { subject, attachments, text } = controller.draft;
  if (text !== undefined && template.text === undefined) Object.assign(template, asPlain(template));
  controller.change({
    subject: subject || template.subject,
    attachments: [...attachments, ...template.attachments.map((each) => ({ ...each, savedBlobId: null }))],
    text: text === undefined ? text : `${template.text}\n${text}`,
  });
  if (text === undefined) editor?.focus().insertHTML(template.html);
}
