// Dates, sizes, addresses and errors as the user reads them.

/** @import { EmailAddress } from "./jmap/types.js" */

import { JmapError } from "./jmap/client.js";
import { locale, t } from "./texts/index.js";
import { toWallTime } from "./time.js";

/** @type {Record<string, Intl.DateTimeFormatOptions>} */
const DATE_STYLES = {
  time: { timeStyle: "short" },
  day: { month: "short", day: "numeric" },
  date: { year: "numeric", month: "short", day: "numeric" },
  full: { dateStyle: "medium", timeStyle: "short" },
};
/** @type {Record<string, Intl.DateTimeFormat>} */
const dateFormats = {};

/**
 * @param {Date} date
 * @param {string} style
 */
function formatAs(date, style) {
  if (Number.isNaN(date.getTime())) return "";
  dateFormats[style] ??= new Intl.DateTimeFormat(locale.tag, { ...DATE_STYLES[style], timeZone: locale.timeZone });
  return dateFormats[style].format(date);
}

/**
 * The time for today, the day for this year, otherwise the date.
 * @param {string} timestamp
 */
export function shortDate(timestamp) {
  const date = new Date(timestamp);
  if (Number.isNaN(date.getTime())) return "";
  const [day, today] = [date, new Date()].map((each) => toWallTime(each).toISOString().slice(0, 10));
  return formatAs(date, day === today ? "time" : day.slice(0, 4) === today.slice(0, 4) ? "day" : "date");
}

/** @param {string} timestamp */
export function fullDate(timestamp) {
  return formatAs(new Date(timestamp), "full");
}

/** @param {number} value */
export function formatNumber(value) {
  return value.toLocaleString(locale.tag);
}

/** @param {number} bytes */
export function formatSize(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  const value = bytes / 1024 ** power;
  return `${value.toLocaleString(locale.tag, { maximumFractionDigits: value < 10 ? 1 : 0 })} ${units[power]}`;
}

/** @param {EmailAddress} address */
export function displayName({ name, email }) {
  return name?.trim() || email;
}

/**
 * A sentence for the user.
 * @param {unknown} error
 */
export function describeError(error) {
  if (error instanceof JmapError) {
    if (error.temporary) return t("error.network");
    if (error.type === "overQuota") return t("error.overQuota");
    if (["forbidden", "accountReadOnly"].includes(error.message)) return t("error.forbidden");
  }
  return t("error.other", { reason: error instanceof Error ? error.message : String(error) });
}

/**
 * A name for a saved file. Direction controls are removed, because they can make "fdp.exe" read as "exe.pdf".
 * @param {string | null} name
 */
export function fileName(name) {
  return name?.replace(/[\p{Cc}\p{Bidi_Control}]/gu, "").replace(/[/\\]/g, "_").trim() || t("message.unnamed");
}
