// The styles of HTML in the composer, where the Content-Security-Policy allows neither <style> nor the attribute.

/** Stands in for `style`, which the policy refuses even in a document that is never displayed. */
export const STYLE = "data-qm-style";
/** Names the property that a span sets, so that the toolbar can replace it. */
export const COLOR = "data-qm-color";
const COLORS = ["color", "background-color"];
/** What the editor keeps of a style, besides colours. */
const MEANINGFUL = /^(?:list-style-type|text-align|border-collapse|border-(?:top|right|bottom|left)-(?:style|width))$/;
const MAX_CLASSES = 2000;
const MAX_INLINING_MS = 3000;

const sheet = new CSSStyleSheet();
document.adoptedStyleSheets.push(sheet);
/** @type {Map<string, string>} */
const classes = new Map();

/** @param {string | null} text */
export function parseStyle(text) {
  // The element is never displayed, so it loads nothing.
  const { style } = document.createElement("span");
  style.cssText = text ?? "";
  return style;
}

/**
 * The attributes that show declarations in the editor, and send them. The dark theme adapts only what is shown.
 * @param {string} declarations as the browser has serialised them
 */
export function painted(declarations) {
  if (!classes.has(declarations) && classes.size < MAX_CLASSES) {
    const name = `qm-style-${classes.size}`;
    const { style } = /** @type {CSSStyleRule} */ (sheet.cssRules[sheet.insertRule(`.rich-text .${name} {}`)]);
    style.cssText = declarations;
    const { color, backgroundColor: fill } = style;
    if (color) style.color = `light-dark(${color}, oklch(from ${color} max(l, 0.78) c h))`;
    if (fill) style.backgroundColor = `light-dark(${fill}, oklch(from ${fill} min(l, 0.35) c h))`;
    classes.set(declarations, name);
  }
  return { class: classes.get(declarations) ?? "", [STYLE]: declarations };
}

/**
 * Black, white and grey come from the theme of the source, and could be invisible to the recipient.
 * @param {string} color
 */
function isColorful(color) {
  const [red, green, blue] = /^rgba?\((.*)\)/.exec(color)?.[1].split(",").map(Number) ?? [];
  if (red !== undefined) return Math.max(red, green, blue) - Math.min(red, green, blue) > 24;
  return /^[a-z]+$/.test(color) && !/black|white|gr[ae]y|silver|transparent|inherit|initial|unset|text|window/.test(color);
}

/**
 * The attributes for what the editor keeps of an element's looks. Its ancestors must have been reduced already.
 * @param {Element} element
 * @param {CSSStyleDeclaration} style
 * @returns {Record<string, string>}
 */
export function meaningfulStyle(element, style) {
  style.color ||= element.getAttribute("color") ?? "";
  style.backgroundColor ||= element.getAttribute("bgcolor") ?? "";
  style.textAlign ||= element.getAttribute("align") ?? "";
  const isFilled = isColorful(style.backgroundColor) || element.parentElement?.closest(`[${STYLE}*="background"]`);
  const kept = [...style].filter((name) => {
    const value = style.getPropertyValue(name);
    if (COLORS.includes(name)) return isColorful(value) || (name === "color" && isFilled);
    return MEANINGFUL.test(name) && value !== "start" && (!name.startsWith("border") || /^T/.test(element.tagName));
  });
  if (kept.length === 0) return {};
  const attributes = painted(kept.map((name) => `${name}:${style.getPropertyValue(name)}`).join(";"));
  return { ...attributes, [COLOR]: COLORS.find((name) => kept.includes(name)) ?? "" };
}

/**
 * Moves the rules of style sheets into the elements, where they cannot affect the text around a quotation.
 * @param {HTMLElement} body
 * @param {string} css
 */
export function inlineStyles(body, css) {
  const source = new CSSStyleSheet();
  source.replaceSync(css);
  /** @type {(rule: CSSRule) => {selector: string, text: string}[]} */
  const flatten = (rule) => {
    // Rules for some screens only would be wrong on the others.
    const isForAll = rule instanceof CSSMediaRule && /^(?:only )?(?:screen|all)$/.test(rule.conditionText);
    if (isForAll) return [...rule.cssRules].flatMap(flatten);
    if (!(rule instanceof CSSStyleRule)) return [];
    // It depends on the rules that are left out, and would pass on text that the user cannot see.
    rule.style.removeProperty("display");
    if (rule.style.length === 0) return [];
    return rule.selectorText.split(/,(?![^([]*[)\]])/).map((selector) => ({ selector, text: rule.style.cssText }));
  };
  const specificity = (/** @type {{selector: string}} */ { selector }) =>
    [/#/g, /[.[:]/g, /(?:^|[\s>+~])[a-z]/gi].reduce((sum, kind) => sum * 100 + (selector.match(kind)?.length ?? 0), 0);
  const rules = [...source.cssRules].flatMap(flatten).sort((a, b) => specificity(a) - specificity(b));
  const deadline = performance.now() + MAX_INLINING_MS;
  // Each goes before the stronger ones.
  for (const { selector, text } of rules.reverse()) {
    for (const element of CSS.supports(`selector(${selector})`) ? body.querySelectorAll(selector) : []) {
      if (performance.now() > deadline) return;
      element.setAttribute(STYLE, parseStyle(text + (element.getAttribute(STYLE) ?? "")).cssText);
    }
    if (performance.now() > deadline) return;
  }
}
