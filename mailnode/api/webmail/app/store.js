// Observable values: the application's state lives in these, outside the components.

import { useLayoutEffect, useState } from "../vendor/hooks.js";

/** @template T */
export class Store {
  /** @type {Set<(value: T) => void>} */
  #listeners = new Set();

  /** @param {T} value */
  constructor(value) {
    this.value = value;
  }

  /** @param {T} value */
  set(value) {
    if (value === this.value) return;
    this.value = value;
    for (const listener of [...this.#listeners]) listener(value);
  }

  /**
   * @param {(value: T) => void} listener
   * @returns {() => void} a function that unsubscribes
   */
  subscribe(listener) {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }
}

/**
 * Returns a store's value, and renders the component again when it changes.
 * @template T
 * @param {Store<T>} store
 * @returns {T}
 */
export function useStore(store) {
  const [, rerender] = useState({});
  const rendered = store.value;
  useLayoutEffect(() => {
    if (store.value !== rendered) rerender({});
    return store.subscribe(() => rerender({}));
  }, [store]);
  return rendered;
}
