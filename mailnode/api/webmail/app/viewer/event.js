// Shows an invitation, or another iCalendar file (RFC 5545, RFC 5546), in the user's time zone.

import ICAL from "../../vendor/ical.js";
import { h } from "../../vendor/preact.js";
import { locale, t } from "../texts/index.js";
import { fromWallTime } from "../time.js";
import { Icon } from "../ui/icon.js";

/** @typedef {InstanceType<typeof ICAL.Component>} Component */

const MAX_EVENTS = 20;
const METHODS = /** @type {const} */ (["REQUEST", "CANCEL", "REPLY"]);
const ANSWERS = /** @type {const} */ (["ACCEPTED", "TENTATIVE", "DECLINED"]);
/** @type {Record<string, string | undefined>} */
const UNITS = { DAILY: "day", WEEKLY: "week", MONTHLY: "month", YEARLY: "year" };
const WEEKDAYS = ["MO", "TU", "WE", "TH", "FR", "SA", "SU"];
/** The rules of real time zones. Evaluating others may never end. */
const ZONE_RULE = /^FREQ=YEARLY(;(INTERVAL=1|WKST=\w+|UNTIL=\w+|BYMONTH=\d+|BYDAY=-?[1-4][A-Z]+))*$/;
const MAX_ZONE_RULES = 40;

/**
 * @param {string} text
 * @param {import("../../vendor/preact.js").ComponentChildren} actions shown below the first event
 */
export function describeEvents(text, actions) {
  const calendar = ICAL.Component.fromString(text.trim());
  const rules = calendar.getAllSubcomponents("vtimezone").flatMap((zone) => zone.getAllSubcomponents())
    .flatMap((period) => period.getFirstPropertyValue("rrule")?.toString() ?? []);
  if (rules.length > MAX_ZONE_RULES || !rules.every((rule) => ZONE_RULE.test(rule))) {
    calendar.removeAllSubcomponents("vtimezone");
  }
  const events = calendar.getAllSubcomponents("vevent");
  if (events.length === 0 || events.length > MAX_EVENTS) return null;
  const method = METHODS.find((known) => known === String(calendar.getFirstPropertyValue("method")).toUpperCase());
  return h("div", { class: "events" }, events.map((event, index) => {
    const value = (/** @type {string} */ name) => event.getFirstPropertyValue(name)?.toString().trim();
    const rows = /** @type {const} */ ([
      ["event.when", period(event)],
      ["event.repeats", repetition(event)],
      ["event.where", value("location")],
      ["event.organizer", people(event, "organizer")],
      ["event.attendees", people(event, "attendee")],
    ]);
    return h("div", { class: "event" },
      h("p", { class: "event-kind" }, h(Icon, { name: "calendar" }), t(`event.${method ?? "PUBLISH"}`)),
      h("h3", { dir: "auto" }, value("summary") || t("list.noSubject")),
      h("dl", { class: "message-details" },
        rows.map(([label, content]) => content && [h("dt", null, t(label)), h("dd", { dir: "auto" }, content)])),
      value("description") &&
        h("details", null, h("summary", null, t("message.details")), h("p", { dir: "auto" }, value("description"))),
      index === 0 && method === "REQUEST" && actions);
  }));
}

/** @param {Component} event */
function period(event) {
  if (!event.hasProperty("dtstart")) return "";
  const { startDate, endDate } = new ICAL.Event(event);
  // Without a known zone, these are wall times.
  const [start, end] = [startDate, endDate].map((time) => new Date(time.toUnixTime() * 1000));
  const timeStyle = startDate.isDate ? undefined : "short";
  /** @type {(timeZone: string | undefined, from: Date, to: Date) => string} */
  const format = (timeZone, from, to) =>
    new Intl.DateTimeFormat(locale.tag, { dateStyle: "full", timeStyle, timeZone }).formatRange(from, to);
  if (startDate.isDate) return format("UTC", start, new Date(Math.max(+end - 1, +start)));
  if (startDate.zone.tzid !== "floating") return format(locale.timeZone, start, end);
  const [zone, endZone] = ["dtstart", "dtend"].map((name) => event.getFirstProperty(name)?.getFirstParameter("tzid"));
  try {
    return format(locale.timeZone, fromWallTime(start, zone), fromWallTime(end, endZone ?? zone));
  } catch {
    return `${format("UTC", start, end)} (${zone})`;
  }
}

/** @param {Component} event */
function repetition(event) {
  const rule = event.getFirstPropertyValue("rrule");
  if (!(rule instanceof ICAL.Recur)) return "";
  const unit = UNITS[rule.freq];
  if (!unit) return rule.toString();
  // 1 January 2024 was a Monday.
  const weekday = (/** @type {string} */ day) =>
    new Date(2024, 0, 1 + WEEKDAYS.indexOf(day.slice(-2))).toLocaleDateString(locale.tag, { weekday: "long" });
  const { BYDAY = [] } = /** @type {{BYDAY?: string[]}} */ (rule.parts);
  return [
    rule.interval.toLocaleString(locale.tag, { style: "unit", unit, unitDisplay: "long" }),
    ...BYDAY.map(weekday),
    rule.count && `${rule.count}×`,
    rule.until && t("event.until", { date: rule.until.toJSDate().toLocaleDateString(locale.tag) }),
  ].filter(Boolean).join(", ");
}

/**
 * @param {Component} event
 * @param {string} role
 */
function people(event, role) {
  return event.getAllProperties(role).map((person) => {
    const [name, address] = [person.getFirstParameter("cn"), String(person.getFirstValue()).replace(/^mailto:/i, "")];
    const answer = ANSWERS.find((known) => known === person.getFirstParameter("partstat"));
    return (name && name !== address ? `${name} <${address}>` : address) + (answer ? `: ${t(`event.${answer}`)}` : "");
  }).join("\n");
}
