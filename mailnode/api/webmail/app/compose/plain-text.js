// Converts between HTML and the plain text that accompanies it in every message.

const BLOCKS = /^(?:ADDRESS|ARTICLE|ASIDE|FIG\w+|FOOTER|HEADER|SECTION|SUMMARY|BLOCKQUOTE|CAPTION|CENTER|D[DLT]|DIV|H[1-6R]|LI|[OU]L|P|PRE|TABLE|TR)$/;
const SPACED_BLOCKS = /^(?:H[1-6]|P)$/;
/** Deeper elements contribute their text without structure. */
const MAX_DEPTH = 200;
const MAX_QUOTE_DEPTH = 10;

/** @param {string} text */
export function escapeHtml(text) {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;").replaceAll('"', "&quot;");
}

/**
 * One block for each line, and a blockquote for each level of `>`.
 * @param {string} text
 */
export function textToHtml(text) {
  let html = "";
  let depth = 0;
  for (const line of text.trimEnd().split(/\r?\n/)) {
    const marks = /^(?:> ?)*/.exec(line)?.[0] ?? "";
    const level = Math.min(marks.replaceAll(" ", "").length, MAX_QUOTE_DEPTH);
    html += level > depth ? '<blockquote type="cite">'.repeat(level - depth) : "</blockquote>".repeat(depth - level);
    depth = level;
    const content = escapeHtml(line.slice(marks.length).replaceAll("\t", "    ")).replace(/^ | (?= )/g, "&nbsp;");
    html += `<div dir="auto">${content || "<br>"}</div>`;
  }
  return html + "</blockquote>".repeat(depth);
}

/**
 * The text of sanitised HTML, with `>` before quotations, marks before list items, and the targets of links.
 * @param {Node} root
 */
export function toPlainText(root) {
  /** @type {string[]} */
  const lines = [];
  let line = "";
  let prefix = "";
  /** Replaces the end of the prefix on the next line. */
  let marker = "";
  /** @type {Map<Element | null, number>} */
  const nextNumbers = new Map();

  const endLine = () => {
    const start = prefix.slice(0, prefix.length - marker.length) + marker;
    const text = (start + line.replaceAll("\u00a0", " ")).trimEnd();
    // RFC 3676 4.3: the signature separator keeps its space.
    lines.push(text === "--" ? "-- " : text);
    line = marker = "";
  };
  const endBlock = () => {
    if (line) endLine();
  };

  /**
   * @param {Node} node
   * @param {number} depth
   * @param {boolean} isPreformatted
   */
  const visit = (node, depth, isPreformatted) => {
    if (!(node instanceof Element) || depth > MAX_DEPTH) {
      const text = (node.textContent ?? "").replaceAll("\u200b", "");
      const [first = "", ...rest] = isPreformatted ? text.split("\n") : [text.replace(/[ \t\r\n]+/g, " ")];
      line += !isPreformatted && (!line || line.endsWith(" ")) ? first.replace(/^ /, "") : first;
      for (const next of rest) {
        endLine();
        line = next;
      }
      return;
    }
    const tag = node.tagName;
    const style = node.getAttribute("data-qm-style") ?? "";
    if (node.hasAttribute("hidden") || /display\s*:\s*none/i.test(style)) return;
    const isStruck = /^(?:DEL|S|STRIKE)$/.test(tag) || /line-through/i.test(style);
    const outerPrefix = prefix;
    if (BLOCKS.test(tag)) endBlock();
    if (tag === "BR") endLine();
    else if (tag === "HR") line = "----";
    else if (tag === "IMG" && node.getAttribute("alt")) line += `[${node.getAttribute("alt")}]`;
    else if ((tag === "TD" || tag === "TH") && line) line += "  ";
    else if (tag === "BLOCKQUOTE") prefix += "> ";
    else if (tag === "LI") {
      const list = node.parentElement;
      const step = list?.hasAttribute("reversed") ? -1 : 1;
      const first = numberIn(list, "start") ?? (step < 0 ? (list?.childElementCount ?? 1) : 1);
      const number = numberIn(node, "value") ?? nextNumbers.get(list) ?? first;
      nextNumbers.set(list, number + step);
      marker = list?.tagName === "OL" ? `${numeral(number, list)}. ` : "- ";
      prefix += " ".repeat(marker.length);
    } else if (/^[OU]L$/.test(tag) && /^[OU]L$/.test(node.parentElement?.tagName ?? "")) prefix += "  ";

    line += isStruck ? "~~" : tag === "SUP" && /^[\d-]/.test(node.textContent ?? "") ? "^" : "";
    for (const child of node.childNodes) visit(child, depth + 1, isPreformatted || tag === "PRE");
    if (isStruck) line += "~~";

    if (tag === "A") line += linkSuffix(node);
    if (BLOCKS.test(tag)) endBlock();
    if (SPACED_BLOCKS.test(tag) && node.textContent?.trim()) endLine();
    if (tag === "LI") marker = "";
    prefix = outerPrefix;
  };

  for (const child of root.childNodes) visit(child, 0, false);
  endBlock();
  return lines.join("\n").trimEnd();
}

/**
 * The target of a link, unless its text says the same.
 * @param {Element} link
 */
function linkSuffix(link) {
  const bare = (/** @type {string} */ url) => url.trim().replace(/^(?:https?:\/\/|mailto:|tel:)|\/$/gi, "");
  const [target, text] = [link.getAttribute("href") ?? "", link.textContent ?? ""];
  return target && text.trim() && bare(target) !== bare(text) ? ` <${target}>` : "";
}

/**
 * @param {Element | null} element
 * @param {string} attribute
 */
function numberIn(element, attribute) {
  const number = parseInt(element?.getAttribute(attribute) ?? "");
  return Number.isNaN(number) ? null : number;
}

/**
 * An item's number, in the digits, letters or Roman numerals of its list.
 * @param {number} number
 * @param {Element} list
 */
function numeral(number, list) {
  const style = /(?:lower|upper)-\w+|decimal/.exec(list.getAttribute("data-qm-style") ?? "")?.[0];
  const type = style ?? list.getAttribute("type") ?? "";
  let [text, rest] = ["", number < 4000 ? number : 0];
  if (/^i$|roman/i.test(type)) {
    const all = { m: 1000, cm: 900, d: 500, cd: 400, c: 100, xc: 90, l: 50, xl: 40, x: 10, ix: 9, v: 5, iv: 4, i: 1 };
    for (const [letters, value] of Object.entries(all)) for (; rest >= value; rest -= value) text += letters;
  } else if (/^a$|alpha|latin/i.test(type)) {
    for (; rest > 0; rest = Math.floor((rest - 1) / 26)) text = (10 + ((rest - 1) % 26)).toString(36) + text;
  }
  return (/^[AI]$|upper/.test(type) ? text.toUpperCase() : text) || String(number);
}
