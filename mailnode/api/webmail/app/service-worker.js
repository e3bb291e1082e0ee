// Shows notifications of new mail and of reminders. It caches nothing, so no mail stays on the device.

/** The project's types are those of a page. */
const worker = /** @type {any} */ (self);
/** The page passes the translated texts in this script's URL. */
const texts = new URLSearchParams(location.search);
const TIMEOUT_MS = 10_000;
/** A subject whose first letter after prefixes and tags is Arabic or Hebrew. A worker cannot import mail/subject.js. */
const RIGHT_TO_LEFT = /^(?:[a-z]{1,6} ?: *|\[[^\]]*\] *)*\P{L}*[\p{sc=Arabic}\p{sc=Hebrew}]/iu;
const icon = "/mail/icon.png";

/**
 * @param {string} name
 * @param {object} args
 * @returns {Promise<any>}
 */
async function call(name, args) {
  const using = ["urn:ietf:params:jmap:core", "urn:ietf:params:jmap:mail", "https://quorumail.io/jmap/webmail"];
  const response = await fetch("/jmap/api", {
    method: "POST",
    headers: { "Content-Type": "application/json", "X-Requested-With": "quorumail" },
    body: JSON.stringify({ using, methodCalls: [[name, args, "0"]] }),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  return (await response.json()).methodResponses[0][1];
}

/**
 * A push holds no content, so this fetches it.
 * @param {string} accountId
 */
async function newestEmail(accountId) {
  const { ids: [inMailbox] } = await call("Mailbox/query", { accountId, filter: { role: "inbox" } });
  const { ids } = await call("Email/query", { accountId, filter: { inMailbox }, limit: 1 });
  return (await call("Email/get", { accountId, ids, properties: ["from", "subject", "threadId", "keywords"] })).list[0];
}

/** @param {{start: number, isAllDay: boolean}} when */
function formatStart({ start, isAllDay }) {
  const timeZone = isAllDay ? "UTC" : texts.get("timeZone") || undefined;
  const timeStyle = isAllDay ? undefined : "short";
  return new Date(start * 1000).toLocaleString(texts.get("locale") ?? [], { dateStyle: "full", timeStyle, timeZone });
}

/** @param {{accountId: string, id: string}} message */
async function remind({ accountId, id }) {
  const { list = [] } = await call("Reminder/get", { accountId }).catch(() => ({}));
  const event = list.find((/** @type {{id: string}} */ each) => each.id === id);
  const body = event ? `${formatStart(event.when)}\n${event.location}`.trim() : "";
  const options = { icon, body, tag: id, data: { app: "calendar" }, requireInteraction: true };
  return worker.registration.showNotification(event?.title || texts.get("reminder"), options);
}

/** @param {{pushSubscriptionId?: string, verificationCode?: string, changed?: object}} message */
async function notify({ pushSubscriptionId, verificationCode, changed = {} }) {
  if (pushSubscriptionId) {
    const { updated } = await call("PushSubscription/set", { update: { [pushSubscriptionId]: { verificationCode } } });
    return updated && worker.registration.showNotification(texts.get("enabled"), { icon, tag: "mail" });
  }
  const email = await newestEmail(Object.keys(changed)[0]).catch(() => null);
  const title = email?.from?.[0]?.name || email?.from?.[0]?.email || texts.get("arrived");
  // Browsers end a subscription whose pushes show nothing.
  const silent = Boolean(email?.keywords.$seen);
  const body = email?.subject ?? "";
  const dir = RIGHT_TO_LEFT.test(body) ? "rtl" : "auto";
  const options = { icon, body, dir, tag: email?.id ?? "mail", data: email?.threadId, silent };
  return worker.registration.showNotification(title, options);
}

worker.oninstall = () => worker.skipWaiting();
worker.onpush = (/** @type {any} */ event) => {
  const message = event.data.json();
  event.waitUntil(message["@type"] === "Reminder" ? remind(message) : notify(message));
};
worker.onnotificationclick = (/** @type {any} */ event) => {
  const { data } = event.notification;
  const route = typeof data === "string" ? { thread: data } : data;
  event.notification.close();
  event.waitUntil(worker.clients.openWindow(route ? `/mail/#${new URLSearchParams(route)}` : "/mail/"));
};
