// The contacts page: its sidebar, the list, and one contact with its form.

/** @import { CardFields, Collection, ListedCard } from "./types.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { openComposer } from "../compose/open.js";
import { href, route } from "../route.js";
import { useStore } from "../store.js";
import { t } from "../texts/index.js";
import { Avatar } from "../ui/avatar.js";
import { confirmAction, openDialog } from "../ui/dialog.js";
import { Icon } from "../ui/icon.js";
import { Loading, Placeholder } from "../ui/placeholder.js";
import { CollectionList } from "./collections.js";
import { allows, changedFields, collectionOf, collections, labelOf, read, useAction, useQuery, write } from "./data.js";
import { Form, button, chooseFile, problem, textField } from "./fields.js";

const DIRECTORY = "directory";
/** What the server returns at a time. */
const PAGE = 500;
const PHOTO_PIXELS = 512;
/** @type {CardFields} */
const EMPTY = {
  name: "", emails: [], phones: [], addresses: [], organization: "", title: "", birthday: "", note: "", photo: "",
};

/**
 * A square JPEG, which also drops the place and time that a camera has recorded.
 * @param {File} file
 */
async function toPhoto(file) {
  const image = await createImageBitmap(file);
  const side = Math.min(image.width, image.height);
  const size = Math.min(side, PHOTO_PIXELS);
  const canvas = Object.assign(document.createElement("canvas"), { width: size, height: size });
  const [left, top] = [(image.width - side) / 2, (image.height - side) / 2];
  canvas.getContext("2d")?.drawImage(image, left, top, side, side, 0, 0, size, size);
  return canvas.toDataURL("image/jpeg", 0.85);
}

/** @typedef {{bookId: string, name?: string, etag?: string}} Target */

/** @param {{target: Target, original: CardFields, onClose: () => void}} props */
function Editor({ target, original, onClose }) {
  const [fields, setFields] = useState(original);
  const action = useAction();
  const set = (/** @type {Partial<CardFields>} */ change) => setFields((old) => ({ ...old, ...change }));
  const text = (/** @type {"name" | "organization" | "title" | "birthday" | "note"} */ name, attributes = {}) =>
    textField(t(`contacts.${name === "title" ? "jobTitle" : name}`), fields[name],
      (value) => set({ [name]: value }), attributes);
  // An empty field always follows the last value.
  const list = (/** @type {"emails" | "phones" | "addresses"} */ name, attributes = {}) =>
    h("div", { class: "field-row" }, fields[name].concat(fields[name].at(-1) === "" ? [] : [""]).map((value, index) =>
      textField(t(`contacts.${name}`), value, (typed) => set({ [name]: fields[name].toSpliced(index, 1, typed) }),
        attributes)));
  const onSave = () => {
    const [emails, phones, addresses] = [fields.emails, fields.phones, fields.addresses]
      .map((values) => values.map((value) => value.trim()).filter(Boolean));
    return write("Card/set", { ...target, fields: changedFields(original, { ...fields, emails, phones, addresses }) })
      .then(onClose);
  };
  const pick = () => chooseFile("image/*", (file) => action.run(async () => set({ photo: await toPhoto(file) })));
  return h(Form, { action, onSave, onClose },
    text("name", { autofocus: true }),
    list("emails", { inputMode: "email" }),
    list("phones", { type: "tel" }),
    h("div", { class: "field-row" }, text("organization"), text("title"),
      text("birthday", { type: /^(\d{4}-\d\d-\d\d)?$/.test(original.birthday) ? "date" : "text" })),
    list("addresses", { rows: 2 }),
    text("note", { rows: 2 }),
    h("div", { class: "field-row compact" },
      fields.photo && h("img", { class: "photo", src: fields.photo, alt: "" }),
      button(t("contacts.choosePhoto"), pick),
      fields.photo && button(t("contacts.removePhoto"), () => set({ photo: "" }))));
}

/**
 * @param {Target} target
 * @param {CardFields} original
 */
function edit(target, original) {
  const title = t(target.name ? "contacts.edit" : "contacts.new");
  void openDialog(title, (close) => h(Editor, { target, original, onClose: () => close() }), "wide");
}

function create() {
  const shown = collectionOf(route.value.book ?? "");
  const book = allows(shown, "Contributor") ? shown : collections.value?.find(({ kind }) => kind === "contacts");
  if (book) edit({ bookId: book.id }, EMPTY);
}

/** @param {{card: ListedCard, onClose: () => void}} props */
function Details({ card: { bookId, name, displayName, emails }, onClose }) {
  const action = useAction();
  /** @type {{value?: {etag?: string, fields: CardFields}, error?: string}} */
  const { value, error } = useQuery(async () => (bookId === DIRECTORY
    ? { fields: { ...EMPTY, name: displayName, emails } } : read("Card/get", { bookId, name })), []);
  if (!value) return problem(error) ?? h(Loading, null);
  const { fields, etag } = value;
  const compose = (/** @type {string} */ email) => button(email, () => {
    onClose();
    void openComposer({ mode: "new", to: [{ name: fields.name === email ? null : fields.name, email }] });
  }, { class: "link-button" });
  const rows = /** @type {const} */ ([
    ["contacts.emails", fields.emails.map(compose)],
    ["contacts.phones", fields.phones.map((phone) => h("a", { href: `tel:${phone.replace(/[^\d+]/g, "")}` }, phone))],
    ["contacts.organization", [fields.organization]], ["contacts.jobTitle", [fields.title]],
    ["contacts.addresses", fields.addresses], ["contacts.birthday", [fields.birthday]],
    ["contacts.note", [fields.note]],
  ]);
  const remove = async () => {
    const question = { title: fields.name, text: t("calendar.deleteText"), action: t("command.delete") };
    if (await confirmAction(question)) await write("Card/set", { bookId, name, etag, destroy: true }).then(onClose);
  };
  const onEdit = () => {
    onClose();
    edit({ bookId, name, etag }, fields);
  };
  return h("div", { class: "form event-details" },
    fields.photo && h("img", { class: "photo", src: fields.photo, alt: "" }),
    h("dl", { class: "message-details" }, rows.map(([label, values]) => values.some(Boolean) &&
      [h("dt", null, t(label)), h("dd", { dir: "auto" }, values.map((each) => h("div", null, each)))])),
    problem(action.error),
    allows(collectionOf(bookId), "Editor") && h("div", { class: "dialog-actions" },
      button(t("command.delete"), () => action.run(remove)), button(t("calendar.edit"), onEdit)));
}

function List() {
  const { book: current } = useStore(route);
  const link = (/** @type {string | undefined} */ book, /** @type {string} */ label) =>
    h("a", {
      class: "folder-link", href: href({ app: "contacts", book }),
      "aria-current": book === current ? "page" : undefined,
    }, h("bdi", { class: "truncate" }, label));
  return h(CollectionList, { kind: "contacts", row: (/** @type {Collection} */ book) => link(book.id, labelOf(book)) },
    h("li", { class: "collection" }, link(undefined, t("contacts.all"))),
    h("li", { class: "collection" }, link(DIRECTORY, t("contacts.directory"))));
}

function Pane() {
  const [{ book: id }, all] = [useStore(route), useStore(collections)];
  const [text, setText] = useState("");
  const [paging, setPaging] = useState({ of: "", position: 0 });
  const of = `${id} ${text}`;
  const position = paging.of === of ? paging.position : 0;
  /** @type {{value?: {total: number, list: ListedCard[]}, error?: string}} */
  const { value, error } = useQuery(() => read("Card/query", { id, text, position }), [all, of, position]);
  const book = collectionOf(id ?? "");
  const row = (/** @type {ListedCard} */ card) => {
    const show = () => openDialog(card.displayName, (close) => h(Details, { card, onClose: () => close() }));
    return h("li", null, h("button", { type: "button", class: "contact", onClick: show },
      h(Avatar, { address: { name: card.displayName, email: card.emails[0] ?? card.name } }),
      h("bdi", { class: "truncate" }, card.displayName), h("span", { class: "truncate muted" }, card.emails[0])));
  };
  const turn = (/** @type {number} */ by) => () => setPaging({ of, position: position + by });
  const onInput = (/** @type {Event} */ { target }) => setText(/** @type {HTMLInputElement} */ (target).value);
  const placeholder = t("contacts.search");
  const search = { type: "search", maxLength: 60, placeholder, "aria-label": placeholder };
  return h("main", { class: "panes single" },
    h("div", { class: "calendar-bar" },
      h("h1", null, book ? labelOf(book) : t(id === DIRECTORY ? "contacts.directory" : "contacts.all")),
      h("div", { class: "search" }, h(Icon, { name: "search" }), h("input", { ...search, value: text, onInput })),
      value && value.total > PAGE && [
        button(t("calendar.previous"), turn(-PAGE), { disabled: position === 0 }),
        button(t("calendar.next"), turn(PAGE), { disabled: position + PAGE >= value.total }),
      ],
      problem(error)),
    value?.total === 0 ? h(Placeholder, { icon: "user", title: t("contacts.empty") })
      : h("ul", { class: "contacts" }, value?.list.map(row)));
}

export default { List, Pane, create };
