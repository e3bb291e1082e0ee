// Banners: outages that the support desk has announced, the out-of-office reply, scheduled mail, older mail that a
// migration is still copying, and a second factor that the user must enrol.

import { useEffect, useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { fullDate } from "../format.js";
import { call, checkSet, connection, ownAccountId, request, resultOf } from "../jmap/client.js";
import { action } from "../safety/message-body.js";
import { recall, remember } from "../settings.js";
import { Store, useStore } from "../store.js";
import { isolated } from "../texts/direction.js";
import { locale, t } from "../texts/index.js";
import { Icon } from "../ui/icon.js";
import { showError } from "../ui/toast.js";

const POLL_MILLISECONDS = 120_000;

/** @typedef {"receiving" | "sending" | "reading" | "web"} Component */
/** @typedef {{components: Component[] | null, start: string, end: string | null, update: string}} Parts */
/** @typedef {{id: string, title: string, text: string, parts?: Parts}} Notice an older operator sends no parts */
/** @typedef {{copied: number, total: number, copiedBackTo: string | null}} Migration */

const status = new Store({ isAway: false, scheduled: /** @type {import("../compose/types.js").Submission[]} */ ([]) });

/** Reads whether the out-of-office reply is on, and what is scheduled. */
export async function loadStatus() {
  const accountId = ownAccountId();
  const [{ list: [{ isEnabled, fromDate, toDate }] }, , pending] = await request([
    ["VacationResponse/get", { accountId }],
    ["EmailSubmission/query", { accountId, filter: { undoStatus: "pending" } }],
    ["EmailSubmission/get", { accountId, "#ids": resultOf(1, "EmailSubmission/query", "/ids") }],
  ]);
  status.set({
    isAway: isEnabled && !(Date.parse(fromDate) > Date.now() || Date.parse(toDate) <= Date.now()),
    scheduled: pending.list.filter((/** @type {any} */ { envelope }) => envelope.mailFrom.parameters?.HOLDUNTIL),
  });
}

/** The submissions that wait for the time that the user chose. */
export function scheduledMail() {
  return status.value.scheduled.filter(({ sendAt }) => Date.parse(sendAt) > Date.now());
}

function Status() {
  const { isAway, scheduled } = useStore(status);
  const update = { singleton: { isEnabled: false } };
  const end = () =>
    call("VacationResponse/set", { accountId: ownAccountId(), update }).then(checkSet).then(loadStatus, showError);
  const show = () =>
    import("../compose/scheduled.js").then(({ showScheduled }) => showScheduled(scheduled)).then(loadStatus, showError);
  const count = scheduled.length;
  return h(Fragment, null,
    isAway && h("p", null, h(Icon, { name: "reply" }), t("away.on"), action(t("away.end"), end)),
    count > 0 &&
      h("p", null, h(Icon, { name: "clock" }), t("scheduled.count", { count }), action(t("scheduled.show"), show)));
}

/** @param {{migration: Migration}} props */
function OlderMail({ migration: { copied, total, copiedBackTo } }) {
  const since = copiedBackTo ? ` ${t("migration.since", { date: fullDate(copiedBackTo) })}` : "";
  return h("p", null, h(Icon, { name: "clock" }), h("span", null, t("migration.progress", { copied, total }) + since));
}

/** @param {{deadline: string}} props */
function Enrolment({ deadline }) {
  return h("p", null,
    h(Icon, { name: "warning" }),
    h("span", null, t("enrolment.deadline", { date: fullDate(deadline) })),
    h("a", { class: "link-button", href: "/account/security/required" }, t("enrolment.start")));
}

/**
 * What the desk has generated is written in the user's language and time zone. What staff wrote stays as it is.
 * @param {Notice} notice
 */
function localised({ id, title, text, parts }) {
  if (!parts) return { id, title, text };
  const [start, end] = [fullDate(parts.start), parts.end && fullDate(parts.end)];
  const names = parts.components?.map((component) => t(`notice.${component}`));
  return {
    id,
    title: names ? t("notice.problems", { components: new Intl.ListFormat(locale.language).format(names) }) : title,
    text: `${end ? t("notice.maintenance", { start, end }) : t("notice.since", { start })} ${isolated(parts.update)}`,
  };
}

export function Notices() {
  const [deadline, setDeadline] = useState(/** @type {string | null} */ (null));
  const [migration, setMigration] = useState(/** @type {Migration | null} */ (null));
  const [notices, setNotices] = useState(/** @type {Notice[]} */ ([]));
  const [dismissed, setDismissed] = useState(/** @type {string[]} */ (recall("notices") ?? []));
  useEffect(() => {
    const load = () => {
      if (document.hidden || connection.value !== "online") return;
      call("Notice/get", { accountId: ownAccountId() }).then((result) => {
        setNotices(result.list);
        setMigration(result.migration);
        setDeadline(result.enrolBy);
      }, console.warn);
      loadStatus().catch(console.warn);
    };
    load();
    const timer = setInterval(load, POLL_MILLISECONDS);
    return () => clearInterval(timer);
  }, []);
  /** @param {string} id */
  const dismiss = (id) => {
    const ids = notices.map((notice) => notice.id).filter((other) => other === id || dismissed.includes(other));
    remember("notices", ids);
    setDismissed(ids);
  };
  return h(Fragment, null, h(Status, null), migration && h(OlderMail, { migration }),
    deadline && h(Enrolment, { deadline }),
    notices.filter(({ id }) => !dismissed.includes(id)).map(localised).map(({ id, title, text }) =>
    h("p", { key: id },
      h(Icon, { name: "warning" }),
      h("span", null, h("strong", null, h("bdi", null, title)), " · ", text),
      h("button", { type: "button", class: "link-button", onClick: () => dismiss(id) }, t("notice.dismiss")))));
}
