// Converts between the text of a search (see search.js) and the fields of the search form.

import { searchTerms } from "./search.js";

const EMPTY = {
  from: "", to: "", subject: "", in: "", after: "", before: "", hasAttachment: false, isUnread: false, words: "",
};
/** @typedef {typeof EMPTY} SearchFields */

const PEOPLE_AND_SUBJECT = /** @type {const} */ (["from", "to", "subject"]);
const DAYS = /** @type {const} */ (["after", "before"]);

/**
 * What no field can express stays in `words`.
 * @param {string} text
 * @param {string[]} places the values that the form offers for `in:`
 * @returns {SearchFields}
 */
export function fieldsOfSearch(text, places) {
  const terms = searchTerms(text);
  // Taking a term out of a group or an alternative would change the meaning.
  if (terms.some(([whole, , , parenthesis]) => parenthesis || whole === "OR" || whole === "AND")) {
    return { ...EMPTY, words: text.trim() };
  }
  const fields = { ...EMPTY };
  for (const [whole, minus, name = "", , phrase, word] of terms) {
    const [operator, value] = [minus ? "" : name.toLowerCase(), phrase ?? word];
    const textual = PEOPLE_AND_SUBJECT.find((each) => each === operator);
    const day = DAYS.find((each) => each === operator && !fields[each] && isDay(value));
    const place = operator === "in" && !fields.in && places.find((each) => each.toLowerCase() === value.toLowerCase());
    if (textual) fields[textual] = `${fields[textual]} ${word ?? `"${phrase}"`}`.trim();
    else if (day) fields[day] = value;
    else if (place) fields.in = place;
    else if (whole.toLowerCase() === "has:attachment") fields.hasAttachment = true;
    else if (whole.toLowerCase() === "is:unread") fields.isUnread = true;
    else fields.words = `${fields.words} ${whole}`.trim();
  }
  return fields;
}

/**
 * Whether a date field can show it.
 * @param {string} text
 */
function isDay(text) {
  return new Date(text).toJSON()?.slice(0, 10) === text;
}

/** @param {SearchFields} fields */
export function searchOfFields(fields) {
  const term = (/** @type {string} */ operator, /** @type {string} */ value) =>
    value && `${operator}:${/[\s()]/.test(value) ? `"${value}"` : value}`;
  // Each word must match, and a quoted phrase as a whole.
  const words = (/** @type {string} */ text) =>
    [...text.replace(/[“”„]/g, '"').matchAll(/"([^"]*)"?|[^\s"]+/g)].map(([word, phrase]) => (phrase ?? word).trim());
  return [
    // A name may be typed as "Surname, Given".
    ...PEOPLE_AND_SUBJECT.flatMap((name) => words(fields[name]).map((value) => term(name, value.replace(/,$/, "")))),
    term("in", fields.in),
    ...DAYS.map((name) => term(name, fields[name])),
    fields.hasAttachment && "has:attachment",
    fields.isUnread && "is:unread",
    // Last, so that an open quotation mark takes in no other field.
    fields.words.trim(),
  ].filter(Boolean).join(" ");
}
