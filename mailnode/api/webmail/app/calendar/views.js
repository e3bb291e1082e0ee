// The day, week, month and agenda views, and the results of a search. Times are wall times (see days.js).

/** @import { ComponentChildren as Children } from "../../vendor/preact.js" */
/** @import { Draft } from "./drag.js" */
/** @import { Shown, When } from "./types.js" */

import { useEffect, useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { href } from "../route.js";
import { useStore } from "../store.js";
import { t } from "../texts/index.js";
import { Avatar } from "../ui/avatar.js";
import { Icon } from "../ui/icon.js";
import { Placeholder } from "../ui/placeholder.js";
import { firstDayOfWeek, formatTime, formatWhen, formatter, wallNow, whenOf } from "./clock.js";
import { collectionOf, colorOf, labelOf } from "./data.js";
import { DAY, HOUR, MINUTE, bars, cascade, startOfDay, startOfWeek, toText, touches, weekNumber } from "./days.js";
import { showEvent } from "./details.js";
import { creating, draft, holdStill, moving } from "./drag.js";
import { seemsMovable } from "./move.js";

const SLOT = 30 * MINUTE;
/** The part of an event that holds two lines of its title. */
const TITLE = 45 * MINUTE;
const FIRST_SHOWN_TIME = 6.75 * HOUR;
/** Rows of events in a week of the month view. A taller window has more. */
const MIN_LANES = 3;
/** As in the stylesheet: the height of such a row, and that of a day's number or the weekdays. */
const [LANE_REM, LABEL_REM] = [1.5625, 1.9375];
/** The class and the description of an event by the answer of the calendar's owner. */
const STATES = /** @type {Record<string, [string, import("../texts/index.js").TextKey] | undefined>} */ ({
  "NEEDS-ACTION": ["unanswered", "calendar.unanswered"], TENTATIVE: ["tentative", "event.TENTATIVE"],
  DECLINED: ["declined", "event.DECLINED"], CANCELLED: ["cancelled", "event.CANCEL"],
});

/** @typedef {{days: number[], events: Shown[], date: number}} Props */
/** @typedef {{time: string, class?: string, style?: Record<string, string | number>, hasEnd?: boolean}} Place */

/** @type {(event: Shown) => boolean} */
const isLong = ({ when, start, end }) => when.isAllDay || end - start >= DAY;
/** @type {<T extends {start: number, end: number}>(whole: T, day: number) => {whole: T, start: number, end: number}} */
const part = (whole, day) => ({ whole, start: Math.max(whole.start, day), end: Math.min(whole.end, day + DAY) });
/** @type {(day: number) => string} */
const today = (day) => (day === startOfDay(wallNow()) ? " today" : "");
/** @type {(day: number) => string} */
const dayLink = (day) => href({ app: "calendar", view: "day", date: toText(day).slice(0, 10) });
/** @type {(day: number) => string} */
const fullDate = (day) => formatter({ dateStyle: "full" }).format(day);
/** @type {(period: {start: number, end: number}) => string} */
const formatTimes = ({ start, end }) => (startOfDay(start) === startOfDay(end)
  ? formatter({ timeStyle: "short" }).formatRange(start, end) : `${formatTime(start)} – ${formatTime(end)}`);

/**
 * Only where weeks start on Monday: elsewhere a row of days is not the week that has the number.
 * @param {number} day
 * @param {boolean} isBare without the abbreviation of "week"
 */
function weekMark(day, isBare) {
  const number = weekNumber(day);
  const name = t("calendar.weekNumber", { number });
  return firstDayOfWeek() === 1 && h("span", { class: "week-number", role: "img", "aria-label": name, title: name },
    isBare ? number : t("calendar.weekShort", { number }));
}

/**
 * @param {Shown} event
 * @param {Place} place without a `style`, it is a row of a list, which cannot be dragged
 */
function chip(event, { time, class: extra = "", style, hasEnd }) {
  const [title, calendar] = [event.title || t("calendar.untitled"), collectionOf(event.calendarId)];
  const [state = "", stateKey] = STATES[event.isCancelled ? "CANCELLED" : event.answer ?? ""] ?? [];
  const [status, owner] = [stateKey && t(stateKey), calendar && !calendar.isOwn && labelOf(calendar)];
  const warning = [
    event.isRoomDeclined && t("calendar.roomDeclined"), event.isAnyoneNotReached && t("calendar.someNotReached"),
  ].filter(Boolean).join(", ");
  const facts = [formatWhen(event.when), event.location, owner, status, warning].filter(Boolean).join(", ");
  const open = () => void showEvent(event);
  return h("button", {
    type: "button", key: `${event.calendarId}/${event.name}/${event.key}`, title: `${title}, ${facts}`,
    class: `chip ${state} ${extra}${isDrafted(event) ? " dragged" : ""}`,
    style: { "--color": colorOf(calendar), ...style }, ...(style ? moving(event, open) : { onClick: open }),
  },
  time && h("span", { class: "chip-time", "aria-hidden": true }, time),
  h("span", { class: "chip-head" },
    warning && h(Icon, { name: "warning" }),
    h("bdi", { class: "chip-title" }, title),
    calendar && owner && h(Avatar, { address: calendar.owner }),
    !style && status && h("span", { class: "tag", "aria-hidden": true }, status)),
  h("bdi", { class: "chip-place", "aria-hidden": true }, [event.location, owner].filter(Boolean).join(" · ")),
  h("span", { class: "visually-hidden" }, `, ${facts}`),
  hasEnd && seemsMovable(event) && h("span", { class: "chip-handle" }));
}

/** @param {Shown} event */
function isDrafted({ calendarId, name, key }) {
  const dragged = draft.value?.event;
  return dragged?.calendarId === calendarId && dragged.name === name && dragged.key === key;
}

/**
 * @param {Draft} chosen
 * @param {Place} place
 */
function draftChip({ event }, { time, class: extra = "", style }) {
  const color = event ? colorOf(collectionOf(event.calendarId)) : "var(--accent)";
  return h("div", { class: `chip draft ${extra}`, style: { "--color": color, ...style }, "aria-hidden": true },
    time && h("span", { class: "chip-time" }, time),
    h("bdi", { class: "chip-head" }, event ? event.title || t("calendar.untitled") : t("calendar.new")));
}

/**
 * Days side by side. An event is one bar across those that it touches.
 * @param {object} props
 * @param {number[]} props.days
 * @param {Shown[]} props.events
 * @param {number} props.lanes how many rows of bars fit
 * @param {(day: number) => Children} props.label
 * @param {(day: number) => When} props.clicked the time of an event that a click creates
 * @param {number} [props.month] days of other months are shaded
 */
function DayRow({ days, events, lanes, label, clicked, month }) {
  const chosen = useStore(draft);
  const all = bars(events.toSorted((a, b) => +isLong(b) - +isLong(a)), days);
  const on = (/** @type {number} */ index) => all.filter(({ first, last }) => first <= index && index <= last);
  // The last lane of a day that is too full says how many events are missing.
  const crowded = days.flatMap((_, index) => (on(index).some(({ lane }) => lane >= lanes) ? on(index) : []));
  const hidden = new Set(crowded.filter(({ lane }) => lane >= lanes - 1));
  /** @type {(bar: import("./days.js").Bar<{start: number, end: number}>, isAllDay: boolean) => Place} */
  const place = ({ period: { start, end }, first, last, lane }, isAllDay) => {
    const kind = isAllDay || end - start >= DAY ? "bar" : "brief";
    const [hasStart, hasEnd] = [start >= days[0], kind === "brief" || end <= days[0] + days.length * DAY];
    return {
      time: isAllDay || !hasStart ? "" : formatTime(start), hasEnd: hasEnd && kind === "bar",
      class: `${kind}${hasStart ? "" : " continued"}${hasEnd ? "" : " continues"}`,
      style: { gridArea: `${lane + 2} / ${first + 1} / span 1 / ${last + 2}` },
    };
  };
  const cell = (/** @type {number} */ day, /** @type {number} */ index) => {
    const count = on(index).filter((bar) => hidden.has(bar)).length;
    const isOutside = month !== undefined && new Date(day).getUTCMonth() !== month;
    const style = { gridColumn: index + 1 };
    return [
      h("div", { class: `day-cell${isOutside ? " outside" : ""}`, style, ...creating(day, clicked) }, label(day)),
      all.filter((bar) => bar.first === index && !hidden.has(bar))
        .map((bar) => chip(bar.period, place(bar, bar.period.when.isAllDay))),
      count > 0 && h("a", { class: "more", href: dayLink(day), style: { ...style, gridRow: lanes + 1 } },
        t("calendar.more", { count })),
    ];
  };
  const used = month === undefined ? Math.max(1, ...all.map(({ lane }) => lane + 1)) : lanes;
  const lane = Math.min(all.find(({ period }) => isDrafted(period))?.lane ?? 0, used - 1);
  return h("div", { class: "day-row", style: { "--days": days.length, "--lanes": used } },
    days.map(cell),
    month !== undefined && weekMark(days[0], true),
    chosen && !chosen.inHours && bars([chosen], days).map((bar) =>
      draftChip(chosen, place({ ...bar, lane }, chosen.event?.when.isAllDay ?? true))));
}

/** Renders again at the start of each minute. */
function useNow() {
  const [ticks, setTicks] = useState(0);
  useEffect(() => {
    const timer = setTimeout(() => setTicks(ticks + 1), MINUTE - (Date.now() % MINUTE));
    return () => clearTimeout(timer);
  }, [ticks]);
  return wallNow();
}

/**
 * The hours of one day or of seven.
 * @param {Props} props
 */
export function Week({ days, events }) {
  const [chosen, now, hours] = [useStore(draft), useNow(), useRef(/** @type {HTMLDivElement | null} */ (null))];
  useLayoutEffect(() => {
    const element = hours.current;
    if (!element) return;
    const [morning, current] = [FIRST_SHOWN_TIME, now % DAY].map((time) => (time / DAY) * element.scrollHeight);
    const isLate = days.includes(startOfDay(now)) && current > morning + element.clientHeight;
    element.scrollTo(0, isLate ? current - element.clientHeight / 2 : morning);
  }, []);
  const percent = (/** @type {number} */ length) => `${(length / DAY) * 100}%`;
  const placed = days.map((day) =>
    cascade(events.filter((event) => !isLong(event) && touches(event, day)).map((one) => part(one, day)), SLOT, TITLE));
  // A day with events side by side is up to twice as wide.
  const widths = placed.map((all) => Math.min((1 + Math.max(1, ...all.map(({ columns }) => columns))) / 2, 2));
  const column = (/** @type {number} */ day, /** @type {number} */ index) => {
    /** @type {(shown: ReturnType<typeof part>, from?: number, to?: number) => Place} */
    const place = ({ whole, start, end }, from = 0, to = 1) => ({
      time: formatTimes(whole), hasEnd: whole.end === end,
      class: end - start < 1.5 * SLOT ? "short" : end - start >= 3 * SLOT || to - from < 0.6 ? "tall" : "",
      style: {
        top: percent(start - day), height: `calc(${percent(Math.max(end - start, SLOT))} - 1px)`,
        insetInlineStart: `${from * 94}%`, width: `calc(${(to - from) * 94}% - 1px)`,
      },
    });
    const clicked = (/** @type {number} */ time) =>
      whenOf({ start: time - (time % SLOT), end: time - (time % SLOT) + HOUR }, false);
    return h("div", { class: "week-column", role: "group", "aria-label": fullDate(day), ...creating(day, clicked) },
      placed[index].map(({ period, from, to }) => chip(period.whole, place(period, from, to))),
      today(day) && h("span", { class: "now", style: { top: percent(now - day) } }),
      chosen?.inHours && touches(chosen, day) && draftChip(chosen, place(part(chosen, day))));
  };
  const label = (/** @type {number} */ day) => h("a", {
    class: `day-name${today(day)}`, href: dayLink(day), title: fullDate(day),
    "aria-current": days.length === 1 && day === days[0] ? "date" : undefined,
  }, formatter({ weekday: "short" }).format(day), h("span", { class: "day-label" }, new Date(day).getUTCDate()));
  const isDay = days.length === 1;
  const week = Array.from({ length: 7 }, (_, index) => startOfWeek(days[0], firstDayOfWeek()) + index * DAY);
  const clicked = (/** @type {number} */ day) => whenOf({ start: day, end: day + DAY }, true);
  const hour = (/** @type {unknown} */ _, /** @type {number} */ index) =>
    h("span", null, index > 0 && formatter({ hour: "numeric" }).format(index * HOUR));
  const name = t(isDay ? "calendar.day" : "calendar.week");
  const style = { "--days": days.length, "--widths": widths.map((width) => `minmax(0, ${width}fr)`).join(" ") };
  return h("div", { class: isDay ? "week day" : "week", style, ...holdStill },
    h("div", { class: "week-days" }, weekMark(week[0], false), week.map(label)),
    h("div", { class: "week-head", role: "group", "aria-label": t("calendar.allDay") },
      h(DayRow, { days, events: events.filter(isLong), lanes: Infinity, label: () => null, clicked })),
    h("div", { ref: hours, class: "week-hours", tabIndex: 0, role: "group", "aria-label": name },
      h("div", { class: "hour-labels", "aria-hidden": true }, Array.from({ length: 24 }, hour)),
      days.map(column)));
}

/** @param {Props} props */
export function Month({ days, events, date }) {
  const label = (/** @type {number} */ day) =>
    h("a", { class: `day-label${today(day)}`, href: dayLink(day), "aria-label": fullDate(day) },
      new Date(day).getUTCDate());
  const clicked = (/** @type {number} */ day) => whenOf({ start: day + 9 * HOUR, end: day + 10 * HOUR }, false);
  const [ref, [height, setHeight]] = [useRef(/** @type {HTMLDivElement | null} */ (null)), useState(0)];
  useLayoutEffect(() => {
    const rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
    const observer = new ResizeObserver(([{ contentRect }]) => setHeight(contentRect.height / rem));
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  const lanes = Math.max(MIN_LANES, Math.floor(((height - LABEL_REM) / (days.length / 7) - LABEL_REM) / LANE_REM));
  const row = { events, lanes, label, clicked, month: new Date(date).getUTCMonth() };
  return h("div", { ref, class: "month", ...holdStill },
    h("div", { class: "weekdays" },
      days.slice(0, 7).map((day) => h("span", null, formatter({ weekday: "short" }).format(day)))),
    days.map((_, index) => index % 7 === 0 && h(DayRow, { ...row, days: days.slice(index, index + 7) })));
}

/**
 * @param {number} day
 * @param {Shown[]} events
 */
function listOf(day, events) {
  const timeOf = (/** @type {Shown} */ { when, start, end }) => {
    if (when.isAllDay || (start < day && end >= day + DAY)) return t("calendar.allDay");
    if (start < day) return t("event.until", { date: formatTime(end) });
    return end > day + DAY ? formatTime(start) : formatTimes({ start, end });
  };
  const year = new Date(day).getUTCFullYear() === new Date(wallNow()).getUTCFullYear() ? undefined : "numeric";
  return events.length > 0 && h("section", null,
    h("h2", null, h("a", { class: `day-label${today(day)}`, href: dayLink(day) },
      formatter({ weekday: "short", month: "short", day: "numeric", year }).format(day))),
    h("div", null, events.map((event) => chip(event, { time: timeOf(event) }))));
}

/** @param {Props} props */
export function Agenda({ days, events }) {
  if (events.length === 0) return h(Placeholder, { icon: "calendar", title: t("calendar.empty") });
  return h("div", { class: "agenda" }, days.map((day) => listOf(day, events.filter((event) => touches(event, day)))));
}

/** @param {{events: Shown[], isTruncated: boolean}} props in the server's order: upcoming events first */
export function Results({ events, isTruncated }) {
  if (events.length === 0) return h(Placeholder, { icon: "search", title: t("calendar.nothingFound") });
  const days = new Set(events.map(({ start }) => startOfDay(start)));
  return h("div", { class: "agenda" },
    [...days].map((day) => listOf(day, events.filter(({ start }) => startOfDay(start) === day))),
    isTruncated && h("p", { class: "muted" }, t("calendar.moreFound")));
}
