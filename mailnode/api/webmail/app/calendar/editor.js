// The form for a new or an existing event.

/** @import { Period, Repetition } from "./days.js" */
/** @import { EventFields, Participant, When } from "./types.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { isValid } from "../compose/addresses.js";
import { Recipients } from "../compose/recipients.js";
import { JmapError } from "../jmap/client.js";
import { locale, t } from "../texts/index.js";
import { openDialog } from "../ui/dialog.js";
import { IconButton } from "../ui/icon.js";
import { firstDayOfWeek, formatter, periodOf, toSeconds, toWall, whenOf } from "./clock.js";
import { allows, changedFields, collections, labelOf, read, useAction, useQuery, write, zone } from "./data.js";
import { DAY, HOUR, WEEKDAYS, formatRule, parseRule, startOfDay, startOfWeek, toText } from "./days.js";
import { Form, button, checkbox, selectField, textField } from "./fields.js";

const REMINDERS = [0, 5, 10, 15, 30, 60, 120, 1440, 2880, 10080];
const MAX_REMINDERS = 5;
const FREQUENCIES = /** @type {const} */ (["DAILY", "WEEKLY", "MONTHLY", "YEARLY"]);

/**
 * @typedef {object} Edited
 * @property {EventFields} fields
 * @property {string} [calendarId]
 * @property {string} [name] missing for a new event
 * @property {string} [etag]
 * @property {number | null} [key] set for one occurrence
 * @property {boolean} [following] whether the later occurrences change too
 * @property {boolean} [isInvitation] whether only the user's own settings can change
 */

/** @param {Edited} edited */
export function editEvent(edited) {
  const title = t(edited.name ? "calendar.editEvent" : "calendar.new");
  return openDialog(title, (close) => h(Editor, { edited, onClose: () => close() }), "wide");
}

/** @param {When} when */
export function createEvent(when) {
  const texts = { title: "", location: "", description: "", rule: "" };
  const reminders = when.isAllDay ? [] : [10];
  return editEvent({ fields: { ...texts, when, attendees: [], reminders, isPrivate: false, isFree: when.isAllDay } });
}

/** @param {number} minutes */
export function describeReminder(minutes) {
  if (minutes === 0) return t("calendar.atStart");
  const [unit, length] = minutes % 1440 === 0 ? ["day", 1440] : minutes % 60 === 0 ? ["hour", 60] : ["minute", 1];
  const time = Math.abs(minutes / length).toLocaleString(locale.tag, { style: "unit", unit, unitDisplay: "long" });
  return t(minutes > 0 ? "calendar.before" : "calendar.after", { time });
}

/** @param {{period: Period, isAllDay: boolean, onChange: (period: Period, isAllDay: boolean) => void}} props */
function Times({ period: { start, end }, isAllDay, onChange }) {
  const attributes = { type: isAllDay ? "date" : "datetime-local", required: true, max: "9999-01-01T00:00" };
  const shown = (/** @type {number} */ wall) => toText(wall).slice(0, isAllDay ? 10 : 16);
  const field = (/** @type {string} */ label, /** @type {number} */ wall, /** @type {(wall: number) => Period} */ to) =>
    textField(label, shown(wall), (text) => {
      const typed = Date.parse(isAllDay ? text : `${text}Z`);
      if (!Number.isNaN(typed)) onChange(to(typed), isAllDay);
    }, { ...attributes, max: attributes.max.slice(0, isAllDay ? 10 : 16) });
  // The end that is shown of an all-day event is its last day.
  const lastDay = isAllDay ? DAY : 0;
  const toggle = (/** @type {boolean} */ checked) => {
    const [first, last] = [startOfDay(start), startOfDay(Math.max(start, end - 1))];
    onChange({ start: first + (checked ? 0 : 9 * HOUR), end: last + (checked ? DAY : 10 * HOUR) }, checked);
  };
  return h("div", { class: "field-row" },
    field(t("calendar.start"), start, (typed) => ({ start: typed, end: typed + end - start })),
    field(t("calendar.end"), end - lastDay, (typed) => ({ start, end: typed + lastDay })),
    checkbox(t("calendar.allDay"), isAllDay, toggle));
}

/**
 * The `UNTIL` for a last day, and the other way round. RFC 5545 3.3.10: a date for an all-day event, otherwise UTC.
 * @param {string} day as `2026-01-31`
 * @param {boolean} isAllDay
 */
function untilOf(day, isAllDay) {
  const text = isAllDay ? day : new Date(toSeconds(Date.parse(day) + DAY) * 1000 - 1000).toISOString();
  return text.replace(/[-:]|\.\d+/g, "");
}

/** @param {string} until */
function lastDayOf(until) {
  const text = until.replace(/^(\d{4})(\d\d)(\d\d)/, "$1-$2-$3").replace(/T(\d\d)(\d\d)/, "T$1:$2:");
  return (text.endsWith("Z") ? toText(toWall(Date.parse(text) / 1000)) : text).slice(0, 10);
}

/** @param {{value: Repetition, start: number, isAllDay: boolean, onChange: (value: Repetition) => void}} props */
function Repeat({ value, start, isAllDay, onChange }) {
  const { frequency, interval, days, byWeekday, until, count } = value;
  const set = (/** @type {Partial<Repetition>} */ change) => onChange({ ...value, ...change });
  const choices = [["", t("repeat.NONE")], ...FREQUENCIES.map((each) => [each, t(`repeat.${each}`)])];
  if (frequency === "OTHER") choices.push([frequency, t("repeat.OTHER")]);
  const chosen = days.length > 0 ? days : [WEEKDAYS[new Date(start).getUTCDay()]];
  const weekday = (/** @type {number} */ wall) => {
    const day = WEEKDAYS[new Date(wall).getUTCDay()];
    return checkbox(formatter({ weekday: "short" }).format(wall), chosen.includes(day), (checked) =>
      set({ days: WEEKDAYS.filter((each) => (each === day ? checked : chosen.includes(each))) }));
  };
  const number = { type: "number", min: 1, max: 999, required: true };
  const isSimple = frequency !== "" && frequency !== "OTHER";
  const setUntil = (/** @type {string} */ day) => set({ until: day && untilOf(day, isAllDay), count: 0 });
  return [
    h("div", { class: "field-row" },
      selectField(t("repeat.label"), frequency, choices, (frequency) => set({ frequency })),
      isSimple && textField(t("repeat.interval"), interval || "", (text) => set({ interval: +text }), number),
      isSimple && (count > 0
        ? textField(t("repeat.count"), count, (text) => set({ count: +text }), number)
        : textField(t("repeat.until"), lastDayOf(until), setUntil, { type: "date", max: "9999-01-01" }))),
    frequency === "WEEKLY" && h("div", { class: "field-row compact" },
      WEEKDAYS.map((_, index) => weekday(startOfWeek(start, firstDayOfWeek()) + index * DAY))),
    frequency === "MONTHLY" && checkbox(t("repeat.byWeekday"), byWeekday, (byWeekday) => set({ byWeekday })),
  ];
}

/** @param {{attendees: Participant[], when: When, original?: EventFields}} props */
function Availability({ attendees, when, original }) {
  const { start, end } = whenOf(periodOf(when), false);
  // Those who were invited to this time are busy with this very event.
  const isInvited = (/** @type {string} */ email) => original?.when.start === when.start &&
    original.attendees.some((each) => each.email === email);
  const ids = attendees.map(({ email }) => email).filter((email) => !isInvited(email)).slice(0, 100);
  const load = async () => (ids.length > 0 && start < end ? read("Availability/get", { ids, start, end }) : null);
  /** @type {Record<string, {start: number, end: number}[]>} */
  const busy = useQuery(load, [ids.join(), start, end]).value?.busy ?? {};
  const isOther = (/** @type {{start: number, end: number}} */ period) => !original ||
    period.start < original.when.start || period.end > original.when.end;
  const names = attendees.filter(({ email }) => busy[email]?.some(isOther)).map(({ name, email }) => name || email);
  return h("p", { class: "warning-text", role: "status" },
    names.length > 0 && t("calendar.busy", { names: names.join(", ") }));
}

/** @param {{value: number[], onChange: (value: number[]) => void}} props */
function Reminders({ value, onChange }) {
  const choices = [...new Set([...REMINDERS, ...value])].map((minutes) => [`${minutes}`, describeReminder(minutes)]);
  const label = t("calendar.reminder");
  const add = () => onChange([...value, REMINDERS.find((each) => each >= 10 && !value.includes(each)) ?? 0]);
  return h("div", { class: "field-row compact" },
    value.map((minutes, index) => [
      selectField(label, `${minutes}`, choices, (chosen) => onChange(value.with(index, +chosen))),
      h(IconButton, {
        icon: "close", label: t("compose.remove", { name: label }), onClick: () => onChange(value.toSpliced(index, 1)),
      }),
    ]),
    value.length < MAX_REMINDERS && button(t("calendar.addReminder"), add));
}

/** @param {{edited: Edited, onClose: () => void}} props */
function Editor({ edited, onClose }) {
  const { name, etag, key = null, following, isInvitation, fields: original } = edited;
  const isSeries = key === null || following;
  const calendars = (collections.value ?? []).filter((each) => each.kind === "calendar" && each.takesEvents &&
    allows(each, "Contributor"));
  const [calendarId, setCalendarId] = useState(edited.calendarId ?? calendars[0].id);
  const [fields, setFields] = useState(original);
  const [period, setPeriod] = useState(periodOf(original.when));
  const [repetition, setRepetition] = useState(/** @type {Repetition | null} */ (null));
  const set = (/** @type {Partial<EventFields>} */ change) => setFields((old) => ({ ...old, ...change }));
  const { isAllDay } = fields.when;
  const shown = repetition ?? parseRule(original.rule, periodOf(original.when).start);

  const onSave = async () => {
    const address = fields.attendees.find((each) => !isValid(each))?.email;
    if (address) throw new JmapError("form", t("compose.invalidAddress", { address }));
    if (period.end < period.start + (isAllDay ? DAY : 0)) throw new JmapError("form", t("calendar.endsEarly"));
    const isSame = !repetition && fields.when === original.when;
    const until = shown.until && untilOf(lastDayOf(shown.until), isAllDay);
    const isKept = isSame || !isSeries || shown.frequency === "OTHER";
    const all = { ...fields, rule: isKept ? original.rule : formatRule({ ...shown, until }, period.start) };
    const target = name
      ? { calendarId: edited.calendarId, name, etag, key, following, moveTo: calendarId }
      : { calendarId };
    await write("Event/set", { ...target, ...zone(), fields: name ? changedFields(original, all) : all });
    onClose();
  };
  const setTimes = (/** @type {Period} */ period, /** @type {boolean} */ isAllDay) => {
    setPeriod(period);
    set({ when: whenOf(period, isAllDay) });
  };
  /** @param {import("../compose/addresses.js").Address[]} all */
  const setAttendees = (all) => set({ attendees: all.map(({ email, name }) => ({ email, name: name ?? "" })) });
  const sends = !isInvitation && fields.attendees.length + original.attendees.length > 0;
  return h(Form, { action: useAction(), onSave, onClose, label: t(sends ? "calendar.saveAndSend" : "calendar.save") },
    !isInvitation && [
      textField(t("calendar.eventTitle"), fields.title, (title) => set({ title }), { autofocus: true }),
      h(Times, { period, isAllDay, onChange: setTimes }),
      isSeries && h(Repeat, { value: shown, start: period.start, isAllDay, onChange: setRepetition }),
      textField(t("event.where"), fields.location, (location) => set({ location })),
      h("div", null,
        h(Recipients, {
          id: "attendees", label: t("event.attendees"), addresses: fields.attendees, onChange: setAttendees,
        }),
        h(Availability, { attendees: fields.attendees, when: fields.when, original: name ? original : undefined })),
      textField(t("calendar.description"), fields.description, (description) => set({ description }), { rows: 3 }),
    ],
    h(Reminders, { value: fields.reminders, onChange: (reminders) => set({ reminders }) }),
    h("div", { class: "field-row" },
      isSeries && calendars.length > 1 &&
        selectField(t("calendar.title"), calendarId, calendars.map((each) => [each.id, labelOf(each)]), setCalendarId),
      checkbox(t("calendar.free"), fields.isFree, (isFree) => set({ isFree })),
      checkbox(t("calendar.private"), fields.isPrivate, (isPrivate) => set({ isPrivate }))));
}
