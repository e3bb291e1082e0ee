// The way into the composer. The rest of it is loaded when it is first needed.

/** @import { ComponentChildren } from "../../vendor/preact.js" */
/** @import { ComposeRequest } from "./types.js" */

import { useEffect, useLayoutEffect, useRef } from "../../vendor/hooks.js";
import { h, render } from "../../vendor/preact.js";
import { session } from "../jmap/client.js";
import { Store, useStore } from "../store.js";
import { t } from "../texts/index.js";
import { showError, toast } from "../ui/toast.js";
import { readBackup } from "./backup.js";

/** The composer, if one is open, and the email that it answers. */
export const composerWindow = new Store(/** @type {{view: ComponentChildren, answers?: string} | null} */ (null));

/** The composer is a tree of its own, so that it keeps its state when it moves into or out of a conversation. */
const container = document.createElement("div");
/** @type {{element: Element | null, ids: string[]} | null} */
let slot = null;

function place() {
  const parent = (slot?.ids.includes(composerWindow.value?.answers ?? "") && slot.element) || document.body;
  if (container.parentNode !== parent) parent.append(container);
}

composerWindow.subscribe((open) => {
  place();
  render(open?.view, container);
  if (container.parentNode !== document.body) container.scrollIntoView({ block: "nearest" });
});

/**
 * The place below a conversation for a reply to one of its emails.
 * @param {{ids: string[]}} props
 */
export function ReplySlot({ ids }) {
  const ref = useRef(/** @type {HTMLDivElement | null} */ (null));
  useLayoutEffect(() => {
    slot = { element: ref.current, ids };
    place();
  });
  useLayoutEffect(() => () => {
    slot = null;
    place();
  }, []);
  return h("div", { ref, class: "reply-slot" });
}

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

/** Render it once. It reopens text that was not saved when the page was left. */
export function ComposerHost() {
  const isSignedIn = useStore(session) !== null;
  useEffect(() => {
    const draft = isSignedIn ? readBackup() : null;
    if (draft) openComposer({ mode: "resume", draft });
    if (isSignedIn) setTimeout(load, PRELOAD_DELAY_MS);
  }, [isSignedIn]);
  return null;
}
