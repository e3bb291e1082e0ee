// Decides whose dates, clocks and weeks the user gets. The server does the same in `locale/src/region.rs`.

import { isRightToLeft } from "./direction.js";

/** @typedef {{firstDay: number}} WeekInfo */

/**
 * `tag` is for `Intl`. `firstDay` is 1 for Monday and 7 for Sunday; Monday where the browser does not know it.
 * @param {string} language that of the texts
 * @param {boolean} isChosen whether the user has set that language
 * @param {readonly string[]} preferred the browser's languages
 * @returns {{tag: string, firstDay: number}}
 */
export function regionalFormats(language, isChosen, preferred) {
  const all = preferred.flatMap(parsed);
  const own = all.find((each) => each.language === language) ?? new Intl.Locale(language);
  // English is read everywhere, so choosing it says nothing about the region. Choosing another language does.
  const home = isChosen && language !== "en" ? own : all[0] ?? own;
  const month = new Intl.DateTimeFormat(home, { month: "long" }).format(0);
  // Right-to-left names would be out of order within our sentences.
  const keepsNames = home.language === language || !(isChosen || isRightToLeft(month));
  // The calendar's grid is Gregorian and has these digits, whatever the region.
  const grid = { calendar: "gregory", numberingSystem: "latn" };
  const { hourCycle } = new Intl.DateTimeFormat(home, { hour: "numeric" }).resolvedOptions();
  const formats = new Intl.Locale(keepsNames ? home : spokenIn(language, home), { ...grid, hourCycle });
  const region = /** @type {{getWeekInfo?: () => WeekInfo, weekInfo?: WeekInfo}} */ (home);
  return { tag: formats.toString(), firstDay: (region.getWeekInfo?.() ?? region.weekInfo)?.firstDay ?? 1 };
}

/**
 * Some systems report a tag that is none, such as `en-US@posix`.
 * @param {string} tag
 */
function parsed(tag) {
  try {
    return [new Intl.Locale(tag)];
  } catch {
    return [];
  }
}

/**
 * A language as it is written in the region of `home`, if the browser knows that.
 * @param {string} language
 * @param {Intl.Locale} home
 */
function spokenIn(language, home) {
  const tag = new Intl.Locale(language, { region: home.maximize().region }).toString();
  const isKnown = tag !== language && new Intl.DateTimeFormat(tag).resolvedOptions().locale === tag;
  // Plain "en" is American, with the month before the day.
  return isKnown ? tag : language === "en" ? "en-GB" : language;
}
