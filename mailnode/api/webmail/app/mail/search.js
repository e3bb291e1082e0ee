// Translates the text of the search field into a JMAP filter (RFC 8621 4.4.1).

/** @import { Filter } from "../jmap/types.js" */
/** @typedef {{id: string, role: string | null, label: string, path: string}} NamedFolder */

import { t } from "../texts/index.js";

/** An optional minus, an optional operator, and a word or a quoted phrase. */
const TERM = /(-?)(?:([a-z]+):)?(?:"([^"]*)"?|(\S+))/gi;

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
 * All terms must match. Trash and Junk are searched only if `in:` asks for them.
 * @param {string} text
 * @param {NamedFolder[]} folders
 * @returns {Filter}
 */
export function parseSearch(text, folders) {
  /** @type {Filter[]} */
  const conditions = [];
  let namesFolder = false;
  for (const [, minus, operator = "", phrase, word] of text.matchAll(TERM)) {
    const value = (phrase ?? word).trim();
    if (!value) continue;
    const condition = parseTerm(operator.toLowerCase(), value, folders);
    namesFolder ||= operator.toLowerCase() === "in" && !minus;
    conditions.push(minus ? { operator: "NOT", conditions: [condition] } : condition);
  }
  const discarded = folders.filter(({ role }) => role === "trash" || role === "junk").map(({ id }) => id);
  if (!namesFolder && discarded.length > 0) conditions.push({ inMailboxOtherThan: discarded });
  return { operator: "AND", conditions };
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
  return new Date(year, month - 1, day + daysLater).toISOString().replace(".000", "");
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
