// The JMAP client (RFC 8620): the session, requests with retries, and blob URLs.

/** @import { Arguments, Id, Invocation, Session, SetError, SetResponse } from "./types.js" */

import { Store } from "../store.js";

export const CORE = "urn:ietf:params:jmap:core";
export const MAIL = "urn:ietf:params:jmap:mail";
export const SUBMISSION = "urn:ietf:params:jmap:submission";
export const QUOTA = "urn:ietf:params:jmap:quota";
export const WEBMAIL = "https://quorumail.io/jmap/webmail";
/** The server accepts the session cookie for a change only with this header, which other sites cannot send. */
export const HEADERS = { "X-Requested-With": "quorumail" };

const REQUEST_TIMEOUT_MS = 60_000;
const FIRST_RETRY_DELAY_MS = 250;
const MAX_RETRY_DELAY_MS = 8_000;
const TEMPORARY_STATUSES = [401, 408, 429, 502, 503, 504];

/** @typedef {"online" | "offline" | "signedOut"} Connection */
export const connection = new Store(/** @type {Connection} */ ("online"));
/** Null only until the application has started. */
export const session = new Store(/** @type {Session | null} */ (null));

/** A refused request, method call or change. */
export class JmapError extends Error {
  /**
   * @param {string} type the JMAP error type; "network" if no answer arrived; "http" for a bare HTTP status
   * @param {string | null} [description]
   * @param {boolean} [temporary] whether the same request may succeed later
   */
  constructor(type, description, temporary = false) {
    super(description || type);
    this.type = type;
    this.temporary = temporary;
  }
}

/**
 * @typedef {object} Options
 * @property {boolean} [retry] Whether to repeat the request until a node answers (the default). Turn this off for a
 *   request that must not run twice: after a temporary error it may or may not have been carried out.
 * @property {boolean} [provisional] Accepts answers that cover only the newest mail while the server builds its index.
 * @property {AbortSignal} [signal] Ends the request and its retries.
 */

/** @type {Set<() => void>} */
const waiting = new Set();

/** Ends the pauses between retries. */
export function retryNow() {
  for (const resume of [...waiting]) resume();
}

/**
 * Waits before a retry, longer with each attempt.
 * @param {number} attempt counted from 0
 * @returns {Promise<void>}
 */
export function backOff(attempt) {
  const delay = Math.min(FIRST_RETRY_DELAY_MS * 2 ** attempt, MAX_RETRY_DELAY_MS) * (0.75 + Math.random() / 2);
  return new Promise((resolve) => {
    const resume = () => {
      clearTimeout(timer);
      waiting.delete(resume);
      resolve();
    };
    const timer = setTimeout(resume, delay);
    waiting.add(resume);
  });
}

/**
 * Runs `attempt` until it succeeds or fails permanently, and keeps `connection` up to date.
 * @template T
 * @param {() => Promise<T>} attempt
 * @param {Options} options
 * @returns {Promise<T>}
 */
async function withRetries(attempt, { retry = true, signal }) {
  for (let failures = 0; ; failures++) {
    signal?.throwIfAborted();
    try {
      const result = await attempt();
      if (connection.value !== "online") {
        connection.set("online");
        retryNow();
      }
      return result;
    } catch (error) {
      signal?.throwIfAborted();
      if (!(error instanceof JmapError && error.temporary && retry)) throw error;
      // A single failure is usually a node that went away, and the next attempt reaches another.
      if (failures > 0 && connection.value === "online") connection.set("offline");
      await backOff(failures);
    }
  }
}

/**
 * @param {string} url
 * @param {string | undefined} body JSON to post
 * @param {AbortSignal | undefined} signal
 * @returns {Promise<any>}
 */
async function fetchJson(url, body, signal) {
  const timeout = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  let response, text;
  try {
    response = await fetch(url, {
      method: body ? "POST" : "GET",
      headers: body ? { ...HEADERS, "Content-Type": "application/json" } : HEADERS,
      body,
      cache: "no-store",
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
    text = await response.text();
  } catch {
    throw new JmapError("network", null, true);
  }
  if (response.ok) return JSON.parse(text);
  if (response.status === 401) connection.set("signedOut");
  // RFC 8620 3.6.1: problem details.
  const problem = response.headers.get("Content-Type")?.includes("json") ? JSON.parse(text) : {};
  const temporary = TEMPORARY_STATUSES.includes(response.status) || problem.limit === "maxConcurrentRequests";
  throw new JmapError(problem.type ?? "http", problem.detail ?? `HTTP ${response.status}`, temporary);
}

/** @type {Promise<void> | null} */
let loadingSession = null;

/** Fetches the session object. */
export function loadSession() {
  loadingSession ??= withRetries(() => fetchJson("/.well-known/jmap", undefined, undefined), {})
    .then((/** @type {Session} */ loaded) => {
      // Another user has signed in, in another tab: nothing of the previous user may stay on the page.
      if (session.value && session.value.username !== loaded.username) location.replace(location.pathname);
      else session.set(loaded);
    })
    .finally(() => (loadingSession = null));
  return loadingSession;
}

/** @returns {Session} */
export function currentSession() {
  if (!session.value) throw new Error("the session is not loaded");
  return session.value;
}

/** The id of the user's own account. */
export function ownAccountId() {
  return currentSession().primaryAccounts[MAIL];
}

/**
 * Sends method calls in one request. Throws the first method error.
 * @param {Invocation[]} calls
 * @param {Options} [options]
 * @returns {Promise<any[]>} the arguments of each call's first response, in the order of the calls
 */
export function request(calls, options = {}) {
  const { apiUrl, capabilities } = currentSession();
  const methodCalls = calls.map(([name, args], index) => [name, args, String(index)]);
  const body = JSON.stringify({ using: Object.keys(capabilities), methodCalls, provisional: options.provisional });
  return withRetries(async () => {
    /** @type {{methodResponses: [string, any, string][], sessionState: string}} */
    const { methodResponses, sessionState } = await fetchJson(apiUrl, body, options.signal);
    if (sessionState !== currentSession().state) loadSession().catch(console.error);
    return calls.map((_, index) => {
      const [name, result] = methodResponses.find(([, , id]) => id === String(index)) ?? ["error", {}];
      if (name !== "error") return result;
      throw new JmapError(result.type ?? "serverFail", result.description, result.type === "serverUnavailable");
    });
  }, options);
}

/**
 * Calls one method.
 * @param {string} name
 * @param {Arguments} args
 * @param {Options} [options]
 * @returns {Promise<any>}
 */
export async function call(name, args, options) {
  return (await request([[name, args]], options))[0];
}

/**
 * A reference to the result of an earlier call of the same request (RFC 8620 3.7).
 * @param {number} index the position of that call
 * @param {string} name its method
 * @param {string} path
 */
export function resultOf(index, name, path) {
  return { resultOf: String(index), name, path };
}

/**
 * Throws the first refusal in the response of a /set method.
 * @param {SetResponse} response
 * @param {string[]} [ignored] error types that are no failure
 */
export function checkSet(response, ignored = []) {
  /** @type {SetError[]} */
  const errors = [response.notCreated, response.notUpdated, response.notDestroyed].flatMap((refused) =>
    Object.values(refused ?? {}),
  );
  const error = errors.find(({ type }) => !ignored.includes(type));
  if (error) throw new JmapError(error.type, error.description, error.type === "serverUnavailable");
  return response;
}

/**
 * Fills in a URL template of the session (RFC 6570, level 1).
 * @param {string} template
 * @param {Record<string, string>} values
 */
export function expand(template, values) {
  return template.replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent((values[name] ?? "").toWellFormed()));
}

/**
 * @param {Id} accountId
 * @param {{blobId: Id, name?: string | null, type?: string | null}} blob
 */
export function downloadUrl(accountId, { blobId, name, type }) {
  return expand(currentSession().downloadUrl, {
    accountId,
    blobId,
    // Browsers resolve a name of only dots as a path segment.
    name: name && !/^\.+$/.test(name) ? name : "attachment",
    type: type || "application/octet-stream",
  });
}

/** @param {Id} accountId */
export function uploadUrl(accountId) {
  return expand(currentSession().uploadUrl, { accountId });
}
