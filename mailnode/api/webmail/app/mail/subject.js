// The prefixes that mail programs put before a subject, in their users' languages.

import { isRightToLeft } from "../texts/direction.js";

const REPLY = "re|aw|antw|sv|svar|odp|res|rif|ynt|vá|отв|ответ|απ|σχετ|رد|השב|回复|回覆|答复|返信|답장|회신";
const FORWARD = "fwd?|wg|tr|rv|enc|doorst|vb|pd|ilt|пересл|πρθ|إعادة توجيه|הועבר|转发|轉寄|転送|전달";
/** With the counter of "Re[2]:", the space of the French "RE :", or the colon of Chinese and Japanese. */
const prefix = (/** @type {string} */ words) => `(?:${words})(?: ?\\[\\d+\\]|\\(\\d+\\))?\\s*[:：]\\s*`;
const REPLIES = new RegExp(`^(?:${prefix(REPLY)})+`, "iu");
const FORWARDS = new RegExp(`^(?:${prefix(FORWARD)})+`, "iu");
/** Also the tag of a mailing list. */
const LEADERS = new RegExp(`^(?:${prefix(`${REPLY}|${FORWARD}`)}|\\[[^\\]]*\\]\\s*)+`, "iu");

/**
 * RFC 5322 3.6.5: one "Re: ".
 * @param {string} subject
 */
export function replySubject(subject) {
  const text = subject.trim();
  // The Italian "R:" may as well be the start of the subject, so it is neither removed nor doubled.
  return text.startsWith("R: ") ? text : `Re: ${text.replace(REPLIES, "")}`.trim();
}

/** @param {string} subject */
export function forwardSubject(subject) {
  return `Fwd: ${subject.trim().replace(FORWARDS, "")}`.trim();
}

/**
 * Whether it is that of a reply or a forward.
 * @param {string} subject
 */
export function isInherited(subject) {
  return [REPLIES, FORWARDS].some((prefixes) => prefixes.test(subject.trim()));
}

/**
 * The value of `dir` for a subject. With "auto", the Latin letters of a prefix would decide.
 * @param {string | null | undefined} subject
 * @returns {"ltr" | "rtl"}
 */
export function subjectDirection(subject) {
  const text = subject?.trim() ?? "";
  return isRightToLeft(text.replace(LEADERS, "") || text) ? "rtl" : "ltr";
}
