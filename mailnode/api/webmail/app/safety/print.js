// Prints messages. Browsers do not break a frame into pages, so a copy of its sanitised content takes its place.
//
// The copy has no scripts and no URLs in attributes, and the page's Content-Security-Policy blocks those in styles.

const LEFT_OUT = /^(?:on|style$|src$|href$|background$)/;
const PAPER = "html, .qm-scroll { overflow: visible !important } .qm-quote > summary { display: none }";
/** About what fits on A4 and Letter. */
const PAGE_WIDTH_PX = 690;

/**
 * @param {Node} node
 * @returns {Node}
 */
function copyOf(node) {
  if (node.nodeType !== Node.ELEMENT_NODE) return document.createTextNode(node.textContent ?? "");
  const source = /** @type {HTMLImageElement} */ (node);
  const copy = document.createElement(source.naturalWidth ? "canvas" : source.localName);
  for (const { name, value } of source.attributes) if (!LEFT_OUT.test(name)) copy.setAttribute(name, value);
  copy.style.cssText = source.style.cssText;
  if (copy instanceof HTMLDetailsElement) copy.open = true;
  if (source.className === "qm-scroll") copy.style.zoom = String(Math.min(PAGE_WIDTH_PX / source.scrollWidth, 1));
  if (copy instanceof HTMLCanvasElement) {
    // Printing would not wait for the image to load again.
    Object.assign(copy, { width: source.naturalWidth, height: source.naturalHeight });
    Object.assign(copy.style, { width: `${source.width}px`, maxWidth: "100%", height: "auto" });
    copy.getContext("2d")?.drawImage(source, 0, 0);
  }
  for (const child of source.childNodes) copy.append(copyOf(child));
  return copy;
}

function removeCopies() {
  for (const copy of document.querySelectorAll(".printed-body")) copy.remove();
}

addEventListener("afterprint", () => {
  removeCopies();
  document.querySelector("[data-printed]")?.removeAttribute("data-printed");
});

addEventListener("beforeprint", () => {
  removeCopies();
  for (const frame of document.querySelectorAll("iframe")) {
    const content = frame.contentDocument;
    if (!content?.body) continue;
    const host = Object.assign(document.createElement("div"), { className: "printed-body print-only" });
    const [root, sheet] = [host.attachShadow({ mode: "open" }), new CSSStyleSheet()];
    sheet.replaceSync((content.querySelector("style")?.textContent ?? "") + PAPER);
    root.adoptedStyleSheets = [sheet];
    const body = /** @type {HTMLElement} */ (copyOf(content.body));
    body.style.cssText = `zoom: ${Math.min(PAGE_WIDTH_PX / (parseFloat(content.body.style.width) || 1), 1)}`;
    root.appendChild(Object.assign(document.createElement("html"), { className: "qm-paper" })).append(body);
    frame.after(host);
  }
});

/**
 * Prints one message. The browser's own command prints the conversation.
 * @param {string} id
 */
export function printMessage(id) {
  document.querySelector(`.message[data-id="${CSS.escape(id)}"]`)?.setAttribute("data-printed", "");
  // After the menu has closed.
  setTimeout(print);
}
