// Live updates by EventSource (RFC 8620 7.3).
//
// A browser opens at most six connections to a host, so all tabs share one stream: the tab that holds a lock reads it
// and passes the events on.

import { backOff, currentSession, expand, loadSession, session } from "./client.js";

const NAME = "quorumail-push";
const PING_SECONDS = 30;
/** A node that has vanished does not close its connections. */
const IDLE_TIMEOUT_MS = 2.5 * PING_SECONDS * 1000;

/** @typedef {Record<string, Record<string, string>>} Changes the new state of each type, by account */

/**
 * Reports changes until the page closes. The first event of each stream has all current states, so none is missed.
 * @param {(changes: Changes) => void} onChange
 */
export function listenForChanges(onChange) {
  const channel = new BroadcastChannel(NAME);
  /** @type {Changes} all that this tab's stream has reported */
  const states = {};
  // A new tab asks for the current states with null, because it has missed the stream's first event.
  channel.onmessage = ({ data }) => (data ? onChange(data) : channel.postMessage(states));
  channel.postMessage(null);
  /** @param {Changes} changes */
  const report = (changes) => {
    for (const [id, changed] of Object.entries(changes)) states[id] = { ...states[id], ...changed };
    channel.postMessage(changes);
    onChange(changes);
  };
  const listen = async () => {
    for (let failures = 0; ; failures++) {
      if (await readStream(report)) failures = 0;
      await backOff(failures);
      // EventSource does not say why it failed. This waits for a node, and notices if the session has ended.
      await loadSession().catch(console.error);
    }
  };
  void (navigator.locks ? navigator.locks.request(NAME, listen) : listen());
}

/**
 * Reads one stream until it ends, or until the user's accounts change.
 * @param {(changes: Changes) => void} report
 * @returns {Promise<boolean>} whether any event arrived
 */
function readStream(report) {
  const { eventSourceUrl, state } = currentSession();
  const source = new EventSource(expand(eventSourceUrl, { types: "*", closeafter: "no", ping: `${PING_SECONDS}` }));
  return new Promise((resolve) => {
    let received = false;
    const end = () => {
      clearTimeout(timer);
      unsubscribe();
      source.close();
      resolve(received);
    };
    const alive = () => {
      received = true;
      clearTimeout(timer);
      timer = setTimeout(end, IDLE_TIMEOUT_MS);
    };
    let timer = setTimeout(end, IDLE_TIMEOUT_MS);
    const unsubscribe = session.subscribe((latest) => latest?.state !== state && end());
    source.addEventListener("error", end);
    source.addEventListener("ping", alive);
    source.addEventListener("state", ({ data }) => {
      alive();
      report(JSON.parse(data).changed);
    });
  });
}
