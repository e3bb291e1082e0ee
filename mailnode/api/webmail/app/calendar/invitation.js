// Accept, Maybe and Decline below an invitation in a message, with the events that it overlaps.

/** @import { Id } from "../jmap/types.js" */
/** @import { Answer, When } from "./types.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { t } from "../texts/index.js";
import { formatWhen } from "./clock.js";
import { read, useAction, useQuery, write, zone } from "./data.js";
import { button, problem } from "./fields.js";

/** @type {Answer[]} */
export const ANSWERS = ["ACCEPTED", "TENTATIVE", "DECLINED"];

/** @param {{answer: string | null, disabled: boolean, onAnswer: (answer: Answer) => unknown}} props */
export function AnswerButtons({ answer, disabled, onAnswer }) {
  return h("div", { class: "answers", role: "group", "aria-label": t("answer.label") },
    ANSWERS.map((each) => button(t(`answer.${each}`), () => onAnswer(each), {
      class: each === answer ? "button primary" : "button", "aria-pressed": each === answer, disabled,
    })));
}

/** @param {{blobId: Id}} props */
export function Invitation({ blobId }) {
  /** @type {{value?: {state: string, answer: string | null, conflicts: {title: string, when: When}[]}}} */
  const { value } = useQuery(() => read("Invitation/get", { blobId, ...zone() }), [blobId]);
  const [given, setGiven] = useState(/** @type {string | null} */ (null));
  const action = useAction();
  if (!value || value.state === "none") return null;
  if (value.state !== "open") {
    return h("p", { class: "warning-text" }, t(value.state === "cancelled" ? "answer.cancelled" : "answer.different"));
  }
  const onAnswer = (/** @type {Answer} */ answer) =>
    action.run(() => write("Invitation/set", { blobId, answer }).then(() => setGiven(answer)));
  return [
    value.conflicts.map(({ title, when }) => h("p", { class: "warning-text" },
      t("answer.conflict", { title: title || t("calendar.untitled"), when: formatWhen(when) }))),
    h(AnswerButtons, { answer: given ?? value.answer, disabled: action.isBusy, onAnswer }),
    problem(action.error),
  ];
}
