// The user's preferences. The server stores them, so that they follow the user from browser to browser.

import { call, ownAccountId } from "./jmap/client.js";
import { Store } from "./store.js";

/**
 * @typedef {object} Settings
 * @property {"system" | "light" | "dark"} theme
 * @property {boolean} conversations whether the list groups messages by thread
 * @property {boolean} compactList whether rows are lower, without a preview
 * @property {boolean} shortcuts whether single keys run commands
 * @property {boolean} openNext whether the next conversation opens when one leaves the list
 * @property {boolean} plainText whether new messages start without formatting
 * @property {boolean} mailReminders whether the server also sends the calendar's reminders by mail
 * @property {string} language empty for that of the browser
 * @property {string} timeZone empty for that of the browser
 * @property {string} browserTimeZone at the last visit, for the account pages, which cannot find it out
 * @property {string} browserLanguages at the last visit, separated by commas, for the service's mail
 * @property {number} undoSendSeconds 0 sends at once
 * @property {{keyword: string, name?: string, color?: string}[]} labels in the order in which they are listed
 * @property {string[]} imageSenders addresses whose remote images load without a question
 */

/** @type {Settings} */
const DEFAULTS = {
  theme: "system", conversations: true, shortcuts: true, openNext: true, plainText: false, language: "", timeZone: "",
  browserTimeZone: "UTC", undoSendSeconds: 10, imageSenders: [], mailReminders: false, compactList: false,
  browserLanguages: "", labels: [1, 2, 3, 4, 5].map((number) => ({ keyword: `$label${number}` })),
};

export const settings = new Store(DEFAULTS);

/**
 * Adopts stored settings. The server does not check them, so a value of the wrong type gets its default.
 * @param {Record<string, unknown> | null} stored
 */
export function adoptSettings(stored) {
  const valid = Object.entries(DEFAULTS).map(([key, fallback]) => {
    const value = stored?.[key];
    return [key, value?.constructor === fallback.constructor ? value : fallback];
  });
  settings.set(/** @type {Settings} */ (Object.fromEntries(valid)));
}

/** @type {Promise<unknown>} */
let saving = Promise.resolve();

/**
 * Applies changes at once and stores them, without overwriting what another browser has changed.
 * @param {Partial<Settings>} changes
 * @returns {Promise<void>}
 */
export function updateSettings(changes) {
  settings.set({ ...settings.value, ...changes });
  const saved = saving.then(async () => {
    const accountId = ownAccountId();
    const stored = await call("Settings/get", { accountId });
    await call("Settings/set", { accountId, settings: { ...stored.settings, ...changes } });
  });
  saving = saved.catch(() => {});
  return saved;
}

/**
 * Keeps a value in this browser only. It must be dispensable: storage may be full or turned off.
 * @param {string} key
 * @param {unknown} value
 */
export function remember(key, value) {
  try {
    localStorage.setItem(`webmail.${key}`, JSON.stringify(value));
  } catch (error) {
    console.warn(error);
  }
}

/**
 * @param {string} key
 * @returns {any} the remembered value, or null
 */
export function recall(key) {
  try {
    return JSON.parse(localStorage.getItem(`webmail.${key}`) ?? "null");
  } catch {
    return null;
  }
}
