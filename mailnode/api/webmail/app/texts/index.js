// The text catalogue. A translation replaces the sections imported here and LANGUAGE.

import compose from "./compose.js";
import mail from "./mail.js";

export const LANGUAGE = "en";

const CATALOGUE = { ...mail, ...compose };
const plurals = new Intl.PluralRules(LANGUAGE);

/** @typedef {keyof typeof CATALOGUE} TextKey */

/**
 * Returns a text with its `{name}` placeholders filled in. An entry with plural forms (`one`, `other` and the other
 * CLDR categories) is selected by the value `count`.
 * @param {TextKey} key
 * @param {Record<string, string | number>} [values]
 * @returns {string}
 */
export function t(key, values = {}) {
  /** @type {string | Record<string, string>} */
  const entry = CATALOGUE[key];
  const text = typeof entry === "string" ? entry : (entry[plurals.select(Number(values.count))] ?? entry.other);
  return text.replace(/\{(\w+)\}/g, (_, name) => values[name]?.toLocaleString(LANGUAGE) ?? "");
}
