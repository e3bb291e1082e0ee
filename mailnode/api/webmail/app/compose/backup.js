// Keeps unsaved text in the tab, so that it survives a reload and signing in again. It is gone when the tab closes.

/** @import { Draft } from "./types.js" */

import { currentSession } from "../jmap/client.js";

const KEY = "quorumail.unsaved-draft";

/** @param {Draft | null} draft null once the server has everything */
export function writeBackup(draft) {
  try {
    sessionStorage.removeItem(KEY);
    if (draft) sessionStorage.setItem(KEY, JSON.stringify({ username: currentSession().username, draft }));
  } catch {
    // Storage is full or turned off. The warning before leaving the page remains.
  }
}

/**
 * Another user's text is removed.
 * @returns {Draft | null}
 */
export function readBackup() {
  try {
    const backup = JSON.parse(sessionStorage.getItem(KEY) ?? "null");
    if (backup?.username === currentSession().username) return backup.draft;
    sessionStorage.removeItem(KEY);
  } catch {
    // As if there were none.
  }
  return null;
}
