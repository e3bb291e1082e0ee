// Translates the text of the search field into a JMAP filter (RFC 8621 4.4.1).

/** @import { Filter } from "../jmap/types.js" */
/** @typedef {{id: string, role: string | null, label: string, path: string}} NamedFolder */

import { t } from "../texts/index.js";
import { fromWallTime, toUtcDate } from "../time.js";
import { fittingKeywordOf, olderKeywordOf } from "./keywords.js";

/** An optional minus, an optional operator, and a parenthesis, a quoted phrase or a word. */
const TERM = /(-?)(?:([a-z]+):)?(?:([()])|"([^"]*)"?|((?:[^\s()]|\([^\s()]*\))+))/gi;

/** RFC 8621 4.1.1. */
const KEYWORD = /^(?!.*[(){\]%*"\\])[!-~]{1,255}$/;

/** @type {Map<string, Filter>} */
const STATES = new Map([
  ["is:unread", { notKeyword: "$seen" }],
  ["is:read", { hasKeyword: "$seen" }],
  ["is:flagged", { hasKeyword: "$flagged" }],
  ["is:answered", { hasKeyword: "$answered" }],
  ["has:attachment", { hasAttachment: true }],
]);

/** A search that cannot be run. The message tells the user how to correct it. */
export class SearchError extends Error {}

/**
 * The matches of `TERM`.
 * @param {string} text
 */
export function searchTerms(text) {
  return [...text.replace(/[“”„]/g, '"').matchAll(TERM)];
}

/**
 * All terms must match; OR joins its two neighbours. Trash and Junk are searched only if `in:` asks for them.
 * @param {string} text
 * @param {NamedFolder[]} folders
 * @param {string} [username] what "me" stands for
 * @param {{keyword: string, name: string}[]} [labels]
 * @returns {Filter}
 */
export function parseSearch(text, folders, username = "me", labels = []) {
  const terms = searchTerms(text);
  let namesFolder = false;
  /** @type {(depth: number, outerOperator: string) => Filter[]} */
  const parseGroup = (depth, outerOperator) => {
    /** @type {Filter[][]} */
    const alternatives = [];
    for (let term, joins = false; (term = terms.shift()); ) {
      const [whole, minus, name = outerOperator, parenthesis, phrase, word] = term;
      const [operator, value] = [name.toLowerCase(), (phrase ?? word ?? "").trim()];
      if (parenthesis === ")" && depth > 0) break;
      if (["OR", "AND"].includes(whole) && alternatives.length > 0 && terms.length > 0) joins = whole === "OR";
      else if (value || parenthesis === "(") {
        const isMe = word?.toLowerCase() === "me" && ["from", "to", "cc"].includes(operator);
        const condition = parenthesis
          ? { operator: "AND", conditions: parseGroup(depth + 1, operator) }
          : operator === "label" ? withLabel(value, labels)
          : isMe ? ownMail(operator, username, folders) : parseTerm(operator, value, folders);
        namesFolder ||= operator === "in" && !minus;
        if (!joins) alternatives.push([]);
        alternatives.at(-1)?.push(minus ? { operator: "NOT", conditions: [condition] } : condition);
        joins = false;
      }
    }
    return alternatives.map((conditions) => (conditions.length > 1 ? { operator: "OR", conditions } : conditions[0]));
  };
  const conditions = parseGroup(0, "");
  const discarded = folders.filter(({ role }) => role === "trash" || role === "junk").map(({ id }) => id);
  if (!namesFolder && discarded.length > 0) conditions.push({ inMailboxOtherThan: discarded });
  return { operator: "AND", conditions };
}

/**
 * A name that no label has may still be that of a tag in Thunderbird.
 * @param {string} text a label's name or its keyword
 * @param {{keyword: string, name: string}[]} labels
 * @returns {Filter}
 */
function withLabel(text, labels) {
  const wanted = text.toLowerCase();
  const named = labels.filter(({ name }) => name.toLowerCase() === wanted);
  const known = named.length > 0 ? named : labels.filter(({ keyword }) => keyword === wanted);
  const guessed = [fittingKeywordOf(text), olderKeywordOf(text), wanted].filter((each) => KEYWORD.test(each));
  const keywords = new Set(known.length > 0 ? known.map(({ keyword }) => keyword) : guessed);
  return { operator: "OR", conditions: [...keywords].map((hasKeyword) => ({ hasKeyword })) };
}

/**
 * Mail from an alias is recognised by being in Sent.
 * @param {string} operator
 * @param {string} username
 * @param {NamedFolder[]} folders
 * @returns {Filter}
 */
function ownMail(operator, username, folders) {
  const [named, sent] = [parseTerm(operator, username, folders), operator === "from" && inFolder("sent", folders)];
  return sent ? { operator: "OR", conditions: [named, sent] } : named;
}

/**
 * @param {string} operator
 * @param {string} value
 * @param {NamedFolder[]} folders
 * @returns {Filter}
 */
function parseTerm(operator, value, folders) {
  /** @param {string} words */
  const quoted = (words) => (/\s/.test(words) ? `"${words}"` : words);
  switch (operator) {
    case "from":
    case "cc":
    case "subject":
    case "body":
      return { [operator]: quoted(value) };
    case "to":
      return { operator: "OR", conditions: ["to", "cc", "bcc"].map((field) => ({ [field]: quoted(value) })) };
    case "before":
    case "after":
      return { [operator]: startOfDay(value, 0) };
    case "on":
      return { after: startOfDay(value, 0), before: startOfDay(value, 1) };
    case "filename":
      return { attachmentName: quoted(value) };
    case "smaller":
      return { maxSize: parseSize(value) };
    case "larger":
      return { minSize: parseSize(value) };
    case "in":
      return inFolder(value.toLowerCase(), folders) ?? fail(t("search.unknownFolder", { name: value }));
    case "is":
    case "has":
      return STATES.get(`${operator}:${value.toLowerCase()}`) ??
        fail(t("search.unknownTerm", { term: `${operator}:${value}`, known: [...STATES.keys()].join(", ") }));
    default:
      // Not an operator: "re:", or the scheme of a URL.
      return { text: quoted(operator ? `${operator}:${value}` : value) };
  }
}

/**
 * @param {string} message
 * @returns {never}
 */
function fail(message) {
  throw new SearchError(message);
}

/**
 * @param {string} name in lower case
 * @param {NamedFolder[]} folders
 * @returns {Filter | undefined}
 */
function inFolder(name, folders) {
  if (name === "anywhere") return {};
  const folder = folders.find(({ path, role }) => path.toLowerCase() === name || role === name) ??
    folders.find(({ label }) => label.toLowerCase() === name);
  return folder && { inMailbox: folder.id };
}

/**
 * Midnight in the user's time zone, as a UTCDate.
 * @param {string} text year, month and day
 * @param {number} daysLater
 */
function startOfDay(text, daysLater) {
  const [year, month, day] = /^([12]\d{3})[-/](\d\d?)[-/](\d\d?)$/.exec(text)?.slice(1).map(Number) ?? [];
  if (new Date(year, month - 1, day).getMonth() !== month - 1) fail(t("search.badDate", { text }));
  return toUtcDate(fromWallTime(new Date(Date.UTC(year, month - 1, day + daysLater))));
}

/** @param {string} text a number, and optionally K or M */
function parseSize(text) {
  const [, number, unit] = /^(\d{1,9}(?:\.\d+)?)([km]?)i?b?$/.exec(text.toLowerCase()) ??
    fail(t("search.badSize", { text }));
  return Math.round(Number(number) * 1024 ** ["", "k", "m"].indexOf(unit));
}

/**
 * Splits a SearchSnippet (RFC 8621 5) into plain text. Every second piece is a match.
 * @param {string} snippet
 */
export function snippetPieces(snippet) {
  /** @type {Record<string, string>} */
  const characters = { amp: "&", lt: "<", gt: ">", quot: '"' };
  return snippet.split(/<\/?mark>/).map((piece) => piece.replace(/&(amp|lt|gt|quot);/g, (_, name) => characters[name]));
}
