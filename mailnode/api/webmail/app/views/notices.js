// Outages and maintenance that the support desk has announced.

import { useEffect, useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { call, connection, ownAccountId } from "../jmap/client.js";
import { recall, remember } from "../settings.js";
import { t } from "../texts/index.js";
import { Icon } from "../ui/icon.js";

const POLL_MILLISECONDS = 120_000;

/** @typedef {{id: string, title: string, text: string}} Notice */

export function Notices() {
  const [notices, setNotices] = useState(/** @type {Notice[]} */ ([]));
  const [dismissed, setDismissed] = useState(/** @type {string[]} */ (recall("notices") ?? []));
  useEffect(() => {
    const load = () => {
      if (document.hidden || connection.value !== "online") return;
      call("Notice/get", { accountId: ownAccountId() }).then(({ list }) => setNotices(list), console.warn);
    };
    load();
    const timer = setInterval(load, POLL_MILLISECONDS);
    return () => clearInterval(timer);
  }, []);
  /** @param {string} id */
  const dismiss = (id) => {
    const ids = notices.map((notice) => notice.id).filter((other) => other === id || dismissed.includes(other));
    remember("notices", ids);
    setDismissed(ids);
  };
  return h(Fragment, null, notices.filter(({ id }) => !dismissed.includes(id)).map(({ id, title, text }) =>
    h("p", { key: id },
      h(Icon, { name: "warning" }),
      h("span", null, h("strong", null, title), " · ", text),
      h("button", { type: "button", class: "link-button", onClick: () => dismiss(id) }, t("notice.dismiss")))));
}
