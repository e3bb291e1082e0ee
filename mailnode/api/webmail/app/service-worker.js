// Shows notifications of new mail. It caches nothing, so no mail stays on the device.

/** The project's types are those of a page. */
const worker = /** @type {any} */ (self);
/** The page passes the translated texts in this script's URL. */
const texts = new URLSearchParams(location.search);
const TIMEOUT_MS = 10_000;

/**
 * @param {string} name
 * @param {object} args
 * @returns {Promise<any>}
 */
async function call(name, args) {
  const using = ["urn:ietf:params:jmap:core", "urn:ietf:params:jmap:mail"];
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

/** @param {{pushSubscriptionId?: string, verificationCode?: string, changed?: object}} message */
async function notify({ pushSubscriptionId, verificationCode, changed = {} }) {
  const icon = "/mail/icon.png";
  if (pushSubscriptionId) {
    const { updated } = await call("PushSubscription/set", { update: { [pushSubscriptionId]: { verificationCode } } });
    return updated && worker.registration.showNotification(texts.get("enabled"), { icon, tag: "mail" });
  }
  const email = await newestEmail(Object.keys(changed)[0]).catch(() => null);
  const title = email?.from?.[0]?.name || email?.from?.[0]?.email || texts.get("arrived");
  // Browsers end a subscription whose pushes show nothing.
  const silent = Boolean(email?.keywords.$seen);
  const options = { icon, body: email?.subject ?? "", tag: email?.id ?? "mail", data: email?.threadId, silent };
  return worker.registration.showNotification(title, options);
}

worker.oninstall = () => worker.skipWaiting();
worker.onpush = (/** @type {any} */ event) => event.waitUntil(notify(event.data.json()));
worker.onnotificationclick = (/** @type {any} */ event) => {
  const thread = event.notification.data;
  event.notification.close();
  event.waitUntil(worker.clients.openWindow(thread ? `/mail/#${new URLSearchParams({ thread })}` : "/mail/"));
};
