// The bar at the top: search, settings and the account menu.

/** @import { TextKey } from "../texts/index.js" */

import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { HEADERS, WEBMAIL, currentSession } from "../jmap/client.js";
import { currentApp, listRoute, navigate, route } from "../route.js";
import { showShortcuts } from "../shortcuts.js";
import { useStore } from "../store.js";
import { t } from "../texts/index.js";
import { Avatar } from "../ui/avatar.js";
import { Icon, IconButton } from "../ui/icon.js";
import { Menu } from "../ui/menu.js";
import { showError, toast } from "../ui/toast.js";
import { showSettings } from "./settings.js";

/** @type {[string, TextKey][]} */
const SEARCH_HINTS = [
  ["from:", "search.from"],
  ["to:", "search.to"],
  ["subject:", "search.subject"],
  ["filename:", "search.filename"],
  ["label:", "search.withLabel"],
  ["OR ", "search.or"],
  ["has:attachment ", "search.attachment"],
  ["is:unread ", "search.unread"],
  ["after:", "search.after"],
  ["before:", "search.before"],
  ["in:anywhere ", "search.anywhere"],
];

async function signOut() {
  if (document.querySelector(".composer")) {
    toast(t("account.closeDraftFirst"), { key: "error" });
    return;
  }
  const response = await fetch("/account/logout", { method: "POST", headers: HEADERS }).catch(() => null);
  if (response?.ok) location.replace("/account/login");
  else toast(t("account.signOutFailed"), { key: "error", error: true });
}

/** @param {{app: ReturnType<typeof currentApp>}} props */
function SearchField({ app }) {
  const { [app ? "find" : "search"]: search = "", folder } = useStore(route);
  const [text, setText] = useState(search);
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useLayoutEffect(() => setText(search), [search, folder]);

  /** @param {string} wanted */
  const go = (wanted) => {
    setText(wanted);
    if (wanted || search) navigate(app ? { ...route.value, find: wanted } : { ...listRoute(), search: wanted });
    input.current?.blur();
  };
  const onInput = () => {
    const typed = input.current?.value ?? "";
    setText(typed);
    if (app === "contacts") navigate({ ...route.value, find: typed }, { replace: search !== "" });
  };
  /** @param {Event} event */
  const onSubmit = (event) => {
    event.preventDefault();
    go(input.current?.value.trim() ?? "");
  };
  /** @param {[string, TextKey]} hint */
  const hint = ([term, description]) => {
    // The field keeps the focus. Keyboard users type the term.
    const onMouseDown = (/** @type {Event} */ event) => {
      event.preventDefault();
      setText(text + term);
    };
    return h("li", { onMouseDown }, h("code", null, term.trim()), h("span", null, t(description)));
  };
  const showForm = () => import("./search-form.js")
    .then(({ askForSearch }) => askForSearch(text)).then((wanted) => wanted !== undefined && go(wanted), showError);
  const label = t(app ? `${app}.search` : "search.label");
  return h("form", { class: "search", role: "search", onSubmit },
    h(Icon, { name: "search" }),
    h("input", {
      ref: input, id: "search", type: "search", dir: "auto", value: text, autocomplete: "off",
      maxLength: app ? 60 : 500, placeholder: label, "aria-label": label, onInput,
      onKeyDown: (/** @type {KeyboardEvent} */ { key }) => key === "Escape" && input.current?.blur(),
    }),
    text !== "" && h(IconButton, { icon: "close", label: t("search.clear"), onClick: () => go("") }),
    !app && h(IconButton, { icon: "filter", label: t("search.form"), onClick: showForm }),
    !app && /(^|\s)$/.test(text) && h("ul", { class: "search-hints" }, SEARCH_HINTS.map(hint)));
}

/** @param {{drawerOpen: boolean, onToggleDrawer: () => void}} props */
export function Header({ drawerOpen, onToggleDrawer }) {
  const { username, capabilities } = currentSession();
  const { accountUrl, helpUrl, organisation = {} } = capabilities[WEBMAIL];
  const app = currentApp();
  const drawer = t(app ? `${app}.collections` : "folder.all");
  const toggle = { "aria-label": drawer, "aria-expanded": drawerOpen, onClick: onToggleDrawer };
  const logo = organisation.logoUrl
    ? h("img", { class: "own-logo", src: organisation.logoUrl, alt: "" })
    : h("span", { class: "logo" }, h(Icon, { name: app === "contacts" ? "user" : app ?? "unread" }));
  const help = t("account.help");
  return h("header", { class: "header" },
    h("button", { type: "button", class: "icon-button drawer-toggle", ...toggle }, h(Icon, { name: "menu" })),
    h("a", { class: "brand", href: app ? `#app=${app}` : "#" },
      logo, organisation.name ? h("bdi", null, organisation.name) : t(`${app ?? "app"}.title`)),
    h(SearchField, { key: app, app }),
    h("span", { class: "spacer" }),
    h("a", { class: "icon-button wide-only", href: helpUrl, title: help, "aria-label": help },
      h(Icon, { name: "help" })),
    h(IconButton, { class: "wide-only", icon: "settings", label: t("settings.title"), onClick: showSettings }),
    h(Menu, {
      label: t("account.menu"),
      heading: username,
      class: "account-button",
      items: [
        { label: t("settings.title"), icon: "settings", run: showSettings },
        { label: t("account.title"), icon: "user", href: accountUrl },
        { label: t("shortcuts.title"), icon: "keyboard", run: showShortcuts },
        { label: help, icon: "help", href: helpUrl },
        { label: t("account.signOut"), icon: "signOut", run: signOut },
      ],
    }, h(Avatar, { address: { name: null, email: username } })));
}
