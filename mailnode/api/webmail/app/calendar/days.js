// Calculates with wall times: milliseconds whose UTC fields are what the user's clock shows. There is no DOM here.

export const MINUTE = 60_000;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;
export const WEEKDAYS = ["SU", "MO", "TU", "WE", "TH", "FR", "SA"];
/** The share of a day's width that stays visible of an event below another. */
const INDENT = 0.08;

/** @typedef {{start: number, end: number}} Period */

/** @param {number} wall */
export function startOfDay(wall) {
  return Math.floor(wall / DAY) * DAY;
}

/**
 * @param {number} wall
 * @param {number} firstDay 0 or 7 for Sunday
 */
export function startOfWeek(wall, firstDay) {
  return startOfDay(wall) - ((new Date(wall).getUTCDay() - firstDay + 7) % 7) * DAY;
}

/**
 * ISO 8601: a week starts on Monday, and belongs to the year of its Thursday.
 * @param {number} wall
 */
export function weekNumber(wall) {
  const thursday = startOfWeek(wall, 1) + 3 * DAY;
  return Math.floor((thursday - Date.UTC(new Date(thursday).getUTCFullYear(), 0, 1)) / (7 * DAY)) + 1;
}

/**
 * The first day of a later or an earlier month.
 * @param {number} wall
 * @param {number} months
 */
export function addMonths(wall, months) {
  const date = new Date(wall);
  return Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + months, 1);
}

/**
 * The same day of a later or an earlier month, or its last if it is shorter.
 * @param {number} day
 * @param {number} months
 */
export function sameDayIn(day, months) {
  return Math.min(addMonths(day, months) + day - addMonths(day, 0), addMonths(day, months + 1) - DAY);
}

/**
 * As `2026-01-31T09:30`.
 * @param {number} wall
 */
export function toText(wall) {
  return new Date(wall).toISOString().slice(0, 16);
}

/**
 * @param {Period} period
 * @param {number} day
 */
export function touches({ start, end }, day) {
  return start < day + DAY && (end > day || start >= day);
}

/**
 * Puts overlapping periods side by side.
 * @template {Period} T
 * @param {T[]} periods
 * @param {number} shortest the length that a shorter period is drawn with
 * @returns {{period: T, column: number, columns: number}[]}
 */
export function arrange(periods, shortest) {
  /** @type {{period: T, column: number, columns: number}[]} */
  const placed = [];
  /** @type {number[]} the end of each column in the current group */
  let ends = [];
  let first = 0;
  for (const period of periods.toSorted((a, b) => a.start - b.start || b.end - a.end)) {
    if (ends.every((end) => end <= period.start)) [ends, first] = [[], placed.length];
    const free = ends.findIndex((end) => end <= period.start);
    const column = free < 0 ? ends.length : free;
    ends[column] = Math.max(period.end, period.start + shortest);
    placed.push({ period, column, columns: 0 });
    for (const each of placed.slice(first)) each.columns = ends.length;
  }
  return placed;
}

/**
 * Places the periods of a day so that each title can be read. Only those whose titles would collide share the width; a
 * period that starts later lies on top of the earlier ones, indented. `from` and `to` are shares of the width.
 * @template {Period} T
 * @param {T[]} periods
 * @param {number} shortest the length that a shorter period is drawn with
 * @param {number} title the length at the start of a period that must stay uncovered
 * @returns {{period: T, from: number, to: number, columns: number}[]} in the order in which they are drawn
 */
export function cascade(periods, shortest, title) {
  const heads = periods.toSorted((a, b) => b.end - a.end)
    .map((whole) => ({ whole, start: whole.start, end: Math.min(whole.end, whole.start + title) }));
  /** @type {{period: T, from: number, to: number, columns: number}[]} */
  const placed = [];
  for (const { period: { whole: period }, column, columns } of arrange(heads, shortest)) {
    const below = placed.filter((each) => each.period.end > period.start).map(({ from }) => from);
    const [to, middle] = [(column + 1) / columns, (column + 0.5) / columns];
    let from = column / columns;
    while (from + INDENT < middle && below.some((edge) => Math.abs(edge - from) < INDENT / 2)) from += INDENT;
    placed.push({ period, from, to, columns });
  }
  return placed;
}

/**
 * `first` and `last` are positions in a row of days.
 * @template T
 * @typedef {{period: T, first: number, last: number, lane: number}} Bar
 */

/**
 * Stacks the periods that touch a row of days. Those that cover the same days keep their order. One that is shorter
 * than a day stays on its first day, even if it ends after midnight.
 * @template {Period} T
 * @param {T[]} periods
 * @param {number[]} days
 * @returns {Bar<T>[]}
 */
export function bars(periods, days) {
  const spans = periods.map((whole) => {
    const end = whole.end - whole.start < DAY ? whole.start : whole.end;
    const isTouched = (/** @type {number} */ day) => touches({ start: whole.start, end }, day);
    return { whole, start: days.findIndex(isTouched), end: days.findLastIndex(isTouched) + 1 };
  });
  return arrange(spans.filter(({ end }) => end > 0), 1)
    .map(({ period: { whole, start, end }, column }) => ({ period: whole, first: start, last: end - 1, lane: column }));
}

/**
 * Moves a period, or only its end, which stops at the last step after the start.
 * @param {Period} period
 * @param {number} by a multiple of `step`
 * @param {boolean} isEndOnly
 * @param {number} step
 * @returns {Period}
 */
export function shifted({ start, end }, by, isEndOnly, step) {
  if (!isEndOnly) return { start: start + by, end: end + by };
  return { start, end: end + Math.max(by, -Math.max(Math.ceil((end - start) / step) - 1, 0) * step) };
}

/**
 * The whole steps that two times lie in, and those between them.
 * @param {number} from
 * @param {number} to
 * @param {number} step
 * @returns {Period}
 */
export function spanned(from, to, step) {
  const [start, last] = [Math.min(from, to), Math.max(from, to)].map((time) => Math.floor(time / step) * step);
  return { start, end: last + step };
}

/**
 * The repetitions that the editor offers.
 * @typedef {object} Repetition
 * @property {string} frequency empty for none, and "OTHER" for a rule that the editor cannot show
 * @property {number} interval
 * @property {string[]} days of a weekly rule; empty for the day of the start
 * @property {number} position of the start's weekday in a monthly rule: 2 for the second, -1 for the last, or else 0
 * @property {string} until as written in the rule; may be empty
 * @property {number} count 0 without one
 */

/**
 * RFC 5545 3.3.10.
 * @param {string} rule
 * @param {number} start
 * @returns {Repetition}
 */
export function parseRule(rule, start) {
  const parts = partsOf(rule);
  const { FREQ = "", INTERVAL = "1", BYDAY = "", UNTIL = "", COUNT = "0", ...others } = parts;
  const days = FREQ === "WEEKLY" && BYDAY ? BYDAY.split(",") : [];
  const nth = FREQ === "MONTHLY" ? weekdayOfMonth(parts) : null;
  const position = positionsOf(start).find((at) => at === nth?.position && weekdayOf(start) === nth.weekday) ?? 0;
  if (position) delete others.BYSETPOS;
  const isKnown = ["", "DAILY", "WEEKLY", "MONTHLY", "YEARLY"].includes(FREQ) && Object.keys(others).length === 0 &&
    (!BYDAY || position !== 0 || days.length > 0);
  return { frequency: isKnown ? FREQ : "OTHER", interval: +INTERVAL, days, position, until: UNTIL, count: +COUNT };
}

/**
 * @param {Repetition} repetition
 * @param {number} start
 */
export function formatRule({ frequency, interval, days, position, until, count }, start) {
  return [
    frequency && `FREQ=${frequency}`,
    frequency && interval > 1 && `INTERVAL=${interval}`,
    frequency === "WEEKLY" && days.length > 0 && `BYDAY=${days.join(",")}`,
    frequency === "MONTHLY" && position && `BYDAY=${position}${weekdayOf(start)}`,
    frequency && (until ? `UNTIL=${until}` : count > 0 && `COUNT=${count}`),
  ].filter(Boolean).join(";");
}

/**
 * The parts of a rule by their names, without `WKST`.
 * @param {string} rule
 * @returns {Record<string, string>}
 */
export function partsOf(rule) {
  const parts = rule.toUpperCase().split(";").filter(Boolean).map((part) => part.split("="));
  return Object.fromEntries(parts.filter(([name]) => name !== "WKST"));
}

/**
 * The day of a rule such as `BYDAY=1MO`, for which Outlook writes `BYDAY=MO;BYSETPOS=1`.
 * @param {Record<string, string>} parts
 */
export function weekdayOfMonth({ FREQ, BYMONTH, BYDAY = "", BYSETPOS = "" }) {
  const match = (FREQ === "MONTHLY" || BYMONTH) && /^([+-]?\d)(SU|MO|TU|WE|TH|FR|SA)$/.exec(BYSETPOS + BYDAY);
  return match ? { position: +match[1], weekday: match[2] } : null;
}

/** @param {number} wall */
export function weekdayOf(wall) {
  return WEEKDAYS[new Date(wall).getUTCDay()];
}

/**
 * Which of its weekdays in the month a day is. The fifth is only the last, which every month has.
 * @param {number} wall
 */
export function positionsOf(wall) {
  const week = Math.ceil(new Date(wall).getUTCDate() / 7);
  return [...(week < 5 ? [week] : []), ...(wall + 7 * DAY >= addMonths(wall, 1) ? [-1] : [])];
}

/**
 * A repetition after the start of its series has moved. The server adapts a stored rule in the same way.
 * @param {Repetition} repetition
 * @param {number} from
 * @param {number} to
 * @returns {Repetition}
 */
export function moveRule({ days, position, ...rest }, from, to) {
  const [was, is, positions] = [weekdayOf(from), weekdayOf(to), positionsOf(to)];
  return {
    ...rest,
    days: days.includes(is) ? days : days.map((day) => (day === was ? is : day)),
    position: position && (positions.includes(position) ? position : positions[0]),
  };
}

/**
 * A rule with several weekdays, after each of its occurrences has moved by some days. The server adapts other rules.
 * @param {string} rule
 * @param {number} days
 */
export function shiftWeekdays(rule, days) {
  const { FREQ, BYDAY = "", INTERVAL = "1" } = partsOf(rule);
  if (days % 7 === 0 || !BYDAY.includes(",") || !["DAILY", "WEEKLY"].includes(FREQ)) return rule;
  // The start of the week moves too, so that no day falls into a week that the series skips.
  const whole = rule.toUpperCase() + (+INTERVAL > 1 && !/WKST/i.test(rule) ? ";WKST=MO" : "");
  return whole.replace(/\b(SU|MO|TU|WE|TH|FR|SA)\b/g, (day) => WEEKDAYS[(WEEKDAYS.indexOf(day) + days % 7 + 7) % 7]);
}
