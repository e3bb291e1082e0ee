// Sanitises the HTML that enters the composer: quoted mail, drafts, signatures and pasted content.
//
// The editor is part of the application's document, so it gets structure and colours, but no layout or remote images.
// The original of a reply or forward keeps its looks, but only as a string that is sent and never rendered here.

import DOMPurify from "../../vendor/purify.js";
import { toPlainText } from "./plain-text.js";
import { STYLE, inlineStyles, meaningfulStyle, parseStyle } from "./styles.js";

/** Names the attachment that an image in the editor shows. */
export const CID = "data-qm-cid";
/** Mark the signature and the original, so that a saved draft can be taken apart again. */
export const SIGNATURE = "data-qm-signature";
const QUOTE = "data-qm-quote";

const words = (/** @type {string} */ text) => text.trim().split(/\s+/);
const STRUCTURE_TAGS = words(`a b blockquote br caption code dd del div dl dt em h1 h2 h3 h4 h5 h6 hr i img li ol p pre
  ins mark q s strike strong sub sup table tbody td tfoot th thead tr u ul`);
const LIST_ATTRIBUTES = words("reversed start type value");
const STRUCTURE_ATTRIBUTES = [...words("alt border colspan dir href rowspan src"), ...LIST_ATTRIBUTES, CID, SIGNATURE];
/** They become <div> in the editor. */
const SECTION_TAGS = words("address article aside center details figcaption figure footer header main section summary");
const TAGS = [...STRUCTURE_TAGS, ...SECTION_TAGS, ...words("bdi bdo big col colgroup font rp rt ruby small span tt")];
const LAYOUT_ATTRIBUTES = words("align bgcolor cellpadding cellspacing color face height size valign width");
const ATTRIBUTES = [...STRUCTURE_ATTRIBUTES, ...LAYOUT_ATTRIBUTES, "class", "hidden", "id", QUOTE, STYLE];
const LINK = /^(?:https?|mailto|tel):/i;
const EMBEDDED_IMAGE = /^data:image\/(?:png|gif|jpeg|webp);base64,/;
const UNSAFE_DECLARATION = /\\|url\s*\(|image-set|expression|position|behavior|binding/i;
/** In a tag: a quoted value, or the name of an attribute that the Content-Security-Policy refuses. */
const VALUE_OR_INLINE_CODE = /=\s*(?:"[^"]*"|'[^']*')|(?<=[\s"'/])(?:style|on[a-z]+)(?=\s*=)/gi;
const QUOTE_STYLE = "margin:0 0 0 0.8ex;border-left:2px solid #b8bec6;padding-left:1ex";

/** @param {string} match of VALUE_OR_INLINE_CODE */
function renameInlineCode(match) {
  if (match.startsWith("=")) return match;
  return match.toLowerCase() === "style" ? STYLE : "data-qm-handler";
}

/**
 * Parses HTML into a document that loads and runs nothing, with allowed elements and attributes only.
 * @param {string} html
 */
function parse(html) {
  let css = "";
  // These steps only avoid CSP violations. DOMPurify does not rely on them.
  const quiet = html
    // Chromium tries to load media even in a document that is never displayed.
    .replace(/<(?=(?:audio|video)\b)/gi, "<qm-")
    // Comments hold the styles that only Outlook is to see.
    .replace(/<!--[^]*?(?:(?<=--)>|$)|<style\b[^<>]*>([^]*?)(?:<\/style[^<>]*>?|$)/gi, (_, sheet = "") => {
      css += sheet;
      return "";
    })
    .replace(/<(?:base|link|meta)\b[^<>]*>/gi, "")
    .replace(/<[a-z][^<>]*>/gi, (tag) => tag.replace(VALUE_OR_INLINE_CODE, renameInlineCode));
  const allowed = { ALLOWED_TAGS: TAGS, ALLOWED_ATTR: ATTRIBUTES, ALLOW_DATA_ATTR: false, ALLOW_ARIA_ATTR: false };
  const options = { ...allowed, ADD_URI_SAFE_ATTR: [CID, STYLE], RETURN_DOM: /** @type {const} */ (true) };
  const body = /** @type {HTMLElement} */ (DOMPurify.sanitize(quiet, options));
  if (css) inlineStyles(body, css);
  for (const element of body.querySelectorAll("[class], [id]")) {
    for (const name of ["class", "id"]) element.removeAttribute(name);
  }
  for (const element of body.querySelectorAll("[href]")) {
    if (element.tagName !== "A" || !LINK.test(element.getAttribute("href") ?? "")) element.removeAttribute("href");
  }
  for (const element of body.querySelectorAll("[src]")) {
    if (element.tagName !== "IMG") element.removeAttribute("src");
  }
  return body;
}

/** @param {Element} image */
function contentId(image) {
  const reference = /^cid:(.+)/i.exec(image.getAttribute("src") ?? "")?.[1];
  try {
    return image.getAttribute(CID) ?? (reference ? decodeURIComponent(reference) : null);
  } catch {
    return reference ?? null;
  }
}

/**
 * The structure of `html`, as nodes of the application's document.
 * @param {string} html
 * @param {(cid: string) => string | undefined} imageUrl the URL of an attachment of the draft
 */
export function toEditable(html, imageUrl) {
  const body = parse(html);
  for (const element of body.querySelectorAll("*")) simplify(element);
  for (const image of body.querySelectorAll("img")) {
    const cid = contentId(image);
    const url = cid && imageUrl(cid);
    if (cid && url) {
      image.setAttribute(CID, cid);
      image.setAttribute("src", url);
    } else if (EMBEDDED_IMAGE.test(image.getAttribute("src") ?? "")) image.removeAttribute(CID);
    else image.replaceWith(image.alt);
    image.alt ||= "";
  }
  const fragment = document.createDocumentFragment();
  for (const child of body.childNodes) fragment.append(document.importNode(child, true));
  return fragment;
}

/**
 * Reduces an element to what the editor keeps.
 * @param {Element} element
 */
function simplify(element) {
  const style = parseStyle(element.getAttribute(STYLE));
  if (style.display === "none" || element.hasAttribute("hidden")) return element.remove();
  const emphases = {
    b: /bold|[6-9]00/.test(style.fontWeight),
    i: style.fontStyle === "italic",
    s: style.textDecorationLine.includes("line-through"),
    u: style.textDecorationLine.includes("underline") && !element.closest("a"),
    sup: style.verticalAlign === "super",
    sub: style.verticalAlign === "sub",
  };
  for (const [tag, applies] of Object.entries(emphases)) if (applies) wrapText(element, tag);
  const kept = Object.entries(meaningfulStyle(element, style));
  for (const name of element.getAttributeNames()) {
    if (!STRUCTURE_ATTRIBUTES.includes(name) && !(name === "width" && element.matches("img"))) {
      element.removeAttribute(name);
    }
  }
  let result = element;
  // Google Docs wraps everything that is copied in a <b> that is not bold.
  if ((element.matches("b") && style.fontWeight === "normal") || !STRUCTURE_TAGS.includes(element.localName)) {
    const isSection = SECTION_TAGS.includes(element.localName);
    if (!isSection && kept.length === 0) return element.replaceWith(...element.childNodes);
    result = element.ownerDocument.createElement(isSection ? "div" : "span");
    result.append(...element.childNodes);
    element.replaceWith(result);
  }
  return kept.forEach(([name, value]) => result.setAttribute(name, value));
}

/**
 * @param {Element} element
 * @param {string} tag
 */
function wrapText(element, tag) {
  for (const parent of [element, ...element.querySelectorAll("*")].filter((each) => !each.closest(tag))) {
    for (const node of [...parent.childNodes].filter((each) => each instanceof Text && each.data.trim())) {
      parent.insertBefore(element.ownerDocument.createElement(tag), node).append(node);
    }
  }
}

/** @param {string} html */
export function withoutSignature(html) {
  const body = parse(html);
  body.querySelector(`[${SIGNATURE}]`)?.remove();
  return body.innerHTML;
}

/**
 * Another's HTML with its inline styles and remote images, balanced so that it can be put into a quotation.
 * @param {string} html
 */
export function toQuotable(html) {
  const body = parse(html);
  for (const element of body.querySelectorAll("*")) {
    for (const name of [CID, QUOTE, SIGNATURE]) element.removeAttribute(name);
  }
  return body.innerHTML;
}

/**
 * The Content-IDs that the images of `html` refer to.
 * @param {string} html
 */
export function contentIds(html) {
  return new Set([...parse(html).querySelectorAll("img")].map(contentId));
}

/**
 * Splits a saved draft into the user's text and the original.
 * @param {string} html
 */
export function splitDraft(html) {
  const body = parse(html);
  const quote = body.lastElementChild?.hasAttribute(QUOTE) ? body.lastElementChild : null;
  quote?.remove();
  return { html: body.innerHTML, quote: quote?.innerHTML ?? "" };
}

/**
 * The two alternatives of a message, and the Content-IDs that it uses.
 * @param {string} html the editor's content
 * @param {string} [quote] the original
 * @param {(dataUrl: string) => string | null} [attach] turns an embedded image into a part, and returns its Content-ID
 */
export function toBodies(html, quote = "", attach = () => null) {
  const body = parse(quote ? `${html}<div ${QUOTE}>${quote}</div>` : html);
  /** @type {Set<string>} */
  const cids = new Set();
  for (const image of body.querySelectorAll("img")) {
    const source = image.getAttribute("src") ?? "";
    const cid = EMBEDDED_IMAGE.test(source) ? attach(source) : contentId(image);
    if (cid) {
      cids.add(cid);
      image.setAttribute("src", `cid:${encodeURIComponent(cid).replaceAll("%40", "@")}`);
    }
    if (image.hasAttribute(CID)) image.setAttribute(STYLE, "max-width:100%");
    image.removeAttribute(CID);
  }
  for (const element of body.querySelectorAll(`[${STYLE}]`)) {
    const declarations = (element.getAttribute(STYLE) ?? "").split(";");
    element.setAttribute(STYLE, declarations.filter((each) => !UNSAFE_DECLARATION.test(each)).join(";"));
  }
  for (const element of body.querySelectorAll(`blockquote:not([${STYLE}])`)) {
    element.setAttribute("type", "cite");
    element.setAttribute(STYLE, QUOTE_STYLE);
  }
  return { html: body.innerHTML.replaceAll(` ${STYLE}="`, ' style="'), text: toPlainText(body), cids };
}
