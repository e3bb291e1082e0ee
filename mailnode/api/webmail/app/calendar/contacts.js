// The contacts page: its sidebar, the list, and one contact or group with its form.

/** @import { CardFields, Collection, Labeled, ListedCard, Member } from "./types.js" */
/** @import { ComponentChildren as Children } from "../../vendor/preact.js" */
/** @import { Address } from "../compose/addresses.js" */

import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { groupAddresses, isSame, isValid } from "../compose/addresses.js";
import { openComposer } from "../compose/open.js";
import { Recipients } from "../compose/recipients.js";
import { JmapError } from "../jmap/client.js";
import { href, route } from "../route.js";
import { useStore } from "../store.js";
import { isolated } from "../texts/direction.js";
import { t } from "../texts/index.js";
import { Avatar } from "../ui/avatar.js";
import { openDialog } from "../ui/dialog.js";
import { Loading, Placeholder } from "../ui/placeholder.js";
import { showError, toast } from "../ui/toast.js";
import { formatter } from "./clock.js";
import { CollectionList } from "./collections.js";
import {
  allows, changedFields, collectionOf, collections, labelOf, loadCollections, read, saveMerged, useAction, useQuery,
  write,
} from "./data.js";
import { Form, button, checkbox, chooseFile, problem, selectField, textField } from "./fields.js";

const DIRECTORY = "directory";
/** What the server returns at a time. */
const PAGE = 500;
const PHOTO_PIXELS = 512;
/** @type {CardFields} */
const EMPTY = {
  name: "", nameParts: ["", "", "", "", ""], labeledEmails: [], labeledPhones: [], labeledAddresses: [],
  isGroup: false, members: [], organization: "", title: "", birthday: "", note: "", photo: "",
};
const LABELS = /** @type {const} */ (["home", "work", "mobile", "fax", "homeFax", "workFax", "pager"]);
/** The parts of a name and of a postal address in the order of the form, with their positions in a vCard. */
const NAME = /** @type {const} */ ([["prefix", 3], ["given", 1], ["middle", 2], ["family", 0], ["suffix", 4]]);
const ADDRESS = /** @type {const} */ ([
  ["street", 2], ["apartment", 1], ["box", 0], ["postalCode", 5], ["town", 3], ["region", 4], ["country", 6],
]);

/** @param {string} label one of ours, or the text that another app has stored */
function labelText(label) {
  const known = LABELS.find((each) => each === label);
  return known ? t(`contacts.label.${known}`) : label;
}

/** @param {Labeled} value */
const isFilled = ({ parts }) => parts.some((part) => part.trim());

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

/**
 * Returns whether it is saved.
 * @param {Target} target
 * @param {CardFields} original
 * @param {CardFields} edited
 */
function save({ etag, ...target }, original, edited) {
  return saveMerged({ etag, fields: original }, changedFields(original, edited), () => read("Card/get", target),
    (change) => write("Card/set", { ...target, ...change }));
}

/** @param {string} date one without a year is `--01-31` or `--0131` */
function describeBirthday(date) {
  const [, month, day] = /^--(\d\d)-?(\d\d)$/.exec(date) ?? [];
  return day ? formatter({ day: "numeric", month: "long" }).format(Date.UTC(2000, +month - 1, +day)) : date;
}

/** @param {{target: Target, original: CardFields, initial: CardFields, onClose: () => void}} props */
function Editor({ target, original, initial, onClose }) {
  const [fields, setFields] = useState(initial);
  const action = useAction();
  const set = (/** @type {Partial<CardFields>} */ change) => setFields((old) => ({ ...old, ...change }));
  const text = (/** @type {"name" | "organization" | "title" | "birthday" | "note"} */ name, attributes = {}) =>
    textField(t(`contacts.${name === "title" ? "jobTitle" : name}`), fields[name],
      (value) => set({ [name]: value }), attributes);
  /**
   * An empty value always follows the last one.
   * @param {"labeledEmails" | "labeledPhones" | "labeledAddresses"} name
   * @param {(parts: string[], setPart: (at: number) => (text: string) => void, isNew: boolean) => Children} controls
   */
  const list = (name, controls) => {
    const [values, last] = [fields[name], fields[name].at(-1)];
    /** @type {Labeled} */
    const blank = { label: "", parts: Array(name === "labeledAddresses" ? ADDRESS.length : 1).fill("") };
    return [...values, ...(last && !isFilled(last) ? [] : [blank])].map((value, index) => {
      const change = (/** @type {Partial<Labeled>} */ changed) =>
        set({ [name]: values.toSpliced(index, 1, { ...value, ...changed }) });
      const setPart = (/** @type {number} */ at) => (/** @type {string} */ typed) =>
        change({ parts: value.parts.with(at, typed) });
      const stored = original[name].find(({ id }) => id === value.id)?.label ?? "";
      const labels = new Set(["", ...LABELS.slice(0, name === "labeledPhones" ? undefined : 2), stored]);
      const choices = [...labels].map((label) => [label, labelText(label)]);
      return h("div", { class: "field-row contact-value" }, controls(value.parts, setPart, value === blank),
        selectField(t("contacts.label"), value.label, choices, (label) => change({ label })));
    });
  };
  const onSave = async () => {
    const trimmed = (/** @type {Labeled} */ value) => (Object.values(original).flat().includes(value) ? value
      : { ...value, parts: value.parts.map((part) => part.trim()) });
    const [labeledEmails, labeledPhones, labeledAddresses] =
      [fields.labeledEmails, fields.labeledPhones, fields.labeledAddresses]
        .map((values) => values.filter(isFilled).map(trimmed));
    const all = { ...fields, labeledEmails, labeledPhones, labeledAddresses };
    if (await save(target, original, all)) onClose();
  };
  const pick = () => chooseFile("image/*", (file) => action.run(async () => set({ photo: await toPhoto(file) })));
  return h(Form, { action, onSave, onClose },
    text("name", { autofocus: true }),
    h("details", null, h("summary", null, t("contacts.nameParts")),
      h("div", { class: "field-row" }, NAME.map(([part, at]) => textField(t(`contacts.part.${part}`),
        fields.nameParts[at], (typed) => set({ nameParts: fields.nameParts.with(at, typed) }))))),
    list("labeledEmails", ([email], setPart) =>
      textField(t("contacts.emails"), email, setPart(0), { inputMode: "email" })),
    list("labeledPhones", ([phone], setPart) => textField(t("contacts.phones"), phone, setPart(0), { type: "tel" })),
    h("div", { class: "field-row" }, text("organization"), text("title"),
      text("birthday", { type: /^(\d{4}-\d\d-\d\d)?$/.test(original.birthday) ? "date" : "text" })),
    // A further address shows only its street until something is typed.
    list("labeledAddresses", (parts, setPart, isNew) => ADDRESS.slice(0, isNew ? 1 : undefined).map(([part, at]) =>
      textField(t(`contacts.part.${part}`), parts[at], setPart(at), part === "street" ? { rows: 1 } : {}))),
    text("note", { rows: 2 }),
    h("div", { class: "field-row compact" },
      fields.photo && h("img", { class: "photo", src: fields.photo, alt: "" }),
      button(t("contacts.choosePhoto"), pick),
      fields.photo && button(t("contacts.removePhoto"), () => set({ photo: "" }))));
}

/** @param {{target: Target, original: CardFields, members: Member[], onClose: () => void}} props */
function GroupEditor({ target, original, members, onClose }) {
  const [name, setName] = useState(original.name);
  const [addresses, setAddresses] = useState(groupAddresses(members));
  const [dropped, setDropped] = useState(/** @type {string[]} */ ([]));
  const onSave = async () => {
    const address = addresses.find((each) => !isValid(each))?.email;
    if (address) throw new JmapError("form", t("compose.invalidAddress", { address }));
    const has = (/** @type {Address[]} */ list, /** @type {string} */ email) =>
      list.some((each) => isSame(each, { email }));
    const gone = members.filter(({ email }) => email && !has(addresses, email)).map(({ uri }) => uri).concat(dropped);
    const known = groupAddresses(members);
    const added = addresses.filter(({ email }) => !has(known, email)).map(({ email }) => `mailto:${email}`);
    const uris = [...original.members.filter((uri) => !gone.includes(uri)), ...added];
    if (await save(target, original, { ...original, name, isGroup: true, members: uris })) onClose();
  };
  return h(Form, { action: useAction(), onSave, onClose },
    textField(t("contacts.name"), name, setName, { autofocus: true, required: true }),
    h(Recipients, { id: "members", label: t("contacts.members"), addresses, onChange: setAddresses }),
    members.filter(({ email }) => !email).map((member) => checkbox(describeMember(member),
      !dropped.includes(member.uri),
      (stays) => setDropped(stays ? dropped.filter((uri) => uri !== member.uri) : [...dropped, member.uri]))));
}

/** @param {Member} member */
function describeMember({ name, email }) {
  if (email) return name ? `${isolated(name)} <${email}>` : email;
  return name ? t("contacts.noAddress", { name }) : t("contacts.unknownMember");
}

/**
 * @param {Target} target
 * @param {CardFields} original
 * @param {CardFields} [initial] what the form starts with
 */
function edit(target, original, initial = original) {
  const title = t(target.name ? "contacts.edit" : "contacts.new");
  return openDialog(title, (close) => h(Editor, { target, original, initial, onClose: () => close() }), "wide");
}

/**
 * @param {Target} target
 * @param {CardFields} original
 * @param {Member[]} members
 */
function editGroup(target, original, members) {
  const title = t(target.name ? "contacts.editGroup" : "contacts.newGroup");
  void openDialog(title, (close) => h(GroupEditor, { target, original, members, onClose: () => close() }), "wide");
}

/** The address book that is shown if the user may add to it, and otherwise the user's first. */
function newTarget() {
  const shown = collectionOf(route.value.book ?? "");
  const book = allows(shown, "Contributor") ? shown : collections.value?.find(({ kind }) => kind === "contacts");
  return { bookId: book?.id ?? "" };
}

function create() {
  void edit(newTarget(), EMPTY);
}

/**
 * @param {string} name
 * @param {string[]} emails
 * @returns {CardFields}
 */
function fieldsOf(name, emails) {
  return { ...EMPTY, name, labeledEmails: emails.map((email) => ({ label: "", parts: [email] })) };
}

/**
 * Opens the form for a new contact with this name and address. Resolves when the form closes.
 * @param {Address} address
 */
export async function addContact({ name, email }) {
  if (!collections.value) await loadCollections();
  await edit(newTarget(), EMPTY, fieldsOf(name ?? "", [email]));
}

/** @param {{card: ListedCard, onClose: () => void}} props */
function Details({ card: { bookId, name, displayName, emails }, onClose }) {
  const action = useAction();
  /** @type {{value?: {etag?: string, fields: CardFields, members: Member[]}, error?: string}} */
  const { value, error } = useQuery(async () => (bookId === DIRECTORY
    ? { fields: fieldsOf(displayName, emails), members: [] } : read("Card/get", { bookId, name })), []);
  if (!value) return problem(error) ?? h(Loading, null);
  const { fields, etag, members } = value;
  const compose = (/** @type {Address[]} */ to) => () => {
    onClose();
    void openComposer({ mode: "new", to });
  };
  /** @type {(values: Labeled[], show: (parts: string[]) => Children) => Children[]} */
  const labeled = (values, show) => values.map(({ label, parts }) =>
    h("span", null, show(parts), label && h("span", { class: "muted" }, ` (${labelText(label)})`)));
  const recipients = groupAddresses(members);
  /** @type {[import("../texts/index.js").TextKey, Children[]][]} */
  const rows = [
    ["contacts.members", members.map(describeMember)],
    ["contacts.emails", labeled(fields.labeledEmails, ([email]) =>
      button(email, compose([{ name: fields.name === email ? null : fields.name, email }]), { class: "link-button" }))],
    ["contacts.phones", labeled(fields.labeledPhones, ([phone]) =>
      h("a", { href: `tel:${phone.replace(/[^\d+]/g, "")}` }, phone))],
    ["contacts.organization", [fields.organization]], ["contacts.jobTitle", [fields.title]],
    ["contacts.addresses", labeled(fields.labeledAddresses, (parts) =>
      ADDRESS.map(([, at]) => parts[at]).filter(Boolean).join("\n"))],
    ["contacts.birthday", [describeBirthday(fields.birthday)]], ["contacts.note", [fields.note]],
  ];
  const remove = async () => {
    const { trashId: id } = await write("Card/set", { bookId, name, etag, destroy: true });
    const run = () => void write("Trash/set", { id, restore: true }).catch(showError);
    onClose();
    if (id) toast(t("trash.moved", { name: fields.name }), { action: { label: t("common.undo"), run } });
  };
  const onEdit = () => {
    onClose();
    if (fields.isGroup) editGroup({ bookId, name, etag }, fields, members);
    else void edit({ bookId, name, etag }, fields);
  };
  return h("div", { class: "form event-details" },
    fields.photo && h("img", { class: "photo", src: fields.photo, alt: "" }),
    h("dl", { class: "message-details" }, rows.map(([label, values]) => values.some(Boolean) &&
      [h("dt", null, t(label)), h("dd", { dir: "auto" }, values.map((each) => h("div", null, each)))])),
    recipients.length > 0 && h("div", null, button(t("contacts.writeToGroup"), compose(recipients))),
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

/**
 * A search in all contacts also finds the colleagues who are not among those found. They follow the last page.
 * @param {string | undefined} id
 * @param {string} text
 * @param {number} position
 * @returns {Promise<{total: number, list: ListedCard[], colleagues: ListedCard[]}>}
 */
async function query(id, text, position) {
  /** @type {{total: number, list: ListedCard[]}[]} */
  const [own, directory] = await Promise.all([
    read("Card/query", { id, text, position }),
    !id && text.trim() ? read("Card/query", { id: DIRECTORY, text }) : { total: 0, list: [] },
  ]);
  const known = new Set(own.list.flatMap(({ emails }) => emails.map((email) => email.toLowerCase())));
  const colleagues = directory.list.filter(({ emails }) => !known.has(emails[0].toLowerCase()));
  return { ...own, colleagues: position + PAGE < own.total ? [] : colleagues };
}

function Pane() {
  const [{ book: id, find: text = "" }, all] = [useStore(route), useStore(collections)];
  const [paging, setPaging] = useState({ of: "", position: 0 });
  const of = `${id} ${text}`;
  const position = paging.of === of ? paging.position : 0;
  const { value, error } = useQuery(() => query(id, text, position), [all, of, position]);
  const book = collectionOf(id ?? "");
  const row = (/** @type {ListedCard} */ card) => {
    const show = () => openDialog(card.displayName, (close) => h(Details, { card, onClose: () => close() }));
    return h("li", null, h("button", { type: "button", class: "contact", onClick: show },
      h(Avatar, { address: { name: card.displayName, email: card.emails[0] ?? card.name } }),
      h("bdi", { class: "truncate" }, card.displayName),
      h("span", { class: "truncate muted" }, card.isGroup ? t("contacts.group") : card.emails[0]),
      h("bdi", { class: "truncate muted" }, card.organization)));
  };
  const hint = id || text ? undefined : t("contacts.colleaguesHint");
  const turn = (/** @type {number} */ by) => () => setPaging({ of, position: position + by });
  return h("main", { class: "panes single" },
    h("div", { class: "calendar-bar" },
      h("h1", null, book ? labelOf(book) : t(id === DIRECTORY ? "contacts.directory" : "contacts.all")),
      id !== DIRECTORY && button(t("contacts.newGroup"), () => editGroup(newTarget(), EMPTY, [])),
      value && value.total > PAGE && [
        button(t("calendar.previous"), turn(-PAGE), { disabled: position === 0 }),
        button(t("calendar.next"), turn(PAGE), { disabled: position + PAGE >= value.total }),
      ],
      problem(error)),
    value?.total === 0 && value.colleagues.length === 0
      ? h(Placeholder, { icon: text ? "search" : "user", title: t("contacts.empty"), text: hint })
      : h("ul", { class: "contacts" }, value?.list.map(row), value && value.colleagues.length > 0 &&
        [h("li", null, h("h2", null, t("contacts.directory"))), value.colleagues.map(row)]));
}

export default { List, Pane, create };
