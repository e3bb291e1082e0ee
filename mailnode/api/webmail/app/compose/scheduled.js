// Lists the mail that waits to be sent, and takes it back.

/** @import { EmailSummary, GetResponse } from "../jmap/types.js" */
/** @import { Submission } from "./types.js" */
import { h } from "../../vendor/preact.js";
import { fullDate } from "../format.js";
import { call } from "../jmap/client.js";
import { subjectDirection } from "../mail/subject.js";
import { t } from "../texts/index.js";
import { openDialog } from "../ui/dialog.js";
import { toast } from "../ui/toast.js";
import { loadContext } from "./prepare.js";
import { cancel } from "./submission.js";

/** @param {Submission[]} submissions */
export async function showScheduled(submissions) {
  const context = await loadContext();
  const ids = submissions.map(({ emailId }) => emailId);
  /** @type {GetResponse<EmailSummary>} */
  const { list } = await call("Email/get", { accountId: context.accountId, ids, properties: ["subject"] });
  const heading = (/** @type {string | null | undefined} */ subject) =>
    h("strong", { dir: subjectDirection(subject) }, subject || t("list.noSubject"));
  /** @type {Submission | undefined} */
  const chosen = await openDialog(t("scheduled.count", { count: ids.length }), (close) =>
    h("ul", { class: "scheduled" }, submissions.map((each) =>
      h("li", null,
        h("div", { class: "spacer" },
          heading(list.find(({ id }) => id === each.emailId)?.subject),
          h("p", { class: "muted" }, fullDate(each.sendAt))),
        h("button", { type: "button", class: "button", onClick: () => close(each) }, t("scheduled.cancel"))))));
  if (chosen) await unschedule([chosen]);
}

/** @param {Submission[]} submissions */
export async function unschedule(submissions) {
  const context = await loadContext();
  const outcomes = await Promise.all(submissions.map((each) => cancel(each, context)));
  if (outcomes.every(Boolean)) toast(`${t("compose.unsent")} ${t("compose.savedToDrafts")}`);
  else toast(t("compose.tooLate"), { error: true });
}
