// Says in words how an event repeats. RFC 5545 3.3.10.

import { locale, t } from "../texts/index.js";
import { toWallTime } from "../time.js";
import { formatter } from "./clock.js";
import { DAY, WEEKDAYS, partsOf, toText, weekdayOfMonth } from "./days.js";

export const FREQUENCIES = /** @type {const} */ (["DAILY", "WEEKLY", "MONTHLY", "YEARLY"]);
const UNITS = { DAILY: "day", WEEKLY: "week", MONTHLY: "month", YEARLY: "year" };
const POSITIONS = /** @type {const} */ ([1, 2, 3, 4, -1]);

/**
 * In the language of the sentence that it becomes a part of. 4 January 1970 was a Sunday.
 * @param {string} day
 */
const weekdayName = (day) => new Date((3 + WEEKDAYS.indexOf(day)) * DAY)
  .toLocaleDateString(locale.language, { weekday: "long", timeZone: "UTC" });

/**
 * Such as "on the first Monday"; empty for a position that has no text.
 * @param {{position: number, weekday: string}} day
 */
export function describeWeekday({ position, weekday }) {
  const known = POSITIONS.find((each) => each === position);
  return known ? t(`repeat.position.${known}`, { weekday: weekdayName(weekday) }) : "";
}

/**
 * The day of an `UNTIL`, as `2026-01-31`.
 * @param {string} until
 * @param {string} [timeZone]
 */
export function lastDayOf(until, timeZone) {
  const text = until.replace(/^(\d{4})(\d\d)(\d\d)/, "$1-$2-$3").replace(/T(\d\d)(\d\d)/, "T$1:$2:");
  return (text.endsWith("Z") && Date.parse(text) ? toText(+toWallTime(new Date(text), timeZone)) : text).slice(0, 10);
}

/**
 * @param {string} rule
 * @param {string} [timeZone] that of the series, if it is not the user's
 */
export function describeRule(rule, timeZone) {
  const parts = partsOf(rule);
  const { FREQ, INTERVAL = "1", BYDAY = "", BYMONTH = "", BYMONTHDAY = "", BYSETPOS, COUNT, ...others } = parts;
  const frequency = FREQUENCIES.find((each) => each === FREQ);
  const [nth, days] = [weekdayOfMonth(parts), BYDAY.split(",").filter(Boolean)];
  const last = Date.parse(lastDayOf(others.UNTIL ?? "", timeZone));
  const isKnown = Object.keys(others).every((name) => name === "UNTIL") && /^(\d\d?)?$/.test(BYMONTH) &&
    /^\d*$/.test(BYMONTHDAY) && (nth ? describeWeekday(nth) : !BYSETPOS && days.every((day) => WEEKDAYS.includes(day)));
  if (!frequency || !isKnown) return rule && t("repeat.OTHER");
  const time = (+INTERVAL)
    .toLocaleString(locale.language, { style: "unit", unit: UNITS[frequency], unitDisplay: "long" });
  return [
    +INTERVAL > 1 ? t("repeat.every", { time }) : t(`repeat.${frequency}`),
    BYMONTH && formatter({ month: "long" }).format(Date.UTC(1970, +BYMONTH - 1)),
    BYMONTHDAY && t("repeat.onDay", { day: BYMONTHDAY }),
    ...(nth ? [describeWeekday(nth)] : days.map(weekdayName)),
    COUNT && `${COUNT}×`,
    last && t("event.until", { date: formatter({ dateStyle: "medium" }).format(last) }),
  ].filter(Boolean).join(", ");
}
