// "Block sender": puts an address on the deny list that the account pages show.

import { call, ownAccountId } from "../jmap/client.js";
import { t } from "../texts/index.js";
import { confirmAction } from "../ui/dialog.js";
import { showError, toast } from "../ui/toast.js";
import { LIST_ID } from "./cache.js";

const LIST_POST = "header:List-Post:asURLs";

/**
 * A list puts its own address in From if the author's would fail DMARC.
 * @param {string} address
 * @param {string} emailId
 */
async function isList(address, emailId) {
  const properties = [LIST_ID, LIST_POST];
  const { list: [email] } = await call("Email/get", { accountId: ownAccountId(), ids: [emailId], properties });
  /** @type {string[]} */
  const names = [email?.[LIST_ID] ?? "", ...email?.[LIST_POST] ?? []].map((name) => name.toLowerCase());
  const own = address.toLowerCase();
  return names.some((name) => name === `mailto:${own}` || name.endsWith(`<${own.replace("@", ".")}>`));
}

/**
 * Asks first, because refused mail cannot be brought back.
 * @param {string} address
 * @param {string} emailId the message that has it in From
 */
export async function blockSender(address, emailId) {
  const text = t(await isList(address, emailId) ? "block.textOfList" : "block.text");
  const question = { title: t("block.title", { address }), text, action: t("block.confirm") };
  if (!(await confirmAction(question))) return;
  const put = (/** @type {"allow" | "deny" | null} */ list) =>
    call("SenderList/set", { accountId: ownAccountId(), address, list });
  const { previous } = await put("deny");
  const run = () => void put(previous).then(() => toast(t("change.undone")), showError);
  toast(t("block.done", { address }), previous === "deny" ? {} : { action: { label: t("common.undo"), run } });
}
