// Converts between the server's times and wall times (see days.js), and formats them.

/** @import { Period } from "./days.js" */
/** @import { When } from "./types.js" */

import { locale } from "../texts/index.js";
import { fromWallTime, toWallTime } from "../time.js";

/** @type {Record<string, Intl.DateTimeFormat>} */
const formats = {};

/** @param {number} seconds */
export function toWall(seconds) {
  return +toWallTime(new Date(seconds * 1000));
}

/** @param {number} wall */
export function toSeconds(wall) {
  return +fromWallTime(new Date(wall)) / 1000;
}

export function wallNow() {
  return toWall(Math.floor(Date.now() / 1000));
}

/**
 * @param {When} when
 * @returns {Period}
 */
export function periodOf({ start, end, isAllDay }) {
  return isAllDay ? { start: start * 1000, end: end * 1000 } : { start: toWall(start), end: toWall(end) };
}

/**
 * @param {Period} period
 * @param {boolean} isAllDay
 * @returns {When}
 */
export function whenOf(period, isAllDay) {
  const [start, end] = [period.start, period.end].map((wall) => (isAllDay ? wall / 1000 : toSeconds(wall)));
  return { start, end, isAllDay };
}

/** @param {Intl.DateTimeFormatOptions} options */
export function formatter(options) {
  return formats[JSON.stringify(options)] ??= new Intl.DateTimeFormat(locale.tag, { ...options, timeZone: "UTC" });
}

/** @param {number} wall */
export function formatTime(wall) {
  return formatter({ timeStyle: "short" }).format(wall);
}

/** @param {When} when */
export function formatWhen(when) {
  const { start, end } = periodOf(when);
  const format = formatter({ dateStyle: "full", timeStyle: when.isAllDay ? undefined : "short" });
  return format.formatRange(start, Math.max(start, when.isAllDay ? end - 1 : end));
}

/** 1 for Monday, and 7 for Sunday. */
export function firstDayOfWeek() {
  return locale.firstDay;
}
