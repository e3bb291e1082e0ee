// Maps the scroll position of the list to its rows.
//
// Browsers limit an element's height (Firefox to 17 million pixels, less when zoomed). A longer list gets a shorter
// element, and scrolls faster in its middle. Near both ends, where users mostly are, it scrolls pixel for pixel.

export const MAX_HEIGHT_PX = 4_000_000;
const EXACT_PX = 500_000;

/**
 * An "offset" is the scroll position that the list would have at its full height.
 * @param {number} fullHeight of all rows
 * @param {number} viewport the visible height
 */
export function geometry(fullHeight, viewport) {
  const height = Math.min(fullHeight, MAX_HEIGHT_PX);
  const skipped = fullHeight - height;
  const middle = MAX_HEIGHT_PX - viewport - 2 * EXACT_PX;
  /** @type {(position: number, length: number) => number} */
  const skippedAt = (position, length) => skipped * Math.min(Math.max((position - EXACT_PX) / length, 0), 1);
  return {
    /** The height of the element. */
    height,
    /** @param {number} scrollTop */
    toOffset: (scrollTop) => scrollTop + Math.round(skippedAt(scrollTop, middle)),
    /** @param {number} offset */
    toScrollTop: (offset) => offset - skippedAt(offset, middle + skipped),
  };
}
