// Converts between instants and what a clock shows in the user's time zone.
//
// A "wall time" is a Date whose UTC fields are what the clock shows.

import { locale } from "./texts/index.js";

/** @type {Record<string, Intl.DateTimeFormat>} */
const formats = {};

/**
 * The offset from UTC at an instant, such as `+02:00`.
 * @param {Date} instant
 */
export function offsetAt(instant, timeZone = locale.timeZone) {
  const format = formats[timeZone ?? ""] ??= new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" });
  return /[+-]\d\d:\d\d/.exec(format.format(instant))?.[0] ?? "+00:00";
}

/** @param {Date} instant */
export function toWallTime(instant, timeZone = locale.timeZone) {
  return new Date(instant.getTime() - Date.parse(`1970-01-01T00:00${offsetAt(instant, timeZone)}`));
}

/** @param {Date} wall */
export function fromWallTime(wall, timeZone = locale.timeZone) {
  const improve = (/** @type {Date} */ guess) => new Date(+guess + +wall - +toWallTime(guess, timeZone));
  // The offset may change between the first guess and the result.
  return improve(improve(wall));
}

/**
 * RFC 8620 1.4.
 * @param {Date} instant
 */
export function toUtcDate(instant) {
  return `${instant.toISOString().slice(0, 19)}Z`;
}
