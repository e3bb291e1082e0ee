// The entry point: loads the session and the first page, and connects the parts.

import { h, render } from "../vendor/preact.js";
import { openComposer } from "./compose/open.js";
import { describeError } from "./format.js";
import { call, connection, currentSession, loadSession, ownAccountId, retryNow, session } from "./jmap/client.js";
import { listenForChanges } from "./jmap/push.js";
import { hasPendingWrites } from "./mail/cache.js";
import { hasBulkChanges } from "./mail/changes.js";
import { folders, loadFolders, loadQuota, translateFolders } from "./mail/folders.js";
import { openList, refresh, startView, view } from "./mail/view.js";
import { navigate, route } from "./route.js";
import { adoptSettings, recall, remember, settings, updateSettings } from "./settings.js";
import { listenForShortcuts } from "./shortcuts.js";
import { locale, setLocale } from "./texts/index.js";
import { hasUnsavedDialog } from "./ui/dialog.js";
import { App, Starting, loginUrl } from "./views/app.js";

/** Reminders start once the mail has been loaded. */
const REMINDER_DELAY_MS = 10_000;
const MAX_STORED_LANGUAGES = 8;

const root = /** @type {HTMLElement} */ (document.getElementById("app"));

/** @param {string} theme */
function applyTheme(theme) {
  document.documentElement.dataset.theme = theme;
}

/** Loads the folders of the accounts that have none yet. */
function loadNewAccounts() {
  for (const accountId of Object.keys(currentSession().accounts)) {
    if (!folders.value[accountId]) loadFolders(accountId).catch(console.error);
  }
}

/** @param {{language: string, timeZone: string}} wanted */
async function applyLocale(wanted) {
  await setLocale(wanted);
  document.documentElement.lang = locale.language;
}

/** @param {Promise<void>} translated ends when the language of the last visit has been applied */
async function loadFirstPage(translated) {
  await loadSession();
  const accountId = ownAccountId();
  // The Inbox's query of the last visit lets the list load together with the folders, one round trip earlier.
  const lastQuery = recall("inbox");
  if (lastQuery?.accountId === accountId && !location.hash.slice(1)) openList(lastQuery);
  const [stored] = await Promise.all([call("Settings/get", { accountId }), loadFolders(accountId)]);
  adoptSettings(stored.settings);
  await translated;
  await applyLocale(settings.value);
  translateFolders();
  startView();
  const { folder, list } = view.value;
  if (folder?.role === "inbox" && folder.accountId === accountId) remember("inbox", list?.query);
}

function stayUpToDate() {
  loadNewAccounts();
  session.subscribe(loadNewAccounts);
  const browserTimeZone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const browserLanguages = navigator.languages.slice(0, MAX_STORED_LANGUAGES).join();
  if (browserTimeZone !== settings.value.browserTimeZone || browserLanguages !== settings.value.browserLanguages) {
    updateSettings({ browserTimeZone, browserLanguages }).catch(console.warn);
  }
  if (recall("notified") === ownAccountId()) {
    import("./jmap/subscription.js").then(({ subscribe }) => subscribe()).catch(console.warn);
  }
  loadQuota().catch(console.error);
  const remind = () => import("./calendar/reminders.js").then(({ startReminders }) => startReminders());
  setTimeout(() => remind().catch(console.warn), REMINDER_DELAY_MS);
  listenForChanges((changes) => {
    for (const [accountId, states] of Object.entries(changes)) {
      refresh(accountId, states);
      if (states.Quota) loadQuota().catch(console.error);
    }
  });
  // Phones suspend a page in the background, and its stream with it.
  document.addEventListener("visibilitychange", () => {
    if (document.hidden) return;
    retryNow();
    refresh(view.value.accountId);
  });
  // Back must not show the mail of a user who has signed out since.
  addEventListener("pageshow", ({ persisted }) => persisted && location.reload());
  addEventListener("beforeunload", (event) => {
    const isWriting = connection.value !== "signedOut" && (hasPendingWrites() || hasBulkChanges());
    if (isWriting || hasUnsavedDialog()) event.preventDefault();
  });
}

function openMailto() {
  const { mailto, ...rest } = route.value;
  if (!mailto?.toLowerCase().startsWith("mailto:")) return;
  navigate(rest, { replace: true });
  void openComposer({ mode: "mailto", url: mailto });
}

async function start() {
  applyTheme(recall("theme") ?? "system");
  settings.subscribe(({ theme, language }) => {
    applyTheme(theme);
    remember("theme", theme);
    remember("language", language);
  });
  addEventListener("online", retryNow);
  // With a draft or a filled form on the page, a banner offers to sign in again in another tab instead.
  connection.subscribe((state) => {
    if (state !== "signedOut" || document.querySelector(".composer") || hasUnsavedDialog()) return;
    location.replace(loginUrl());
  });
  render(h(Starting, null), root);
  // During an outage the settings do not load, and the page must say so in the user's language.
  const translated = applyLocale({ language: String(recall("language") ?? ""), timeZone: "" })
    .then(() => render(h(Starting, null), root));
  await loadFirstPage(translated).finally(() => translated);
  render(h(App, null), root);
  listenForShortcuts();
  stayUpToDate();
  openMailto();
  route.subscribe(openMailto);
}

start().catch((error) => render(h(Starting, { problem: describeError(error) }), root));
