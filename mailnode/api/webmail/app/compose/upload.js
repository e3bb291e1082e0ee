// Uploads files, a few at a time, with progress and retries.

/** @import { Id } from "../jmap/types.js" */

import { HEADERS, JmapError, backOff, uploadUrl } from "../jmap/client.js";

/** Browsers have six connections to a server, and the rest of the webmail needs some. */
const MAX_PARALLEL = 2;
const MAX_ATTEMPTS = 8;
/** An upload without progress for this long is started again. */
const STALL_TIMEOUT_MS = 60_000;
const TEMPORARY_STATUSES = [0, 401, 408, 429, 502, 503, 504];

/** @type {Promise<unknown>[]} */
const lanes = Array.from({ length: MAX_PARALLEL }, () => Promise.resolve());
let nextLane = 0;

/**
 * @param {Id} accountId
 * @param {Blob} file
 * @param {(fraction: number) => void} onProgress
 * @param {AbortSignal} signal
 * @returns {Promise<Id>} the blob id
 */
export function upload(accountId, file, onProgress, signal) {
  const lane = nextLane++ % MAX_PARALLEL;
  const result = lanes[lane].then(async () => {
    for (let attempt = 0; ; attempt++) {
      signal.throwIfAborted();
      try {
        return await post(uploadUrl(accountId), file, onProgress, signal);
      } catch (error) {
        if (!(error instanceof JmapError && error.temporary) || attempt + 1 === MAX_ATTEMPTS) throw error;
        onProgress(0);
        await backOff(attempt);
      }
    }
  });
  lanes[lane] = result.catch(() => {});
  return result;
}

/**
 * Uses XMLHttpRequest, because fetch reports no progress.
 * @param {string} url
 * @param {Blob} file
 * @param {(fraction: number) => void} onProgress
 * @param {AbortSignal} signal
 * @returns {Promise<Id>}
 */
function post(url, file, onProgress, signal) {
  return new Promise((resolve, reject) => {
    const xhr = new XMLHttpRequest();
    const abort = () => xhr.abort();
    let timer = setTimeout(abort, STALL_TIMEOUT_MS);
    signal.addEventListener("abort", abort);
    xhr.upload.onprogress = ({ loaded, total }) => {
      clearTimeout(timer);
      timer = setTimeout(abort, STALL_TIMEOUT_MS);
      onProgress(total > 0 ? loaded / total : 0);
    };
    xhr.onloadend = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", abort);
      if (xhr.response?.blobId) resolve(xhr.response.blobId);
      else {
        const type = xhr.status === 507 ? "overQuota" : "http";
        const description = xhr.response?.detail ?? `HTTP ${xhr.status}`;
        reject(new JmapError(type, description, TEMPORARY_STATUSES.includes(xhr.status)));
      }
    };
    xhr.open("POST", url);
    xhr.responseType = "json";
    for (const [name, value] of Object.entries(HEADERS)) xhr.setRequestHeader(name, value);
    xhr.send(file);
  });
}
