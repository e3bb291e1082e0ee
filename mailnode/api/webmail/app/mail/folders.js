// The folders (JMAP Mailboxes) of each account, and the quota.

/** @import { Arguments, EmailState, Id, Mailbox, Quota } from "../jmap/types.js" */

import { JmapError, QUOTA, call, checkSet, currentSession, loadSession, ownAccountId } from "../jmap/client.js";
import { Store } from "../store.js";
import { locale, t } from "../texts/index.js";

/** In the order in which they are listed. */
const ROLES = /** @type {const} */ (["inbox", "drafts", "sent", "archive", "junk", "trash"]);

/** Top-level folders that are known by their names, in every language. */
const NAMED = /** @type {const} */ (["Snoozed", "Templates"]);

/** @typedef {typeof ROLES[number]} Role */
/**
 * @typedef {object} Placement
 * @property {Id} accountId
 * @property {Role | null} role
 * @property {string} label the name to show
 * @property {string} path the labels from the top down
 * @property {Id[]} ancestors from the top down
 * @property {boolean} hasChildren
 */
/** @typedef {Omit<Mailbox, "role"> & Placement} Folder */

/** Each account's folders, depth first in the order in which they are listed. */
export const folders = new Store(/** @type {Record<Id, Folder[] | undefined>} */ ({}));
/** The storage quota of the user's own account, if it has one. */
export const quota = new Store(/** @type {Quota | null} */ (null));

/** @type {Map<Id, {state?: string, loading?: Promise<void>, outdated?: boolean}>} */
const progress = new Map();
/** @type {Intl.Collator | undefined} */
let collator;

/**
 * @param {Id} accountId
 * @param {Mailbox[]} mailboxes
 * @returns {Folder[]}
 */
function arrange(accountId, mailboxes) {
  /** @type {Map<Id | null, Mailbox[]>} */
  const children = new Map();
  /** @param {Mailbox} mailbox */
  const rank = ({ role }) => (ROLES.findIndex((known) => known === role) + 1 || ROLES.length + 1);
  /** @type {(a: Mailbox, b: Mailbox) => number} */
  const byName = (a, b) => (collator ??= new Intl.Collator(locale.tag, { numeric: true })).compare(a.name, b.name);
  for (const mailbox of mailboxes.toSorted((a, b) => rank(a) - rank(b) || byName(a, b))) {
    const siblings = children.get(mailbox.parentId) ?? [];
    siblings.push(mailbox);
    children.set(mailbox.parentId, siblings);
  }
  /** @type {(parent: Folder | null) => Folder[]} */
  const childrenOf = (parent) =>
    (children.get(parent?.id ?? null) ?? []).map((mailbox) => {
      const role = ROLES.find((known) => known === mailbox.role) ?? null;
      const known = role ?? NAMED.find((name) => !parent && name === mailbox.name);
      const label = known ? t(`folder.${known}`) : mailbox.name;
      const path = parent ? `${parent.path}/${label}` : label;
      const ancestors = parent ? [...parent.ancestors, parent.id] : [];
      return { ...mailbox, accountId, role, label, path, ancestors, hasChildren: children.has(mailbox.id) };
    });
  const arranged = [];
  const pending = childrenOf(null).reverse();
  for (let folder; (folder = pending.pop()); ) {
    arranged.push(folder);
    pending.push(...childrenOf(folder).reverse());
  }
  return arranged;
}

/**
 * Fetches an account's folders. Calls during a fetch share one further fetch.
 * @param {Id} accountId
 * @param {string} [state] the server's current state, if known; nothing is fetched if the folders already have it
 * @returns {Promise<void>}
 */
export async function loadFolders(accountId, state) {
  const account = progress.get(accountId) ?? {};
  progress.set(accountId, account);
  if (state && state === account.state && !account.loading) return;
  account.outdated = true;
  const load = async () => {
    while (account.outdated) {
      account.outdated = false;
      const response = await call("Mailbox/get", { accountId }, { provisional: true });
      account.state = response.state;
      folders.set({ ...folders.value, [accountId]: arrange(accountId, response.list) });
    }
  };
  account.loading ??= load()
    .catch((error) => {
      // The owner has stopped sharing.
      if (error instanceof JmapError && error.type === "accountNotFound") return loadSession();
      throw error;
    })
    .finally(() => (account.loading = undefined));
  await account.loading;
}

export async function loadQuota() {
  if (!currentSession().capabilities[QUOTA]) return;
  /** @type {{list: Quota[]}} */
  const { list } = await call("Quota/get", { accountId: ownAccountId() });
  quota.set(list.find(({ resourceType }) => resourceType === "octets") ?? null);
}

/** @param {Id} accountId */
export function foldersOf(accountId) {
  return folders.value[accountId] ?? [];
}

/**
 * @param {Id} accountId
 * @param {Role} role
 */
export function folderWithRole(accountId, role) {
  return foldersOf(accountId).find((folder) => folder.role === role);
}

/**
 * The folders that an email is in.
 * @param {Id} accountId
 * @param {EmailState} email
 */
export function foldersOfEmail(accountId, email) {
  return foldersOf(accountId).filter(({ id }) => email.mailboxIds[id]);
}

/**
 * The ids of Trash and Junk, whose mail is left out of conversations and searches.
 * @param {Id} accountId
 */
export function discardedFolderIds(accountId) {
  return foldersOf(accountId).filter(({ role }) => role === "trash" || role === "junk").map(({ id }) => id);
}

/**
 * Whether `parent` may become the parent of `folder`.
 * @param {Folder} parent
 * @param {Folder | undefined} folder undefined for a new one
 */
export function mayContain(parent, folder) {
  const isInside = folder && (parent.id === folder.id || parent.ancestors.includes(folder.id));
  return parent.myRights.mayCreateChild && !isInside;
}

/**
 * Calls Mailbox/set, and fetches the result.
 * @param {Id} accountId
 * @param {Arguments} changes
 */
export async function changeFolders(accountId, changes) {
  checkSet(await call("Mailbox/set", { accountId, ...changes }, { retry: false }));
  await loadFolders(accountId);
}

/** Labels the loaded folders in the current language. */
export function translateFolders() {
  collator = undefined;
  folders.set(Object.fromEntries(Object.keys(folders.value).map((id) => [id, arrange(id, foldersOf(id))])));
}

/** @param {typeof NAMED[number]} name */
export function namedFolder(name) {
  return foldersOf(ownAccountId()).find((folder) => folder.name === name && !folder.parentId);
}

/**
 * Creates the folder if it is missing.
 * @param {typeof NAMED[number]} name
 */
export async function requireFolder(name) {
  if (!namedFolder(name)) await changeFolders(ownAccountId(), { create: { folder: { name } } });
  return /** @type {Folder} */ (namedFolder(name));
}
