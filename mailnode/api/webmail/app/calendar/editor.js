// The form for a new or an existing event.

/** @import { Repetition } from "./days.js" */
/** @import { Timing } from "./times.js" */
/** @import { Collection, EventDetails, EventFields, Participant, When } from "./types.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { isSame, isValid } from "../compose/addresses.js";
import { Recipients } from "../compose/recipients.js";
import { JmapError } from "../jmap/client.js";
import { locale, t } from "../texts/index.js";
import { openDialog } from "../ui/dialog.js";
import { IconButton } from "../ui/icon.js";
import { firstDayOfWeek, formatWhen, formatter } from "./clock.js";
import {
  allows, changedFields, collectionOf, collections, labelOf, read, saveMerged, useAction, useQuery, write, zone,
} from "./data.js";
import {
  DAY, WEEKDAYS, formatRule, moveRule, parseRule, positionsOf, startOfDay, startOfWeek, weekdayOf,
} from "./days.js";
import { Form, button, checkbox, selectField, textField } from "./fields.js";
import { Planner, RoomField } from "./planner.js";
import { FREQUENCIES, describeWeekday, lastDayOf } from "./rule.js";
import { Times, ZoneField, checkedWhen, differsFromOwnZone, toTiming, toWhen, zoneOf } from "./times.js";

const REMINDERS = [0, 5, 10, 15, 30, 60, 120, 1440, 2880, 10080];
const MAX_REMINDERS = 5;

/**
 * @typedef {object} Edited
 * @property {EventFields} fields
 * @property {string} [calendarId]
 * @property {string} [name] missing for a new event
 * @property {string} [etag]
 * @property {string} [uid]
 * @property {boolean} [hasChangedOccurrences]
 * @property {number | null} [key] set for one occurrence
 * @property {boolean} [following] whether the later occurrences change too
 * @property {boolean} [isInvitation] whether only the user's own settings can change
 * @property {Participant | null} [organizer]
 */

/** @param {EventDetails} event */
export function editable(event) {
  return { ...event, fields: { ...event.fields, description: event.descriptionText } };
}

/** @param {Edited} edited */
export function editEvent(edited) {
  const title = t(edited.name ? "calendar.editEvent" : "calendar.new");
  return openDialog(title, (close) => h(Editor, { edited, onClose: () => close() }), "wide");
}

/** @param {When} when */
export function createEvent(when) {
  const texts = { title: "", location: "", description: "", rule: "" };
  const flags = { isPrivate: false, isFree: when.isAllDay };
  return editEvent({ fields: { ...texts, ...flags, when, attendees: [], reminders: [] } });
}

/**
 * @param {Collection | undefined} calendar
 * @param {boolean} isAllDay
 */
function defaultReminders(calendar, isAllDay) {
  const chosen = isAllDay ? calendar?.defaultAllDayReminders : calendar?.defaultReminders;
  return chosen ?? (isAllDay ? [] : [10]);
}

/** @param {number} minutes */
export function describeReminder(minutes) {
  if (minutes === 0) return t("calendar.atStart");
  const [unit, length] = minutes % 1440 === 0 ? ["day", 1440] : minutes % 60 === 0 ? ["hour", 60] : ["minute", 1];
  const time = Math.abs(minutes / length)
    .toLocaleString(locale.language, { style: "unit", unit, unitDisplay: "long" });
  return t(minutes > 0 ? "calendar.before" : "calendar.after", { time });
}

/**
 * The `UNTIL` for a last day. RFC 5545 3.3.10: a date for an all-day event, otherwise UTC.
 * @param {string} day as `2026-01-31`
 * @param {Timing} timing
 */
function untilOf(day, timing) {
  const next = toWhen({ ...timing, start: Date.parse(day) + DAY }).start;
  return (timing.isAllDay ? day : new Date(next * 1000 - 1000).toISOString()).replace(/[-:]|\.\d+/g, "");
}

/**
 * @param {object} props
 * @param {Repetition} props.value
 * @param {Timing} props.timing
 * @param {(value: Repetition) => void} props.onChange
 */
function RepeatOptions({ value, timing, onChange }) {
  const [{ frequency, interval, days, position, until, count }, { start }] = [value, timing];
  if (frequency === "" || frequency === "OTHER") return null;
  const set = (/** @type {Partial<Repetition>} */ change) => onChange({ ...value, ...change });
  const chosen = days.length > 0 ? days : [weekdayOf(start)];
  const weekday = (/** @type {number} */ wall) => {
    const day = weekdayOf(wall);
    return checkbox(formatter({ weekday: "short" }).format(wall), chosen.includes(day), (checked) =>
      set({ days: WEEKDAYS.filter((each) => (each === day ? checked : chosen.includes(each))) }));
  };
  const daysOfMonth = [
    ["0", t("repeat.onDay", { day: new Date(start).getUTCDate() })],
    ...positionsOf(start).map((position) => [`${position}`, describeWeekday({ position, weekday: weekdayOf(start) })]),
  ];
  const number = { type: "number", min: 1, max: 999, required: true };
  const lastDay = lastDayOf(until, timing.timeZone);
  const setUntil = (/** @type {string} */ day) => set({ until: day && untilOf(day, timing), count: 0 });
  return [
    h("div", { class: "field-row" },
      frequency === "MONTHLY" &&
        selectField(t("repeat.day"), `${position}`, daysOfMonth, (at) => set({ position: +at })),
      textField(t("repeat.interval"), interval || "", (text) => set({ interval: +text }), number),
      count > 0
        ? textField(t("repeat.count"), count, (text) => set({ count: +text }), number)
        : textField(t("repeat.until"), lastDay, setUntil, { type: "date", max: "9999-01-01" })),
    frequency === "WEEKLY" && h("div", { class: "field-row compact" },
      WEEKDAYS.map((_, index) => weekday(startOfWeek(start, firstDayOfWeek()) + index * DAY))),
  ];
}

/**
 * The attendees, the room and the place, and when everybody is free.
 * @param {object} props
 * @param {Edited} props.edited
 * @param {EventFields} props.fields
 * @param {(change: Partial<EventFields>) => void} props.set
 * @param {Timing} props.timing
 * @param {(timing: Timing) => void} props.onMove
 */
function People({ edited, fields: { attendees, location }, set, timing, onMove }) {
  const stored = edited.uid ? { uid: edited.uid, when: edited.fields.when } : undefined;
  /** @type {Participant[]} */
  const rooms = useQuery(() => read("Room/get"), []).value?.list ?? [];
  // Further rooms are listed with the people.
  const room = attendees.find((each) => rooms.some((one) => isSame(one, each)));
  const others = attendees.filter((each) => each !== room);
  /** @param {import("../compose/addresses.js").Address[]} addresses */
  const invite = (addresses, change = {}) => {
    const known = [...attendees, ...edited.fields.attendees];
    const find = (/** @type {typeof addresses[0]} */ { email, name }) =>
      known.find((each) => isSame(each, { email })) ?? { email, name: name ?? "" };
    set({ ...change, attendees: addresses.map(find) });
  };
  const setRoom = (/** @type {Participant | undefined} */ chosen) => {
    const nameOf = (/** @type {Participant | undefined} */ one) => one?.name || one?.email || "";
    const place = ["", nameOf(room)].includes(location) ? { location: nameOf(chosen) } : {};
    invite(chosen ? [chosen, ...others.filter((each) => !isSame(each, chosen))] : others, place);
  };

  const organizer = edited.organizer ?? collections.value?.find(({ isOwn }) => isOwn)?.owner ?? { name: "", email: "" };
  const people = [
    organizer,
    ...[...others, ...(room ? [room] : [])].filter((each) => isValid(each) && !isSame(each, organizer)),
  ];
  const control = (/** @type {Participant} */ person) => {
    if (isSame(person, organizer)) return t("event.organizer");
    if (room && isSame(person, room)) return t("plan.room");
    const toggle = (/** @type {boolean} */ isOptional) =>
      set({ attendees: attendees.map((each) => (isSame(each, person) ? { ...each, isOptional } : each)) });
    const label = [t("plan.optional"), h("span", { class: "visually-hidden" }, `: ${person.name || person.email}`)];
    return checkbox(label, person.isOptional ?? false, toggle);
  };
  return [
    h("div", { class: "field-row" },
      textField(t("event.where"), location, (location) => set({ location })),
      rooms.length > 0 && h(RoomField, { rooms, room, timing, stored, onChange: setRoom })),
    h(Recipients, {
      id: "attendees", label: t("event.attendees"), addresses: others,
      onChange: (addresses) => invite(room ? [room, ...addresses.filter((each) => !isSame(each, room))] : addresses),
    }),
    people.length > 1 && h(Planner, { people, value: timing, onChange: onMove, stored, control }),
  ];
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

/**
 * Lets the user set their own reminders on an event in another user's calendar.
 * @param {{calendarId: string, name: string}} target
 * @param {number[]} reminders
 */
export function editOwnReminders(target, reminders) {
  return openDialog(t("calendar.ownReminders"), (close) =>
    h(OwnReminders, { target, reminders, onClose: () => close() }));
}

/** @param {{target: object, reminders: number[], onClose: () => void}} props */
function OwnReminders({ target, reminders, onClose }) {
  const [[value, onChange], action] = [useState(reminders), useAction()];
  const save = (/** @type {number[] | null} */ reminders) =>
    write("Reminder/set", { ...target, reminders }).then(onClose);
  return h(Form, { action, onSave: () => save(value), onClose },
    h(Reminders, { value, onChange }),
    h("p", null, button(t("calendar.resetReminders"), () => action.run(() => save(null)), { class: "link-button" })));
}

/** @param {{edited: Edited, onClose: () => void}} props */
function Editor({ edited, onClose }) {
  const { name, key = null, following, isInvitation, fields: original } = edited;
  const isSeries = key === null || following;
  const calendars = (collections.value ?? []).filter((each) => each.kind === "calendar" && each.takesEvents &&
    allows(each, "Contributor"));
  const [calendarId, setCalendarId] = useState(edited.calendarId ?? calendars[0].id);
  const [fields, setFields] = useState(original);
  const [first] = useState(() => toTiming(original.when, zoneOf(original.timeZone)));
  const [timing, setTiming] = useState(first);
  // The rule as the user last set it, with the start at that moment.
  const [chosen, setChosen] = useState(/** @type {{repetition: Repetition, start: number} | null} */ (null));
  const set = (/** @type {Partial<EventFields>} */ change) => setFields((old) => ({ ...old, ...change }));
  const { repetition, start } = chosen ?? { repetition: parseRule(original.rule, first.start), start: first.start };
  const shown = moveRule(repetition, start, timing.start);
  const setRepetition = (/** @type {Repetition} */ repetition) => setChosen({ repetition, start: timing.start });
  const reminders = name || fields.reminders !== original.reminders
    ? fields.reminders : defaultReminders(collectionOf(calendarId), timing.isAllDay);

  const onSave = async () => {
    const isNew = (/** @type {Participant} */ each) => !original.attendees.some((one) => isSame(one, each));
    const address = fields.attendees.find((each) => isNew(each) && !isValid(each))?.email;
    if (address) throw new JmapError("form", t("compose.invalidAddress", { address }));
    const all = { ...fields, reminders };
    if (Object.keys(changedFields(first, timing)).length > 0) all.when = checkedWhen(timing);
    if (!timing.isAllDay && timing.timeZone !== first.timeZone) all.timeZone = timing.timeZone;
    // The server adapts the rule of a series that only moves.
    const hasOtherUntil = shown.until && timing.isAllDay !== first.isAllDay;
    if (isSeries && shown.frequency !== "OTHER" && (chosen || hasOtherUntil)) {
      const until = shown.until && untilOf(lastDayOf(shown.until, timing.timeZone), timing);
      all.rule = formatRule({ ...shown, until }, timing.start);
    }
    const changes = name ? changedFields(original, all) : all;
    const target = name ? { calendarId: edited.calendarId, name, key, following, moveTo: calendarId } : { calendarId };
    const load = () => read("Event/get", { ...target, ...zone() }).then(editable);
    const save = (/** @type {object} */ change) => write("Event/set", { ...target, ...zone(), ...change });
    const isUnchanged = Object.keys(changes).length === 0 && calendarId === edited.calendarId;
    if (isUnchanged || await saveMerged(edited, changes, load, save)) onClose();
  };
  const frequencies = [["", t("repeat.NONE")], ...FREQUENCIES.map((each) => [each, t(`repeat.${each}`)])];
  if (shown.frequency === "OTHER") frequencies.push([shown.frequency, t("repeat.OTHER")]);
  const sends = !isInvitation && fields.attendees.length + original.attendees.length > 0;
  return h(Form, { action: useAction(), onSave, onClose, label: t(sends ? "calendar.saveAndSend" : "calendar.save") },
    !isInvitation && [
      textField(t("calendar.eventTitle"), fields.title, (title) => set({ title }), { autofocus: true }),
      h(Times, { value: timing, onChange: setTiming }),
      (isSeries || !timing.isAllDay) && h("div", { class: "field-row" },
        !timing.isAllDay && h(ZoneField, { value: timing, onChange: setTiming }),
        isSeries && selectField(t("repeat.label"), shown.frequency, frequencies, (frequency) =>
          setRepetition({ ...shown, frequency }))),
      differsFromOwnZone(timing) &&
        h("p", { class: "muted" }, t("calendar.ownTime", { when: formatWhen(toWhen(timing)) })),
      isSeries && h(RepeatOptions, { value: shown, timing, onChange: setRepetition }),
      isSeries && (chosen || (shown.until && timing.isAllDay !== first.isAllDay)) && edited.hasChangedOccurrences &&
        h("p", { class: "warning-text" }, t("repeat.drops")),
      isSeries && original.rule && shown.frequency && startOfDay(timing.start) !== startOfDay(first.start) &&
        h("p", { class: "muted" }, t("repeat.moves")),
      h(People, { edited, fields, set, timing, onMove: setTiming }),
      textField(t("calendar.description"), fields.description, (description) => set({ description }), { rows: 3 }),
    ],
    h(Reminders, { value: reminders, onChange: (reminders) => set({ reminders }) }),
    h("div", { class: "field-row" },
      isSeries && calendars.length > 1 &&
        selectField(t("calendar.title"), calendarId, calendars.map((each) => [each.id, labelOf(each)]), setCalendarId),
      checkbox(t("calendar.free"), fields.isFree, (isFree) => set({ isFree })),
      checkbox(t("calendar.private"), fields.isPrivate, (isPrivate) => set({ isPrivate }))));
}
