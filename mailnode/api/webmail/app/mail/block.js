// "Block sender": puts an address on the deny list that the account pages show.

import { call, ownAccountId } from "../jmap/client.js";
import { t } from "../texts/index.js";
import { confirmAction } from "../ui/dialog.js";
import { showError, toast } from "../ui/toast.js";

/**
 * Asks first, because refused mail cannot be brought back.
 * @param {string} address
 */
export async function blockSender(address) {
  const question = { title: t("block.title", { address }), text: t("block.text"), action: t("block.confirm") };
  if (!(await confirmAction(question))) return;
  const put = (/** @type {"allow" | "deny" | null} */ list) =>
    call("SenderList/set", { accountId: ownAccountId(), address, list });
  const { previous } = await put("deny");
  const run = () => void put(previous).then(() => toast(t("change.undone")), showError);
  toast(t("block.done", { address }), previous === "deny" ? {} : { action: { label: t("common.undo"), run } });
}
