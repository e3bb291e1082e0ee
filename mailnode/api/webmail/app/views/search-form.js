// A form that writes the text of a search, for those who do not know the operators.

/** @import { SearchFields } from "../mail/search-fields.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { button, checkbox, selectField, textField } from "../calendar/fields.js";
import { foldersOf } from "../mail/folders.js";
import { fieldsOfSearch, searchOfFields } from "../mail/search-fields.js";
import { view } from "../mail/view.js";
import { t } from "../texts/index.js";
import { openDialog } from "../ui/dialog.js";

/** The years that a search accepts. */
const DATE = { type: "date", min: "1000-01-01", max: "2999-12-31" };
const TEXT = { autocomplete: "off", maxLength: 200 };

/**
 * @param {string} text what the form starts with
 * @returns {Promise<string | undefined>} undefined if the user cancels
 */
export function askForSearch(text) {
  return openDialog(t("search.form"), (close) => h(SearchForm, { text, close }), "wide");
}

/** @param {{text: string, close: (text?: string) => void}} props */
function SearchForm({ text, close }) {
  // A search cannot name a folder that has a quotation mark in its path.
  const all = foldersOf(view.value.accountId);
  const named = all.filter(({ path, myRights }) => myRights.mayReadItems && !/["“”„]/.test(path));
  const places = [
    ["", t("search.usualFolders")], ["anywhere", t("search.allFolders")],
    ...named.map(({ path, label, role }) => [path, role ? label : path]),
  ];
  const [fields, setFields] = useState(() => fieldsOfSearch(text, places.map(([value]) => value)));
  const set = (/** @type {keyof SearchFields} */ name) => (/** @type {string | boolean} */ value) =>
    setFields((old) => ({ ...old, [name]: value }));
  const onSubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    close(searchOfFields(fields));
  };
  return h("form", { class: "form", "data-unguarded": "", onSubmit },
    textField(t("search.words"), fields.words, set("words"), { ...TEXT, maxLength: 500, autofocus: true }),
    h("div", { class: "search-fields" },
      textField(t("search.from"), fields.from, set("from"), TEXT),
      textField(t("search.to"), fields.to, set("to"), TEXT),
      textField(t("search.subject"), fields.subject, set("subject"), TEXT),
      selectField(t("search.folder"), fields.in, places, set("in")),
      textField(t("search.since"), fields.after, set("after"), DATE),
      textField(t("search.until"), fields.before, set("before"), DATE),
      checkbox(t("search.attachment"), fields.hasAttachment, set("hasAttachment")),
      checkbox(t("search.unread"), fields.isUnread, set("isUnread"))),
    h("div", { class: "dialog-actions" },
      button(t("common.cancel"), () => close()),
      h("button", { type: "submit", class: "button primary" }, t("search.submit"))));
}
