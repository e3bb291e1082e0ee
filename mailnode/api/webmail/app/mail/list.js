// The result of one Email/query. Only a window around the visible rows is loaded, so its size does not matter.

/** @import { Filter, Id, Invocation, QueryResponse, SearchSnippet, Thread } from "../jmap/types.js" */

import { request, resultOf } from "../jmap/client.js";
import {
  STATE_PROPERTIES, SUMMARY_PROPERTIES, afterWrites, fetchAll, getEmail, notify, storeEmails, storeThreads,
} from "./cache.js";

/** Rows that are fetched at once while scrolling. */
const PAGE_ROWS = 50;
/** More is fetched when the visible rows come this close to an end of the window. */
const MARGIN_ROWS = 10;
const MAX_WINDOW_ROWS = 1000;
/** A row sums up this many of the newest emails of its thread. */
const MAX_THREAD_EMAILS = 100;
export const NEWEST_FIRST = [{ property: "receivedAt", isAscending: false }];
export const SORT_ORDERS = {
  newest: NEWEST_FIRST,
  oldest: [{ property: "receivedAt" }],
  unread: [{ property: "hasKeyword", keyword: "$seen" }],
  from: [{ property: "from" }],
  to: [{ property: "to" }],
  subject: [{ property: "subject" }],
  size: [{ property: "size", isAscending: false }],
};

/**
 * @typedef {object} Query
 * @property {Id} accountId
 * @property {Filter} filter
 * @property {boolean} byThread whether a row is a conversation or a single message
 * @property {boolean} isSearch
 * @property {object[]} [sort]
 */

export class MessageList {
  /** The index of the window's first row. */
  start = 0;
  /** @type {Id[]} the email of each row in the window */
  ids = [];
  /** @type {number | null} null until the first answer */
  total = null;
  /** The server's state when the window was fetched. */
  state = "";
  /** @type {unknown} why the last fetch failed */
  error = null;
  /** @type {QueryResponse["incomplete"]} the messages that a search could not look at completely */
  incomplete = undefined;
  /** @type {Map<Id, SearchSnippet>} */
  snippets = new Map();

  #visible = { first: 0, end: 15 };
  #outdated = true;
  #loading = false;
  #closed = new AbortController();
  #options = { signal: this.#closed.signal, provisional: true };

  /** @param {Query} query */
  constructor(query) {
    this.query = query;
    void this.#load();
  }

  /** Stops fetching. */
  close() {
    this.#closed.abort();
  }

  /**
   * Makes sure that these rows get loaded.
   * @param {number} first
   * @param {number} end
   */
  show(first, end) {
    this.#visible = { first, end };
    if (!this.error) void this.#load();
  }

  refresh() {
    this.#outdated = true;
    this.error = null;
    void this.#load();
  }

  /** Whether it has only the newest rows, because the server is still indexing the account. */
  get isProvisional() {
    return this.state.startsWith("provisional-");
  }

  get isComplete() {
    return this.start === 0 && this.ids.length === this.total;
  }

  /** @param {number} index */
  emailAt(index) {
    return getEmail(this.query.accountId, this.ids[index - this.start]);
  }

  /**
   * What identifies a row: its thread or its email. A conversation keeps its key when a reply arrives.
   * @param {number} index
   */
  keyAt(index) {
    const email = this.emailAt(index);
    return this.query.byThread ? email?.threadId : email?.id;
  }

  /**
   * The index of a row; -1 if it is not in the window.
   * @param {string | undefined} key
   */
  indexOf(key) {
    const offset = key ? this.ids.findIndex((_, each) => this.keyAt(this.start + each) === key) : -1;
    return offset < 0 ? -1 : this.start + offset;
  }

  /**
   * Removes the rows of these emails ahead of the server's answer.
   * @param {Set<Id>} ids
   */
  remove(ids) {
    const kept = this.ids.filter((id) => !ids.has(id));
    if (this.total !== null) this.total -= this.ids.length - kept.length;
    this.ids = kept;
  }

  /** @returns {{position: number, limit: number, replaces: boolean} | null} the rows to fetch next */
  #missing() {
    const first = Math.max(this.#visible.first - MARGIN_ROWS, 0);
    const end = this.#visible.end + MARGIN_ROWS;
    const windowEnd = this.start + this.ids.length;
    if (this.#outdated || end < this.start || (first > windowEnd && first < (this.total ?? 0))) {
      return { position: first, limit: Math.min(end - first + MARGIN_ROWS / 2, 4 * PAGE_ROWS), replaces: true };
    }
    if (Math.min(end, this.total ?? 0) > windowEnd) return { position: windowEnd, limit: PAGE_ROWS, replaces: false };
    if (first >= this.start) return null;
    const position = Math.max(this.start - PAGE_ROWS, 0);
    return { position, limit: this.start - position, replaces: false };
  }

  async #load() {
    if (this.#loading) return;
    this.#loading = true;
    try {
      for (let range; (range = this.#missing()); ) {
        if (range.replaces) this.#outdated = false;
        const threads = await this.#fetchRows(range);
        notify();
        await this.#fetchThreadEmails(threads);
      }
    } catch (error) {
      this.error = error;
      notify();
    } finally {
      this.#loading = false;
    }
  }

  /**
   * @param {{position: number, limit: number, replaces: boolean}} range
   * @returns {Promise<Thread[]>} the threads of the new rows
   */
  async #fetchRows({ position, limit, replaces }) {
    const { accountId, filter, byThread, isSearch, sort = NEWEST_FIRST } = this.query;
    const window = { position, limit, calculateTotal: true };
    const ids = resultOf(0, "Email/query", "/ids");
    /** @type {Invocation[]} */
    const calls = [
      ["Email/query", { accountId, filter, sort, collapseThreads: byThread, ...window }],
      ["Email/get", { accountId, "#ids": ids, properties: SUMMARY_PROPERTIES }],
    ];
    if (byThread) calls.push(["Thread/get", { accountId, "#ids": resultOf(1, "Email/get", "/list/*/threadId") }]);
    else if (isSearch) calls.push(["SearchSnippet/get", { accountId, filter, "#emailIds": ids }]);
    const [result, emails, extra] = await afterWrites(() => request(calls, this.#options));

    storeEmails(accountId, emails.list);
    if (byThread) storeThreads(accountId, extra.list);
    if (replaces) this.snippets.clear();
    if (!byThread && isSearch) for (const snippet of extra.list) this.snippets.set(snippet.emailId, snippet);
    this.#adopt(position, result, replaces);
    return byThread ? extra.list : [];
  }

  /**
   * @param {number} position
   * @param {QueryResponse} result
   * @param {boolean} replaces
   */
  #adopt(position, { ids, total = 0, queryState, incomplete }, replaces) {
    this.incomplete = incomplete;
    const unchanged = queryState === this.state && total === this.total;
    if (replaces) {
      Object.assign(this, { start: Math.min(position, total), ids, total, state: queryState });
    } else if (unchanged && ids.length > 0 && position === this.start + this.ids.length) {
      const excess = Math.max(this.ids.length + ids.length - MAX_WINDOW_ROWS, 0);
      this.ids = [...this.ids, ...ids].slice(excess);
      this.start += excess;
    } else if (unchanged && ids.length > 0 && position + ids.length === this.start) {
      this.ids = [...ids, ...this.ids].slice(0, MAX_WINDOW_ROWS);
      this.start = position;
    } else {
      // The rows have shifted, so the two parts do not fit together.
      this.#outdated = true;
    }
  }

  /**
   * Fetches the other emails of conversations, for their senders and for what is unread.
   * @param {Thread[]} threads
   */
  async #fetchThreadEmails(threads) {
    const { accountId } = this.query;
    const ids = threads.flatMap(({ emailIds }) => (emailIds.length > 1 ? emailIds.slice(-MAX_THREAD_EMAILS) : []));
    if (ids.length === 0) return;
    const options = { properties: [...STATE_PROPERTIES, "from", "hasAttachment"], ...this.#options };
    storeEmails(accountId, await afterWrites(() => fetchAll("Email", accountId, ids, options)));
    notify();
  }
}
