// The calendars and address books, and the calls that read and change them.

/** @import { Arguments } from "../jmap/types.js" */
/** @import { Collection, Role } from "./types.js" */

import { useEffect, useState } from "../../vendor/hooks.js";
import { describeError } from "../format.js";
import { JmapError, call, ownAccountId } from "../jmap/client.js";
import { Store } from "../store.js";
import { isolated } from "../texts/direction.js";
import { locale, t } from "../texts/index.js";
import { confirmAction } from "../ui/dialog.js";
import { merge } from "./merge.js";

/** @type {Role[]} */
export const ROLES = ["Reader", "Contributor", "Editor", "Manager"];
const MAX_SAVES = 5;
const COLORS = ["#3568d4", "#1f8a5b", "#c2571a", "#8a4fd0", "#12839a", "#c23a6b", "#8f7410"];

/** Null until they are loaded. A new value also means that items may have changed. */
export const collections = new Store(/** @type {Collection[] | null} */ (null));
/** Shared with a list or the organisation, and removed by the user from their own list. */
export const hiddenCollections = new Store(/** @type {Collection[]} */ ([]));

/**
 * @param {string} method
 * @param {Arguments} [args]
 */
export function read(method, args = {}) {
  return call(method, { accountId: ownAccountId(), ...args });
}

/** The argument that tells the server the user's time zone. */
export function zone() {
  return { timeZone: locale.timeZone ?? Intl.DateTimeFormat().resolvedOptions().timeZone };
}

export async function loadCollections() {
  const { list, hidden } = await read("Collection/get");
  if (JSON.stringify(hidden) !== JSON.stringify(hiddenCollections.value)) hiddenCollections.set(hidden);
  if (JSON.stringify(list) !== JSON.stringify(collections.value)) collections.set(list);
}

/**
 * Makes a change once: a repetition could create a second event.
 * @param {string} method
 * @param {Arguments} args
 */
export async function write(method, args) {
  try {
    return await call(method, { accountId: ownAccountId(), ...args }, { retry: false });
  } finally {
    loadCollections().catch(console.warn);
  }
}

/** @typedef {{etag?: string, fields: object}} Version */

/**
 * Saves the changes of a form, also if the item was changed elsewhere since. Returns false if that would replace the
 * other change, and the user chooses not to.
 * @param {Version} original what the form started with
 * @param {Arguments} changes
 * @param {() => Promise<Version>} load returns the current version
 * @param {(change: Version) => Promise<unknown>} save
 */
export async function saveMerged(original, changes, load, save) {
  let change = { etag: original.etag, fields: changes };
  for (let attempt = 1; ; attempt++) {
    try {
      await save(change);
      return true;
    } catch (error) {
      if (!(error instanceof JmapError) || error.type !== "stateMismatch" || attempt === MAX_SAVES) throw error;
    }
    const current = await load();
    const { fields, overwrites } = merge(original.fields, changes, current.fields);
    const question = { title: t("merge.title"), text: t("merge.text"), action: t("merge.save") };
    if (overwrites && !await confirmAction({ ...question, cancel: t("unsaved.keep") })) return false;
    change = { etag: current.etag, fields };
  }
}

/** @param {unknown} error */
export function explain(error) {
  if (!(error instanceof JmapError)) return describeError(error);
  if (error.type === "form") return error.message;
  return error.type === "stateMismatch" ? t("calendar.conflict") : describeError(error);
}

/**
 * Loads again whenever a dependency changes, and keeps the last result meanwhile.
 * @template T
 * @param {() => Promise<T>} load
 * @param {unknown[]} dependencies
 * @returns {{value?: T, error?: string}}
 */
export function useQuery(load, dependencies) {
  const [result, setResult] = useState(/** @type {{value?: T, error?: string}} */ ({}));
  useEffect(() => {
    let isCurrent = true;
    load().then((value) => ({ value }), (error) => ({ error: explain(error) }))
      .then((loaded) => isCurrent && setResult(loaded));
    return () => void (isCurrent = false);
  }, dependencies);
  return result;
}

/** Runs a form's action, one at a time, and keeps its error. */
export function useAction() {
  const [state, setState] = useState({ isBusy: false, error: "" });
  const run = async (/** @type {() => Promise<unknown>} */ action) => {
    if (state.isBusy) return;
    setState({ isBusy: true, error: "" });
    const error = await action().then(() => "", explain);
    setState({ isBusy: false, error });
  };
  return { ...state, run };
}

/**
 * @param {Collection | undefined} collection
 * @param {Role} role
 */
export function allows(collection, role) {
  return collection !== undefined && ROLES.indexOf(collection.role) >= ROLES.indexOf(role);
}

/** @param {string} id */
export function collectionOf(id) {
  return collections.value?.find((each) => each.id === id);
}

/** @param {Collection} collection */
export function labelOf({ name, kind, isDefault, isOwn, owner }) {
  const own = isDefault && ["Calendar", "Contacts"].includes(name) ? t(`${kind}.title`) : name;
  return isOwn ? own : `${isolated(own)} (${isolated(owner.name || owner.email)})`;
}

/** @param {Collection | undefined} collection */
export function colorOf(collection) {
  const position = collections.value?.filter(({ kind }) => kind === "calendar").findIndex((one) => one === collection);
  return /^#[0-9a-f]{6}/i.exec(collection?.color ?? "")?.[0] ?? COLORS[Math.max(position ?? 0, 0) % COLORS.length];
}

/**
 * The fields that differ, so that the server leaves everything else as another app wrote it.
 * @template {object} T
 * @param {T} before
 * @param {T} after
 */
export function changedFields(before, after) {
  const text = (/** @type {T} */ fields, /** @type {string} */ name) =>
    JSON.stringify(fields[/** @type {keyof T} */ (name)]);
  return Object.fromEntries(Object.entries(after).filter(([name]) => text(before, name) !== text(after, name)));
}
