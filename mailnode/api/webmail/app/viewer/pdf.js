// Draws the pages of a PDF with PDF.js. Its scripts, forms and links are not used.

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { GlobalWorkerOptions, getDocument } from "../../vendor/pdf.js";
import { h } from "../../vendor/preact.js";
import { t } from "../texts/index.js";

/** @typedef {import("../../vendor/pdf.js").PDFDocumentProxy} Pdf */

const VENDOR = new URL("../../vendor/", import.meta.url).href;
const MAX_PAGES = 2000;
const LONG_EDGE_PX = 2400;

GlobalWorkerOptions.workerSrc = `${VENDOR}pdf-worker.js`;

/** @param {Uint8Array} data */
export async function loadPdf(data) {
  const task = getDocument({ data, wasmUrl: VENDOR, useWorkerFetch: false });
  const pdf = await task.promise.catch(console.warn);
  if (pdf && pdf.numPages <= MAX_PAGES) return h(Pages, { pdf });
  await task.destroy();
  return null;
}

/** @param {{pdf: Pdf}} props */
function Pages({ pdf }) {
  useLayoutEffect(() => () => void pdf.loadingTask.destroy(), []);
  return h("div", { class: "pdf" }, Array.from({ length: pdf.numPages }, (_, at) => h(Page, { pdf, number: at + 1 })));
}

/**
 * It holds pixels only while it is near the screen.
 * @param {{pdf: Pdf, number: number}} props
 */
function Page({ pdf, number }) {
  const ref = useRef(/** @type {HTMLCanvasElement | null} */ (null));
  const [text, setText] = useState(/** @type {string | null} */ (""));
  useLayoutEffect(() => {
    const canvas = /** @type {HTMLCanvasElement} */ (ref.current);
    let [work, isNear] = [Promise.resolve(), false];
    const update = async () => {
      canvas.width = 0;
      if (!isNear) return;
      const page = await pdf.getPage(number);
      const { width, height } = page.getViewport({ scale: 1 });
      const viewport = page.getViewport({ scale: LONG_EDGE_PX / Math.max(width, height) });
      Object.assign(canvas, { width: viewport.width, height: viewport.height });
      canvas.style.aspectRatio = `${width} / ${height}`;
      await page.render({ canvas, viewport }).promise;
      // For screen readers.
      const { items } = await page.getTextContent().catch(() => ({ items: [] }));
      setText(items.map((item) => ("str" in item ? item.str : "")).join(" "));
      page.cleanup();
    };
    const observer = new IntersectionObserver((entries) => {
      isNear = entries[entries.length - 1].isIntersecting;
      work = work.then(update).catch(() => setText(null));
    }, { root: canvas.closest(".viewer-content"), rootMargin: "100%" });
    observer.observe(canvas);
    return () => observer.disconnect();
  }, []);
  if (text === null) return h("p", null, t("viewer.failed", { name: `${number} / ${pdf.numPages}` }));
  return h("canvas", { ref }, text);
}
