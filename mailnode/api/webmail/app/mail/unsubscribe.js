// Leaves a mailing list: with one click where the sender offers that (RFC 8058), or else by mail or on its web page.

/** @import { Email, Id } from "../jmap/types.js" */
import { h } from "../../vendor/preact.js";
import { openComposer } from "../compose/open.js";
import { fetchResource, messageUrl } from "../safety/report.js";
import { t } from "../texts/index.js";
import { confirmAction, openDialog } from "../ui/dialog.js";
import { toast } from "../ui/toast.js";
import { UNSUBSCRIBE } from "./cache.js";

/**
 * @param {Id} accountId
 * @param {Email} email
 */
export async function unsubscribe(accountId, email) {
  const title = t("unsubscribe.action");
  if (!(await confirmAction({ title, text: t("unsubscribe.question"), action: title }))) return;
  if ((await fetchResource("POST", messageUrl("unsubscribe", accountId, email.id))).unsubscribed) {
    toast(t("unsubscribe.done"));
    return;
  }
  const [href, url] = [/^https?:\/\//i, /^mailto:/i]
    .map((scheme) => email[UNSUBSCRIBE]?.find((each) => scheme.test(each) && URL.canParse(each)));
  const byMail = await openDialog(title, (close) => [
    h("p", null, t("unsubscribe.failed")),
    h("div", { class: "dialog-actions" },
      href && h("a", { class: "button", href, target: "_blank", rel: "noreferrer" },
        t("unsubscribe.open", { host: new URL(href).host })),
      url && h("button", { type: "button", class: "button", onClick: () => close(true) }, t("unsubscribe.write"))),
  ]);
  if (byMail && url) await openComposer({ mode: "mailto", url });
}
