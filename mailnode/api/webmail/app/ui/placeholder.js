// What a pane shows in place of its content: nothing there, loading, or a problem.

/** @import { IconName } from "./icon.js" */

import { h } from "../../vendor/preact.js";
import { t } from "../texts/index.js";
import { Icon } from "./icon.js";

/** @param {{icon: IconName, title: string, text?: string, onRetry?: () => void}} props */
export function Placeholder({ icon, title, text, onRetry }) {
  return h("div", { class: "placeholder" },
    h(Icon, { name: icon }),
    h("p", { class: "placeholder-title" }, title),
    text && h("p", null, text),
    onRetry && h("button", { type: "button", class: "button", onClick: onRetry }, t("common.retry")));
}

export function Loading() {
  return h("div", { class: "placeholder loading" },
    h("span", { class: "spinner" }),
    h("p", { class: "visually-hidden" }, t("common.loading")));
}
