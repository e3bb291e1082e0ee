// One event, with the commands on it.

/** @import { Answer, EventDetails, Occurrence, Participant } from "./types.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { t } from "../texts/index.js";
import { confirmAction, openDialog } from "../ui/dialog.js";
import { Loading } from "../ui/placeholder.js";
import { formatWhen } from "./clock.js";
import { allows, collectionOf, labelOf, read, useAction, useQuery, write, zone } from "./data.js";
import { describeReminder, editEvent } from "./editor.js";
import { button, problem, selectField } from "./fields.js";
import { ANSWERS, AnswerButtons } from "./invitation.js";

/** @param {Pick<Occurrence, "calendarId" | "name" | "key" | "title">} occurrence */
export function showEvent({ calendarId, name, key, title }) {
  return openDialog(title || t("calendar.untitled"), (close) =>
    h(Details, { calendarId, name, occurrence: key, onClose: () => close() }));
}

/** @param {Participant} participant */
function person({ name, email, status }) {
  const answer = ANSWERS.find((each) => each === status);
  return h("div", null, h("bdi", null, name ? `${name} <${email}>` : email),
    answer && h("span", { class: "muted" }, ` (${t(`event.${answer}`)})`));
}

/**
 * Makes links of the addresses of video calls and the like.
 * @param {string} text
 */
function linked(text) {
  return text.split(/(https?:\/\/[^\s<>"]*[^\s<>".,;)])/).map((part, index) =>
    (index % 2 === 1 ? h("a", { href: part, target: "_blank", rel: "noopener noreferrer" }, part) : part));
}

/** @param {{calendarId: string, name: string, occurrence: number | null, onClose: () => void}} props */
function Details({ calendarId, name, occurrence, onClose }) {
  const [scope, setScope] = useState("this");
  const action = useAction();
  /** @type {(key: number | null, following?: boolean) => Promise<EventDetails>} */
  const load = (key, following = false) => read("Event/get", { calendarId, name, key, following, ...zone() });
  const { value: event, error } = useQuery(() => load(occurrence), []);
  if (!event) return problem(error) ?? h(Loading, null);
  const { fields, organizer, isInvitation, etag } = event;
  const calendar = collectionOf(calendarId);
  const key = scope === "all" ? null : occurrence;
  const change = (/** @type {object} */ args) => write("Event/set", { calendarId, name, key, ...args }).then(onClose);

  const edit = async () => {
    const following = scope === "following";
    const { fields, etag } = await load(key, following);
    onClose();
    void editEvent({ calendarId, name, key, following, etag, fields, isInvitation });
  };
  const remove = async () => {
    const isMeeting = fields.attendees.length > 0 && !event.isCancelled;
    const text = t(isMeeting ? (isInvitation ? "calendar.declineText" : "calendar.cancelText") : "calendar.deleteText");
    const title = fields.title || t("calendar.untitled");
    if (!await confirmAction({ title, text, action: t("command.delete") })) return;
    await change({ destroy: scope === "following" ? scope : "this", etag });
  };
  const rows = /** @type {const} */ ([
    ["event.when", formatWhen(fields.when)],
    ["event.where", fields.location && linked(fields.location)],
    ["event.organizer", organizer && person({ ...organizer, status: "" })],
    ["event.attendees", fields.attendees.length > 0 && fields.attendees.map(person)],
    ["calendar.reminder", fields.reminders.map(describeReminder).join(", ")],
    ["calendar.title", calendar && labelOf(calendar)],
  ]);
  const scopes = /** @type {const} */ (["this", "following", "all"])
    .filter((each) => each !== "following" || !isInvitation).map((each) => [each, t(`scope.${each}`)]);
  const onAnswer = (/** @type {Answer} */ answer) => action.run(() => change({ answer }));
  const disabled = action.isBusy;
  return h("div", { class: "form event-details" },
    event.isCancelled && h("p", { class: "warning-text" }, t("event.CANCEL")),
    h("dl", { class: "message-details" },
      rows.map(([label, content]) => content && [h("dt", null, t(label)), h("dd", { dir: "auto" }, content)])),
    fields.description && h("p", { class: "event-text", dir: "auto", tabIndex: 0 }, linked(fields.description)),
    allows(calendar, "Editor") && !event.isConcealed && [
      event.hasSeries && selectField(t("scope.label"), scope, scopes, setScope),
      isInvitation && !event.isCancelled && h(AnswerButtons, { answer: event.answer, disabled, onAnswer }),
      problem(action.error),
      h("div", { class: "dialog-actions" },
        button(t("command.delete"), () => action.run(remove), { disabled }),
        button(t("calendar.edit"), () => action.run(edit), { disabled })),
    ]);
}
