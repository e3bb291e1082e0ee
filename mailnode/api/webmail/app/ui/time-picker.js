// Asks for a time in the future, in the user's time zone.

import { h } from "../../vendor/preact.js";
import { fullDate } from "../format.js";
import { t } from "../texts/index.js";
import { fromWallTime, toUtcDate, toWallTime } from "../time.js";
import { openDialog } from "./dialog.js";

const MORNING_HOUR = 8;
const YEAR_SECONDS = 366 * 24 * 60 * 60;

/**
 * @param {string} action the title and the button
 * @returns {Promise<string | undefined>} a UTCDate
 */
export function pickTime(action, maxSeconds = 10 * YEAR_SECONDS) {
  const after = (/** @type {number} */ seconds) => toWallTime(new Date(Date.now() + seconds * 1000));
  const now = after(0);
  const atHour = (/** @type {number} */ hour) => new Date(new Date(now).setUTCHours(hour, 0, 0, 0));
  const presets = /** @type {const} */ ([
    ["time.later", atHour(now.getUTCHours() + 3)],
    ["time.tomorrow", atHour(24 + MORNING_HOUR)],
    ["time.monday", atHour(24 * (8 - (now.getUTCDay() || 7)) + MORNING_HOUR)],
  ]);
  const instant = (/** @type {Date} */ wall) => toUtcDate(fromWallTime(wall));
  const [min, max, value] = [after(60), after(maxSeconds), presets[1][1]].map((at) => at.toISOString().slice(0, 16));
  return openDialog(action, (close) => {
    const onSubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      close(instant(new Date(`${/** @type {HTMLFormElement} */ (event.target).time.value}Z`)));
    };
    return h("form", { class: "form", onSubmit },
      h("div", null, presets.map(([name, wall], index) =>
        h("button", { type: "button", class: "menu-item", autofocus: index === 0, onClick: () => close(instant(wall)) },
          h("span", { class: "spacer truncate" }, t(name)),
          h("span", { class: "muted" }, fullDate(instant(wall)))))),
      h("div", { class: "field" },
        h("label", { for: "time" }, t("time.other")),
        h("input", { id: "time", class: "input", type: "datetime-local", required: true, min, max, value })),
      h("div", { class: "dialog-actions" }, h("button", { type: "submit", class: "button primary" }, action)));
  });
}
