// The open conversation. Messages that were read before are collapsed, and a long run of them is folded away.

/** @import { Email, Id } from "../jmap/types.js" */

import { useEffect, useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { ReplySlot, composerWindow, openComposer } from "../compose/open.js";
import { describeError } from "../format.js";
import { currentSession, request } from "../jmap/client.js";
import {
  DETAIL_PROPERTIES, STATE_PROPERTIES, afterWrites, batches, fetchAll, getEmail, getThread, notify, revision,
  storeEmails, storeThreads,
} from "../mail/cache.js";
import { perform } from "../mail/changes.js";
import { rowsTarget, setKeyword } from "../mail/commands.js";
import { foldersOfEmail } from "../mail/folders.js";
import { subjectDirection } from "../mail/subject.js";
import { mailChanged, openEmails, openKey, openRow, view } from "../mail/view.js";
import { listRoute, navigate, route } from "../route.js";
import { useStore } from "../store.js";
import { t } from "../texts/index.js";
import { Icon, IconButton } from "../ui/icon.js";
import { Loading, Placeholder } from "../ui/placeholder.js";
import { labelTags } from "./labels.js";
import { Message } from "./message.js";
import { Commands } from "./toolbar.js";

/** Each expanded message is a frame, so only this many expand by themselves. */
const MAX_EXPANDED = 20;
/** The shortest run of collapsed messages that is folded away. */
const MIN_FOLDED = 3;

/**
 * Fetches a thread and its emails, usually in one request: the list has cached their ids.
 * @param {Id} accountId
 * @param {Id} threadId
 * @param {Id | undefined} emailId one that is known to be in the thread
 * @param {AbortSignal} signal
 */
async function loadThread(accountId, threadId, emailId, signal) {
  const [expected = []] = batches(getThread(accountId, threadId) ?? (emailId ? [emailId] : []));
  const isKnown = expected.every((id) => getEmail(accountId, id)?.blobId);
  const options = { signal, provisional: true };
  const { threads, emails } = await afterWrites(async () => {
    const [{ list: threads }, { list: emails }] = await request([
      ["Thread/get", { accountId, ids: [threadId] }],
      ["Email/get", { accountId, ids: expected, properties: isKnown ? STATE_PROPERTIES : DETAIL_PROPERTIES }],
    ], options);
    /** @type {Id[]} */
    const others = (threads[0]?.emailIds ?? []).filter((/** @type {Id} */ id) => !expected.includes(id));
    emails.push(...(await fetchAll("Email", accountId, others, { properties: DETAIL_PROPERTIES, ...options })));
    return { threads, emails };
  });
  storeEmails(accountId, emails);
  storeThreads(accountId, [threads[0] ?? { id: threadId, emailIds: [] }]);
  notify();
}

/**
 * Loads a thread, and again whenever mail changes.
 * @param {Id} accountId
 * @param {Id} threadId
 */
function useThread(accountId, threadId) {
  const [status, setStatus] = useState({ loaded: false, problem: "" });
  useLayoutEffect(() => {
    const closed = new AbortController();
    let [outdated, loading] = [false, false];
    const load = async () => {
      outdated = true;
      if (loading) return;
      loading = true;
      try {
        while (outdated) {
          outdated = false;
          await loadThread(accountId, threadId, route.value.message, closed.signal);
          setStatus({ loaded: true, problem: "" });
        }
      } catch (error) {
        setStatus((before) => ({ ...before, problem: describeError(error) }));
      }
      loading = false;
    };
    void load();
    const unsubscribe = mailChanged.subscribe(load);
    return () => {
      unsubscribe();
      closed.abort();
    };
  }, []);
  return status;
}

/** @param {{threadId: Id}} props */
export function Conversation({ threadId }) {
  useStore(revision);
  const { accountId, list } = useStore(view);
  const { loaded, problem } = useThread(accountId, threadId);
  const cached = openEmails();
  // The saved versions of an open reply would move it up and down.
  const answered = useStore(composerWindow)?.answers;
  const isReplying = cached.some(({ id }) => id === answered);
  const emails = /** @type {Email[]} */ (cached.filter(({ blobId, keywords }) =>
    blobId && !(keywords.$draft && isReplying)));
  const isReady = loaded || (emails.length > 0 && emails.length === cached.length);
  const key = openKey();
  const index = list?.indexOf(key) ?? -1;

  const content = () => {
    if (isReady && emails.length > 0) return h(Messages, { accountId, emails });
    if (isReady) return h(Placeholder, { icon: "info", title: t("conversation.gone") });
    if (!problem) return h(Loading, null);
    const onRetry = () => mailChanged.set({});
    return h(Placeholder, { icon: "warning", title: t("conversation.failed"), text: problem, onRetry });
  };
  /**
   * @param {"up" | "down"} icon
   * @param {string} label
   * @param {number} to
   */
  const neighbour = (icon, label, to) => h(IconButton, {
    class: "wide-only", icon, label, disabled: index < 0 || !list?.emailAt(to),
    onClick: () => openRow(to, { replace: true }),
  });
  const close = () => navigate(listRoute());
  return h(Fragment, null,
    h("div", { class: "toolbar" },
      h(IconButton, { class: "back", icon: "back", label: t("conversation.back"), onClick: close }),
      key && cached.length > 0 && h(Commands, { target: rowsTarget([key]) }),
      h("span", { class: "spacer" }),
      neighbour("up", t("shortcuts.previous"), index - 1),
      neighbour("down", t("shortcuts.next"), index + 1)),
    content());
}

/**
 * Marks each message as read once, so that "Mark as unread" in another client is not reverted.
 * @param {Id} accountId
 * @param {Email[]} emails
 */
function useMarkRead(accountId, emails) {
  const shown = useRef(/** @type {Set<Id>} */ (new Set())).current;
  useEffect(() => {
    if (document.hidden) return;
    const fresh = emails.filter((email) => {
      const isAllowed = () => foldersOfEmail(accountId, email).every(({ myRights }) => myRights.maySetSeen);
      return !email.keywords.$seen && !shown.has(email.id) && isAllowed();
    });
    for (const { id } of emails) shown.add(id);
    const target = { accountId, folder: undefined, byThread: false, keys: new Set(fresh.map(({ id }) => id)) };
    if (fresh.length > 0) void perform(target, { change: setKeyword("$seen", true) });
  });
}

/** @param {{accountId: Id, emails: Email[]}} props */
function Messages({ accountId, emails }) {
  const ref = useRef(/** @type {HTMLDivElement | null} */ (null));
  /** Whether each message is expanded. It is decided when the message first appears, and then by the user. */
  const expanded = useRef(/** @type {Map<Id, boolean>} */ (new Map())).current;
  const [unfolded, setUnfolded] = useState(false);
  const [, rerender] = useState({});
  useMarkRead(accountId, emails);

  const latest = emails.findLast(({ keywords }) => !keywords.$draft);
  const unread = emails.filter(({ keywords }) => !keywords.$seen);
  const wanted = emails.find(({ id }) => id === route.value.message);
  const opening = [wanted, latest ?? emails.at(-1), ...unread.slice(-MAX_EXPANDED)];
  for (const email of emails) if (!expanded.has(email.id)) expanded.set(email.id, opening.includes(email));

  useLayoutEffect(() => {
    const pane = ref.current;
    const first = pane?.querySelector(wanted ? `[data-id="${CSS.escape(wanted.id)}"]` : ".message.expanded");
    if (pane && first instanceof HTMLElement && first.offsetTop > pane.clientHeight / 2) {
      pane.scrollTop = first.offsetTop - pane.clientHeight / 4;
    }
    // The keyboard scrolls the conversation from here on, unless the user is typing elsewhere.
    if (!document.activeElement?.closest(".composer, .search, dialog")) pane?.focus({ preventScroll: true });
  }, []);

  // The first message stays visible, and so does the one before the first expanded one.
  const foldable = useRef(emails.findIndex(({ id }, index) => index > 0 && expanded.get(id)) - 2).current;
  const folded = unfolded || foldable < MIN_FOLDED ? 0 : Math.max(Math.min(foldable, emails.length - 2), 0);
  /** @param {Email} email */
  const message = (email) => h(Message, {
    key: email.id, accountId, email, isExpanded: expanded.get(email.id) ?? false,
    onToggle: () => {
      expanded.set(email.id, !expanded.get(email.id));
      rerender({});
    },
  });
  const fold = h("button", { key: "fold", type: "button", class: "fold", onClick: () => setUnfolded(true) },
    h("span", null, t("conversation.folded", { count: folded })));
  const items = [message(emails[0]), ...(folded > 0 ? [fold] : []), ...emails.slice(1 + folded).map(message)];
  /** @param {"reply" | "replyAll" | "forward"} mode */
  const answer = (mode) => latest && h("button", {
    type: "button", class: "button", onClick: () => openComposer({ mode, accountId, emailId: latest.id }),
  }, h(Icon, { name: mode }), t(`command.${mode}`));
  const own = currentSession().username.toLowerCase();
  const hasOthers = [...(latest?.to ?? []), ...(latest?.cc ?? [])].some(({ email }) => email.toLowerCase() !== own);
  const group = { tabIndex: 0, role: /** @type {const} */ ("group"), "aria-labelledby": "conversation-subject" };
  return h("div", { ref, class: "conversation", ...group },
    h("h2", { id: "conversation-subject", dir: subjectDirection(emails[0].subject) },
      emails[0].subject?.trim() || t("list.noSubject")),
    labelTags(emails),
    h("div", { class: "messages" }, items),
    h("div", { class: "answers" }, answer("reply"), hasOthers && answer("replyAll"), answer("forward")),
    h(ReplySlot, { ids: emails.map(({ id }) => id) }));
}
