// Swiping a row: to the right archives it, and to the left deletes it.

import { commandsFor, rowsTarget } from "../mail/commands.js";

/** A shorter movement is a tap. */
const START_PX = 12;
/** The part of the row's width from which letting go runs the command. */
const THRESHOLD = 0.35;

/**
 * Follows a touch until it ends. The browser cancels it if the user scrolls instead.
 * @param {PointerEvent} start
 * @param {string} key
 */
export function followSwipe({ currentTarget, clientX, pointerType, isPrimary }, key) {
  if (pointerType !== "touch" || !isPrimary) return;
  const row = /** @type {HTMLElement} */ (currentTarget);
  const [commands, ended] = [commandsFor(rowsTarget([key])), new AbortController()];
  /** @param {PointerEvent} event */
  const follow = (event) => {
    const distance = event.clientX - clientX;
    const command = Math.abs(distance) > START_PX ? commands[distance > 0 ? "archive" : "delete"] : undefined;
    const [isFar, isMoving] = [Math.abs(distance) > THRESHOLD * row.offsetWidth, event.type === "pointermove"];
    row.style.translate = command && isMoving ? `${distance}px` : "";
    row.dataset.swipe = command && isMoving ? `${distance > 0 ? "right" : "left"}${isFar ? " far" : ""}` : "";
    row.dataset.command = command?.label ?? "";
    if (!isMoving) ended.abort();
    if (isFar && event.type === "pointerup") command?.run();
  };
  for (const type of /** @type {const} */ (["pointermove", "pointerup", "pointercancel"])) {
    row.addEventListener(type, follow, { signal: ended.signal });
  }
}
