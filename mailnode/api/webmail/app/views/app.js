// The frame of the page.

import { useEffect, useLayoutEffect, useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { ComposerHost } from "../compose/open.js";
import { connection, currentSession, retryNow } from "../jmap/client.js";
import { view } from "../mail/view.js";
import { currentApp, route } from "../route.js";
import { useStore } from "../store.js";
import { isolated } from "../texts/direction.js";
import { t } from "../texts/index.js";
import { Icon } from "../ui/icon.js";
import { useLoaded } from "../ui/loaded.js";
import { Loading, Placeholder } from "../ui/placeholder.js";
import { ToastHost } from "../ui/toast.js";
import { Conversation } from "./conversation.js";
import { Header } from "./header.js";
import { ListPane } from "./list.js";
import { Notices } from "./notices.js";
import { NewMessageButton, Sidebar } from "./sidebar.js";

/** The sign-in page, which then leads back here. */
export function loginUrl() {
  return `/account/login?${new URLSearchParams({ next: location.pathname + location.hash })}`;
}

/** @param {{withNotices?: boolean}} props */
function ConnectionBanner({ withNotices }) {
  const state = useStore(connection);
  const action = state === "offline"
    ? h("button", { type: "button", class: "link-button", onClick: retryNow }, t("connection.retry"))
    : h("a", { class: "link-button", href: "/account/login?next=/account/", target: "_blank" }, t("connection.signIn"));
  return h("div", { class: "connection", role: "status" },
    withNotices && h(Notices, null),
    state !== "online" &&
      h("p", null, h(Icon, { name: "warning" }), h("span", null, t(`connection.${state}`)), action));
}

/**
 * The page before the first folders have arrived.
 * @param {{problem?: string}} props
 */
export function Starting({ problem }) {
  const onRetry = () => location.reload();
  return h("main", { class: "starting" },
    useStore(connection) === "offline" && h(ConnectionBanner, null),
    problem ? h(Placeholder, { icon: "warning", title: t("app.failed"), text: problem, onRetry }) : h(Loading, null));
}

/** @param {{app: "calendar" | "contacts", isDrawer: boolean, onClose: () => void}} props */
function OtherApp(props) {
  const loaded = useLoaded(() => import("../calendar/page.js"));
  if (loaded) return h(loaded.Page, props);
  const onRetry = () => location.reload();
  return h("main", { class: "panes single" },
    loaded === null ? h(Placeholder, { icon: "warning", title: t("error.network"), onRetry }) : h(Loading, null));
}

export function App() {
  const shown = useStore(view);
  const { thread, message } = useStore(route);
  const [drawerOpen, setDrawerOpen] = useState(false);
  const app = currentApp();
  const unread = shown.folder?.unreadEmails ?? 0;
  useEffect(() => {
    const title = unread > 0 ? t("app.unreadTitle", { title: shown.title, count: unread }) : shown.title;
    document.title = `${app ? t(`${app}.title`) : isolated(title)} · ${currentSession().username}`;
  }, [shown.title, unread, app]);
  useLayoutEffect(() => route.subscribe(() => setDrawerOpen(false)), []);

  const isReading = Boolean(thread && shown.list);
  const closeDrawer = () => setDrawerOpen(false);
  const drawer = { isDrawer: drawerOpen, onClose: closeDrawer };
  return h(Fragment, null,
    h("div", { class: `shell${isReading ? " reading" : ""}${drawerOpen ? " drawer-open" : ""}` },
      h(ConnectionBanner, { withNotices: true }),
      h(Header, { drawerOpen, onToggleDrawer: () => setDrawerOpen(!drawerOpen) }),
      app ? h(OtherApp, { app, ...drawer }) : h(Sidebar, drawer),
      h("div", { class: "scrim", onClick: closeDrawer }),
      !app && h("main", { class: "panes" },
        h(ListPane, null),
        h("section", { class: "reader", "aria-label": t("conversation.label") },
          thread && isReading
            ? h(Conversation, { key: `${shown.accountId}/${thread}/${message}`, threadId: thread })
            : h(Placeholder, { icon: "unread", title: t("conversation.none"), text: t("conversation.noneHint") })),
        h(NewMessageButton, { floating: true }))),
    h(ComposerHost, null),
    h(ToastHost, null));
}
