// The text catalogue. English is built in; the machine-translated languages load on demand.

import calendar from "./calendar.js";
import compose from "./compose.js";
import { isolated } from "./direction.js";
import mail from "./mail.js";
import { regionalFormats } from "./region.js";

/** Each but English is the file of that name in this directory. */
export const LANGUAGES = {
  en: "English", de: "Deutsch", es: "Español", fr: "Français", it: "Italiano", nl: "Nederlands", pt: "Português",
  ja: "日本語",
};
export const ENGLISH = { ...mail, ...compose, ...calendar };
const CATALOGUE = { ...ENGLISH };

/**
 * `language` is for words, and `tag` for dates and numbers, whose language may be one that we lack. Without a
 * `timeZone`, the browser's applies.
 */
export const locale = {
  language: "en", tag: "en", firstDay: 1, timeZone: /** @type {string | undefined} */ (undefined),
};
let plurals = new Intl.PluralRules("en");

/**
 * Texts that are already shown do not change. They are English if their translation cannot be loaded.
 * @param {{language: string, timeZone: string}} wanted empty or unknown values mean those of the browser
 */
export async function setLocale(wanted) {
  const primary = (/** @type {string} */ tag) => tag.split("-")[0];
  const candidates = [wanted.language, ...navigator.languages].map(primary);
  const language = candidates.find((each) => Object.hasOwn(LANGUAGES, each)) ?? "en";
  const translation = language !== "en" && await import(`./${language}.js`).catch(console.warn);
  Object.assign(CATALOGUE, translation ? translation.default : ENGLISH);
  locale.language = translation ? language : "en";
  plurals = new Intl.PluralRules(locale.language);
  Object.assign(locale, regionalFormats(locale.language, primary(wanted.language) === language, navigator.languages));
  try {
    locale.timeZone = Intl.DateTimeFormat("en", { timeZone: wanted.timeZone }).resolvedOptions().timeZone;
  } catch {
    locale.timeZone = undefined;
  }
}

/** @typedef {keyof typeof CATALOGUE} TextKey */

/**
 * Returns a text with its `{name}` placeholders filled in. An entry with plural forms (`one`, `other` and the other
 * CLDR categories) is selected by the value `count`. Each value keeps its own direction.
 * @param {TextKey} key
 * @param {Record<string, string | number>} [values]
 * @returns {string}
 */
export function t(key, values = {}) {
  /** @type {string | Record<string, string>} */
  const entry = CATALOGUE[key];
  const text = typeof entry === "string" ? entry : (entry[plurals.select(Number(values.count))] ?? entry.other);
  return text.replace(/\{(\w+)\}/g, (_, name) => isolated(values[name]?.toLocaleString(locale.tag) ?? ""));
}
