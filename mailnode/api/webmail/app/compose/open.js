// The way into the composer. The rest of it is loaded when it is first needed.

/** @import { ComponentChildren } from "../../vendor/preact.js" */
/** @import { ComposeRequest } from "./types.js" */

import { useEffect } from "../../vendor/hooks.js";
import { session } from "../jmap/client.js";
import { Store, useStore } from "../store.js";
import { t } from "../texts/index.js";
import { showError, toast } from "../ui/toast.js";
import { readBackup } from "./backup.js";

/** The rendered composer, if one is open. */
export const composerWindow = new Store(/** @type {ComponentChildren} */ (null));

/** Loaded this long after the start at the latest, so that writing works during an outage and after an upgrade. */
const PRELOAD_DELAY_MS = 15_000;

let failedLoads = 0;

/** Browsers remember a failed import, so each further attempt uses another URL. */
function load() {
  /** @type {Promise<typeof import("./window.js")>} */
  const module = failedLoads === 0 ? import("./window.js") : import(`./window.js?attempt=${failedLoads}`);
  return module.catch(() => void failedLoads++);
}

/**
 * Opens the composer. A draft that is open already is saved and closed first.
 * @param {ComposeRequest} request
 */
export async function openComposer(request) {
  const module = await load();
  if (module) await module.open(request).catch(showError);
  else toast(t("compose.loadFailed"), { error: true, key: "error" });
}

/** Render it once. It also reopens text that was not saved when the page was left. */
export function ComposerHost() {
  const isSignedIn = useStore(session) !== null;
  useEffect(() => {
    const draft = isSignedIn ? readBackup() : null;
    if (draft) openComposer({ mode: "resume", draft });
    if (isSignedIn) setTimeout(load, PRELOAD_DELAY_MS);
  }, [isSignedIn]);
  return useStore(composerWindow);
}
