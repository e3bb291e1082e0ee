import assert from "node:assert/strict";
import { test } from "node:test";

import { weekNumber } from "../app/calendar/days.js";
import { regionalFormats } from "../app/texts/region.js";

test("dates, clocks and weeks follow the region, also where its language is missing", () => {
  // The language of the texts, whether the user chose it, and the browser's languages.
  for (const [language, isChosen, preferred, text, firstDay] of [
    ["en", false, ["en-US"], "March 4, 2027 at 2:05 PM", 7],
    ["en", false, ["en-GB", "en-US"], "4 March 2027 at 14:05", 1],
    ["en", false, ["sv-SE", "en-US"], "4 mars 2027 kl. 14:05", 1],
    ["nl", false, ["nl", "en-US"], "4 maart 2027 om 14:05", 1],
    ["ja", false, ["ja"], "2027年3月4日 14:05", 7],
    ["en", true, ["nl-NL", "en-US"], "4 March 2027 at 14:05", 1],
    ["en", true, ["zh-CN"], "4 March 2027 at 14:05", 1],
    ["de", true, ["en-US"], "4. März 2027 um 14:05", 1],
    ["en", false, ["he-IL"], "4 March 2027 at 14:05", 7],
    ["en", false, ["en-US@posix", "en-GB"], "4 March 2027 at 14:05", 1],
    ["en", false, [], "March 4, 2027 at 2:05 PM", 7],
  ]) {
    const { tag, ...week } = regionalFormats(language, isChosen, preferred);
    const format = new Intl.DateTimeFormat(tag, { dateStyle: "long", timeStyle: "short", timeZone: "UTC" });
    const shown = format.format(Date.UTC(2027, 2, 4, 14, 5)).replace(/\s/g, " ");
    assert.deepEqual([shown, week.firstDay], [text, firstDay], preferred.join());
  }
});

test("the year is that of the calendar's grid", () => {
  const { tag } = regionalFormats("en", false, ["th-TH"]);
  assert.match(new Date(Date.UTC(2027, 2, 4)).toLocaleDateString(tag), /2027/);
});

test("weeks are numbered as in ISO 8601, also around the new year", () => {
  for (const [day, number] of [
    ["2027-01-03", 53], ["2027-01-04", 1], ["2024-12-30", 1], ["2026-01-01", 1], ["2027-07-04T23:59Z", 26],
  ]) {
    assert.equal(weekNumber(Date.parse(day)), number, day);
  }
});
