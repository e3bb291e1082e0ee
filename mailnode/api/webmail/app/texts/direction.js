// Keeps users' right-to-left text in order within a left-to-right page (Unicode Standard Annex 9).

const RIGHT_TO_LEFT = /[\p{sc=Arabic}\p{sc=Hebrew}\p{sc=Syriac}\p{sc=Thaana}\p{sc=Nko}\p{sc=Adlam}]/u;

/**
 * Whether the first letter is written from right to left.
 * @param {string} text
 */
export function isRightToLeft(text) {
  return RIGHT_TO_LEFT.test(/\p{L}/u.exec(text)?.[0] ?? "");
}

/**
 * What `<bdi>` does, for a part of a string: it keeps its own direction, and does not reorder its neighbours.
 * @param {string} text
 */
export function isolated(text) {
  return RIGHT_TO_LEFT.test(text) || /\p{Bidi_Control}/u.test(text) ? `\u2068${text}\u2069` : text;
}

/**
 * For text that leaves the page: some mail programs draw the isolates as boxes.
 * @param {string} text
 */
export function withoutIsolates(text) {
  return text.replace(/[\u2068\u2069]/g, "");
}
