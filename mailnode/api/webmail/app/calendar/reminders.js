// Shows the reminders of the user's own events while webmail is open.

/** @import { Occurrence } from "./types.js" */

import { recall, remember } from "../settings.js";
import { t } from "../texts/index.js";
import { showError, toast } from "../ui/toast.js";
import { formatWhen, periodOf, whenOf } from "./clock.js";
import { collections, loadCollections, read, zone } from "./data.js";

const CHECK_INTERVAL_MS = 20_000;
const RELOAD_INTERVAL_SECONDS = 300;
/** A reminder that is longer before its event is not shown. */
const HORIZON_SECONDS = 8 * 86_400;

export function startReminders() {
  let [events, loadedAt] = [/** @type {Occurrence[]} */ ([]), 0];
  const check = async () => {
    const now = Math.floor(Date.now() / 1000);
    if (now - loadedAt >= RELOAD_INTERVAL_SECONDS) {
      loadedAt = now;
      await loadCollections();
      loadedAt = now;
      const ids = collections.value?.filter(({ isOwn, kind }) => isOwn && kind === "calendar").map(({ id }) => id);
      events = (await read("Event/query", { ids, start: now, end: now + HORIZON_SECONDS, ...zone() })).list;
    }
    /** @type {string[]} those that this browser has shown */
    const shown = recall("reminded") ?? [];
    const due = events.filter(({ isCancelled, answer }) => !isCancelled && answer !== "DECLINED").flatMap((event) => {
      const { start, end } = whenOf(periodOf(event.when), false);
      const last = Math.min(...event.reminders.filter((minutes) => start - minutes * 60 <= now));
      const isDue = last < Infinity && now < Math.max(end, start + 60);
      return isDue ? [{ event, key: `${event.name} ${start} ${last}` }] : [];
    });
    for (const { event } of due.filter(({ key }) => !shown.includes(key))) {
      const run = () => import("./details.js").then(({ showEvent }) => showEvent(event)).catch(showError);
      const text = `${event.title || t("calendar.untitled")}, ${formatWhen(event.when)}`;
      toast(text, { seconds: Infinity, key: event.name, action: { label: t("calendar.open"), run } });
    }
    remember("reminded", due.map(({ key }) => key));
  };
  collections.subscribe(() => (loadedAt = 0));
  const tick = () => check().catch(console.warn).finally(() => setTimeout(tick, CHECK_INTERVAL_MS));
  void tick();
}
