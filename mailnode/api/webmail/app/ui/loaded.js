// Data and modules that a component loads when it appears.

import { useEffect, useState } from "../../vendor/hooks.js";

/**
 * Loads once. Give the component a `key` to load something else.
 * @template T
 * @param {() => Promise<T>} load
 * @returns {T | null | undefined} undefined while it loads, and null if that has failed
 */
export function useLoaded(load) {
  const [result, setResult] = useState(/** @type {{value?: T | null}} */ ({}));
  useEffect(() => {
    load().then((value) => setResult({ value }), (error) => {
      console.warn(error);
      setResult({ value: null });
    });
  }, []);
  return result.value;
}
