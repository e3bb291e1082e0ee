// The sandboxed frame that shows a message. No script runs in it; the page measures it and listens to it from outside.

import { useLayoutEffect, useRef } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { openComposer } from "../compose/open.js";
import { t } from "../texts/index.js";

const SANDBOX = "allow-same-origin allow-popups allow-popups-to-escape-sandbox";
/** Content that is too wide is scaled down to this factor at most, and scrolls beyond it. */
const MIN_ZOOM = 0.5;
/** Taller content scrolls within the frame. */
const MAX_HEIGHT = 100_000;
/** A table with this many columns holds data rather than the layout of a newsletter. */
const MIN_DATA_COLUMNS = 4;
const POLL_INTERVAL_MS = 30;
/** Keys that belong to a focused link or to a quotation's button. */
const ACTIVATING_KEYS = ["Enter", " "];

/**
 * Render it with `key: url`: navigating an existing frame would add to the browser's history.
 * @param {{url: string, onFailure: () => void}} props
 */
export function Frame({ url, onFailure }) {
  const ref = useRef(/** @type {HTMLIFrameElement | null} */ (null));
  useLayoutEffect(() => {
    const frame = ref.current;
    if (!frame) return undefined;
    /** @type {(() => void) | null} */
    let detach = null;
    const adopt = () => {
      // An error page of the browser has no accessible document, and one of the server lacks these classes.
      const content = frame.contentDocument;
      const isMessage = content?.documentElement?.matches(".qm-themed, .qm-paper") && content.readyState !== "loading";
      if (!detach && content && isMessage) detach = attach(frame, content);
      if (detach) clearInterval(poll);
    };
    // The load event waits for every image.
    const poll = setInterval(adopt, POLL_INTERVAL_MS);
    frame.onload = () => {
      adopt();
      if (!detach) onFailure();
    };
    return () => {
      clearInterval(poll);
      detach?.();
    };
  }, []);
  const attributes = { sandbox: SANDBOX, referrerPolicy: /** @type {const} */ ("same-origin"), src: url };
  return h("iframe", { ref, class: "message-frame", title: t("safety.frame"), ...attributes });
}

/**
 * Keeps the frame as tall as its content, and the content as narrow as the frame.
 * @param {HTMLIFrameElement} frame
 * @param {Document} content
 * @returns {() => void} a function that stops it
 */
function attach(frame, content) {
  const { documentElement: root, body } = content;
  frame.classList.toggle("paper", root.classList.contains("qm-paper"));
  const fit = () => {
    if (root.clientWidth === 0) return;
    body.style.zoom = body.style.width = "";
    scrollWideTables(content);
    const [needed, available] = [root.scrollWidth, root.clientWidth];
    if (needed > available + 1) {
      body.style.width = `${needed}px`;
      body.style.zoom = String(Math.max(MIN_ZOOM, Math.floor((available / needed) * 1000) / 1000));
    }
    const scrollbar = (content.defaultView?.innerHeight ?? 0) - root.clientHeight;
    const height = Math.ceil(root.getBoundingClientRect().height) + Math.max(0, scrollbar);
    frame.style.height = `${Math.min(height, MAX_HEIGHT)}px`;
    root.style.overflowY = height > MAX_HEIGHT ? "auto" : "";
  };
  let scheduled = 0;
  const observer = new ResizeObserver(() => {
    cancelAnimationFrame(scheduled);
    scheduled = requestAnimationFrame(fit);
  });
  fit();
  observer.observe(frame);
  observer.observe(body);

  for (const summary of content.querySelectorAll(".qm-quote > summary")) {
    for (const name of ["title", "aria-label"]) summary.setAttribute(name, t("safety.quotedText"));
  }
  content.addEventListener("click", (event) => {
    const link = /** @type {Element} */ (event.target).closest('a[href^="mailto:"]');
    if (!link) return;
    event.preventDefault();
    openComposer({ mode: "mailto", url: link.getAttribute("href") ?? "" });
  });
  content.addEventListener("keydown", (event) => {
    if (event.target !== body && ACTIVATING_KEYS.includes(event.key)) return;
    if (!frame.dispatchEvent(new KeyboardEvent("keydown", event))) event.preventDefault();
  });
  return () => {
    cancelAnimationFrame(scheduled);
    observer.disconnect();
  };
}

/**
 * Gives each wide table of data a scroll bar, so that the text around it keeps its size.
 * @param {Document} content
 */
function scrollWideTables(content) {
  const { clientWidth, scrollWidth } = content.documentElement;
  if (scrollWidth <= clientWidth + 1) return;
  const wide = [...content.querySelectorAll("table")].filter((table) =>
    table.offsetWidth > clientWidth && !table.matches(".qm-scroll > *") && !table.querySelector("table")
      && [...table.rows].some(({ cells }) => cells.length >= MIN_DATA_COLUMNS));
  for (const table of wide) {
    const scroller = Object.assign(content.createElement("div"), { className: "qm-scroll", tabIndex: 0 });
    scroller.style.cssText = "overflow-x: auto; max-width: 100vw";
    table.replaceWith(scroller);
    scroller.append(table);
  }
}
