// The settings dialog. Each change is saved at once.

/** @import { FunctionComponent } from "../../vendor/preact.js" */
/** @import { Settings } from "../settings.js" */

import { useEffect, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { describeError } from "../format.js";
import { ownAccountId } from "../jmap/client.js";
import { recall, settings, updateSettings } from "../settings.js";
import { useStore } from "../store.js";
import { LANGUAGES, t } from "../texts/index.js";
import { openDialog } from "../ui/dialog.js";
import { IconButton } from "../ui/icon.js";
import { showError } from "../ui/toast.js";

const THEMES = /** @type {const} */ (["system", "light", "dark"]);
const UNDO_SECONDS = [0, 5, 10, 20, 30];

export async function showSettings() {
  const before = settings.value;
  await openDialog(t("settings.title"), () => h(SettingsForm, null), "wide");
  const { language, timeZone } = settings.value;
  if (language === before.language && timeZone === before.timeZone) return;
  updateSettings({ language, timeZone }).then(() => location.reload(), showError);
}

function SettingsForm() {
  const current = useStore(settings);
  const [problem, setProblem] = useState("");
  const [signatures, setSignatures] = useState(/** @type {{editor: FunctionComponent} | null} */ (null));
  /** @param {unknown} error */
  const fail = (error) => setProblem(describeError(error));
  useEffect(() => {
    import("../compose/signatures.js").then(({ SignatureEditor }) => setSignatures({ editor: SignatureEditor }), fail);
  }, []);

  /** @param {Partial<Settings>} changes */
  const save = (changes) => updateSettings(changes).catch(fail);
  const [isNotified, setNotified] = useState(recall("notified") === ownAccountId());
  const toggleNotifications = async () => {
    setNotified(!isNotified);
    try {
      // Safari asks only during the click.
      if (!isNotified && (await Notification.requestPermission()) !== "granted") setProblem(t("push.denied"));
      else await (await import("../jmap/subscription.js"))[isNotified ? "unsubscribe" : "subscribe"]();
    } catch (error) {
      fail(error);
    }
    setNotified(recall("notified") === ownAccountId());
  };
  /** @type {[string, string][]} */
  const languages = Object.entries(LANGUAGES).map(([code, name]) =>
    [code, code === "en" ? name : t("settings.translated", { name })]);
  /** @type {[string, string][]} */
  const zones = [...new Set(["UTC", ...Intl.supportedValuesOf("timeZone")])].map((name) => [name, name]);
  /**
   * @template {"theme" | "undoSendSeconds" | "language" | "timeZone"} K
   * @param {K} key
   * @param {[Settings[K], string][]} options
   */
  const choice = (key, options) => {
    const onChange = (/** @type {Event} */ { target }) =>
      save({ [key]: options[/** @type {HTMLSelectElement} */ (target).selectedIndex][0] });
    return h("div", { class: "field" },
      h("label", { for: `setting-${key}` }, t(`settings.${key}`)),
      h("select", { id: `setting-${key}`, class: "input", onChange },
        options.map(([value, text]) => h("option", { selected: value === current[key] }, text))));
  };
  /** @param {"conversations" | "compactList" | "shortcuts" | "openNext" | "plainText" | "mailReminders"} key */
  const toggle = (key) => h("label", { class: "check" },
    h("input", { type: "checkbox", checked: current[key], onChange: () => save({ [key]: !current[key] }) }),
    t(`settings.${key}`));
  /** @param {string} address */
  const imageSender = (address) => h("li", { key: address },
    h("span", { class: "truncate" }, address),
    h(IconButton, {
      icon: "close",
      label: t("settings.removeSender", { address }),
      onClick: () => save({ imageSenders: current.imageSenders.filter((each) => each !== address) }),
    }));
  const handleMailto = () => navigator.registerProtocolHandler("mailto", `${location.origin}/mail/#mailto=%s`);

  return h("div", { class: "settings", "data-unguarded": "" },
    problem && h("p", { class: "form-error", role: "alert" }, problem),
    h("section", null,
      h("div", { class: "settings-pair" },
        choice("language", [["", t("settings.browser")], ...languages]),
        choice("timeZone", [["", t("settings.browser")], ...zones]),
        choice("theme", THEMES.map((theme) => [theme, t(`settings.theme.${theme}`)])),
        choice("undoSendSeconds", UNDO_SECONDS.map((count) => {
          return [count, count ? t("settings.seconds", { count }) : t("settings.off")];
        }))),
      h("div", null, toggle("conversations"), toggle("compactList"), toggle("openNext"), toggle("plainText"),
        toggle("shortcuts"),
        "PushManager" in window && h("label", { class: "check" },
          h("input", { type: "checkbox", checked: isNotified, onChange: toggleNotifications }), t("push.setting")),
        toggle("mailReminders")),
      "registerProtocolHandler" in navigator && h("p", null,
        h("button", { type: "button", class: "link-button", onClick: handleMailto }, t("settings.mailto")))),
    h("section", null, h("h3", null, t("settings.signatures")), signatures && h(signatures.editor, null)),
    current.imageSenders.length > 0 && h("section", null,
      h("h3", null, t("settings.imageSenders")),
      h("ul", { class: "settings-senders" }, current.imageSenders.map(imageSender))),
    h("section", null,
      h("h3", null, t("account.title")),
      h("p", { class: "settings-links" },
        h("a", { href: "/account/out-of-office" }, t("account.outOfOffice")),
        h("a", { href: "/account/filters" }, t("account.filters")),
        h("a", { href: "/account/senders" }, t("account.senders")),
        h("a", { href: "/account/sharing" }, t("account.sharing")),
        h("a", { href: "/account/security" }, t("account.security")))));
}
