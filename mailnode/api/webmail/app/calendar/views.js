// The week, month and agenda views. Times are wall times (see days.js).

/** @import { Period } from "./days.js" */
/** @import { Occurrence } from "./types.js" */

import { useLayoutEffect, useRef } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { href } from "../route.js";
import { t } from "../texts/index.js";
import { Placeholder } from "../ui/placeholder.js";
import { formatTime, formatWhen, formatter, wallNow, whenOf } from "./clock.js";
import { collectionOf, colorOf } from "./data.js";
import { DAY, HOUR, MINUTE, arrange, startOfDay, toText, touches } from "./days.js";
import { showEvent } from "./details.js";
import { createEvent } from "./editor.js";

const SLOT = 30 * MINUTE;
const FIRST_SHOWN_HOUR = 7;
/** Events in a day of the month view. */
const MAX_IN_CELL = 3;

/** @typedef {Occurrence & Period} Shown */
/** @typedef {{days: number[], events: Shown[], date: number}} Props */

/**
 * @param {Shown} event
 * @param {string} time shown before the title
 * @param {Record<string, string>} [position]
 */
function chip(event, time, position = {}) {
  const title = event.title || t("calendar.untitled");
  const state = event.isCancelled || event.answer === "DECLINED" ? " struck"
    : event.answer === "NEEDS-ACTION" || event.answer === "TENTATIVE" ? " open" : "";
  const label = [title, formatWhen(event.when), event.location, event.isCancelled && t("event.CANCEL")];
  const name = label.filter(Boolean).join(", ");
  const style = { "--color": colorOf(collectionOf(event.calendarId)), ...position };
  return h("button", { type: "button", class: `chip${state}`, style, title: name, onClick: () => showEvent(event) },
    time && h("span", { class: "chip-time" }, `${time} `), h("bdi", { class: "chip-title" }, title),
    event.location && h("bdi", { class: "chip-place" }, ` ${event.location}`));
}

/** @type {(event: Shown, day: number) => string} */
const startOn = (event, day) => (event.when.isAllDay || event.start < day ? "" : formatTime(event.start));
/** @type {(event: Shown) => boolean} */
const isLong = ({ when, start, end }) => when.isAllDay || end - start >= DAY;
/** @type {(day: number) => string} */
const today = (day) => (day === startOfDay(wallNow()) ? " today" : "");
/** @type {(day: number) => string} */
const agendaOf = (day) => href({ app: "calendar", view: "agenda", date: toText(day).slice(0, 10) });

/**
 * A click on free space creates an event there. The keyboard has the button for a new event.
 * @param {(fraction: number) => import("./types.js").When} when from the vertical position of the click
 */
function creating(when) {
  return (/** @type {MouseEvent} */ { target, currentTarget, offsetY }) => {
    if (target !== currentTarget || !(target instanceof HTMLElement)) return;
    void createEvent(when(offsetY / target.offsetHeight));
  };
}

/** @param {Props} props */
export function Week({ days, events }) {
  const hours = useRef(/** @type {HTMLDivElement | null} */ (null));
  useLayoutEffect(() => {
    hours.current?.scrollTo(0, (hours.current.scrollHeight * FIRST_SHOWN_HOUR) / 24);
  }, []);
  const percent = (/** @type {number} */ length) => `${(length / DAY) * 100}%`;
  const head = (/** @type {number} */ day) =>
    h("div", { class: "week-day", onClick: creating(() => whenOf({ start: day, end: day + DAY }, true)) },
      h("a", { class: `day-label${today(day)}`, href: agendaOf(day) },
        formatter({ weekday: "short", day: "numeric" }).format(day)),
      events.filter((event) => isLong(event) && touches(event, day)).map((event) => chip(event, startOn(event, day))));
  const column = (/** @type {number} */ day) => {
    const parts = events.filter((event) => !isLong(event) && touches(event, day))
      .map((event) => ({ event, start: Math.max(event.start, day), end: Math.min(event.end, day + DAY) }));
    const onClick = creating((fraction) => {
      const start = day + Math.floor((fraction * DAY) / SLOT) * SLOT;
      return whenOf({ start, end: start + HOUR }, false);
    });
    const label = formatter({ dateStyle: "full" }).format(day);
    return h("div", { class: "week-column", role: "group", "aria-label": label, onClick },
      today(day) && h("span", { class: "now", style: { top: percent(wallNow() - day) } }),
      arrange(parts, SLOT).map(({ period, column, columns }) => chip(period.event, startOn(period.event, day), {
        top: percent(period.start - day), height: percent(Math.max(period.end - period.start, SLOT)),
        insetInlineStart: `${(column / columns) * 100}%`, width: `calc(${100 / columns}% - 3px)`,
      })));
  };
  const labels = Array.from({ length: 24 }, (_, hour) => formatter({ hour: "numeric" }).format(hour * HOUR));
  return h("div", { class: "week" },
    h("div", { class: "week-head" }, h("span", null), days.map(head)),
    h("div", { ref: hours, class: "week-hours", tabIndex: 0, role: "group", "aria-label": t("calendar.week") },
      h("div", { class: "hour-labels", "aria-hidden": true }, labels.map((label) => h("span", null, label))),
      days.map(column)));
}

/** @param {Props} props */
export function Month({ days, events, date }) {
  const cell = (/** @type {number} */ day) => {
    const own = events.filter((event) => touches(event, day));
    const shown = own.length > MAX_IN_CELL ? own.slice(0, MAX_IN_CELL - 1) : own;
    const isOutside = new Date(day).getUTCMonth() !== new Date(date).getUTCMonth();
    const onClick = creating(() => whenOf({ start: day + 9 * HOUR, end: day + 10 * HOUR }, false));
    const label = { href: agendaOf(day), "aria-label": formatter({ dateStyle: "full" }).format(day) };
    return h("div", { class: `month-day${isOutside ? " outside" : ""}`, onClick },
      h("a", { class: `day-label${today(day)}`, ...label }, new Date(day).getUTCDate()),
      shown.map((event) => chip(event, startOn(event, day))),
      shown.length < own.length &&
        h("a", { class: "more", href: agendaOf(day) }, t("calendar.more", { count: own.length - shown.length })));
  };
  return h("div", { class: "month" },
    days.slice(0, 7).map((day) => h("span", { class: "weekday" }, formatter({ weekday: "short" }).format(day))),
    days.map(cell));
}

/** @param {Props} props */
export function Agenda({ days, events }) {
  if (events.length === 0) return h(Placeholder, { icon: "calendar", title: t("calendar.empty") });
  const section = (/** @type {number} */ day) => {
    const own = events.filter((event) => touches(event, day));
    return own.length > 0 && h("section", null,
      h("h2", { class: `day-label${today(day)}` },
        formatter({ weekday: "long", month: "long", day: "numeric" }).format(day)),
      own.map((event) => chip(event, startOn(event, day) || t("calendar.allDay"))));
  };
  return h("div", { class: "agenda" }, days.map(section));
}
