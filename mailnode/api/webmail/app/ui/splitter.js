// The edge of a pane, which the pointer or the arrow keys move (WAI-ARIA window splitter pattern).

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { recall, remember } from "../settings.js";
import { t } from "../texts/index.js";

const STEP_PX = 16;

/**
 * Sets `--NAME-width` for its parent, which the stylesheet keeps within limits. Screens differ, so the width is kept in
 * this browser only. A double click or Enter restores the default.
 * @param {{name: "sidebar" | "list"}} props
 */
export function Splitter({ name }) {
  const ref = useRef(/** @type {HTMLDivElement | null} */ (null));
  const [percent, setPercent] = useState(0);
  const width = () => ref.current?.parentElement?.offsetWidth ?? 0;
  const apply = (/** @type {unknown} */ pixels) =>
    document.documentElement.style.setProperty(`--${name}-width`, typeof pixels === "number" ? `${pixels}px` : null);
  const resize = (/** @type {number | null} */ pixels) => {
    apply(pixels);
    remember(`${name}Width`, pixels === null ? null : width());
  };
  useLayoutEffect(() => {
    apply(recall(`${name}Width`));
    const observer = new ResizeObserver(() => setPercent(Math.round((100 * width()) / innerWidth)));
    if (ref.current?.parentElement) observer.observe(ref.current.parentElement);
    return () => observer.disconnect();
  }, []);

  /** @param {PointerEvent} start */
  const onPointerDown = (start) => {
    const [edge, before, ended] = [ref.current, width(), new AbortController()];
    if (!edge || start.button !== 0) return;
    // Otherwise the frame of a message would take the pointer.
    edge.setPointerCapture(start.pointerId);
    const options = { signal: ended.signal };
    edge.addEventListener("pointermove", ({ clientX }) => resize(before + clientX - start.clientX), options);
    edge.addEventListener("lostpointercapture", () => ended.abort(), options);
  };
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    /** @type {Record<string, number | null | undefined>} */
    const widths = {
      ArrowLeft: width() - STEP_PX, ArrowRight: width() + STEP_PX, Home: 0, End: innerWidth, Enter: null,
    };
    const wanted = widths[event.key];
    if (wanted === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    resize(wanted);
  };
  return h("div", {
    ref, class: "splitter", role: "separator", tabIndex: 0, "aria-label": t(`pane.${name}`),
    "aria-orientation": "vertical", "aria-valuenow": percent, onPointerDown, onKeyDown, onDblClick: () => resize(null),
  });
}
