// Hides mail until a time, at which the server returns it to the Inbox.

import { call } from "../jmap/client.js";
import { t } from "../texts/index.js";
import { pickTime } from "../ui/time-picker.js";
import { resolve } from "./changes.js";
import { moveTo } from "./commands.js";
import { requireFolder } from "./folders.js";

/** @param {import("./changes.js").Target} target */
export async function snooze(target) {
  const until = await pickTime(t("command.snooze"));
  if (!until) return;
  const folder = await requireFolder("Snoozed");
  const timed = new Set();
  // The times come first, also for a reply that arrives meanwhile: mail without one would stay hidden.
  for (;;) {
    const emailIds = (await resolve(target, {})).map(({ id }) => id).filter((id) => !timed.has(id));
    if (emailIds.length === 0) break;
    await call("Snooze/set", { accountId: target.accountId, emailIds, until });
    for (const id of emailIds) timed.add(id);
  }
  await moveTo(target, folder);
}
