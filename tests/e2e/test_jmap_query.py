"""JMAP's queries, threads and changes, on four nodes, so that one holds no replica of the mailbox."""

import email.utils
import re

import pytest

import jmap
import mail
from dev import Dev, people
from test_lists import PASSWORD, resource

NODES = 4
USERS = ["filters", "changes", "lists", "owner", "guest", "stranger", "failover"]
NEWEST = [{"property": "receivedAt", "isAscending": False}]


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    resources = {
        "cluster.yaml": resource("MailCluster", "dev", {"nodes": NODES, "partitions": 2}),
        "people.yaml": people(USERS),
    }
    with Dev(tmp_path_factory.mktemp("jmap-query"), resources, nodes=NODES, restart=False) as dev:
        yield dev


def ok(answer):
    assert answer[0] == "OK", answer
    return answer[1]


class User:
    """One IMAP session, and a JMAP client of each node."""

    def __init__(self, dev, name):
        self.address = f"{name}@example.org"
        self.nodes = [jmap.connect(dev, self.address, PASSWORD, node) for node in range(NODES)]
        self.jmap = self.nodes[0]
        self.imap = mail.login(dev.node(0)["imaps"], self.address, PASSWORD)
        self.days = 0

    def append(self, folder, subject, flags=None, thread=None, text="Hello", attachment=None, **fields):
        """Adds a message that was received a day after the one before. Returns its EMAILID."""
        message = mail.message(fields.pop("From", "alice@example.net"), fields.pop("To", self.address), subject)
        message.set_content(text)
        if thread:
            message["References"] = f"<{thread}@example.net>"
        for name, value in fields.items():
            del message[name]
            message[name] = value
        if attachment:
            message.add_attachment(attachment, maintype="application", subtype="pdf", filename="a.pdf")
        self.days += 1
        raw = message.as_bytes(policy=message.policy.clone(linesep="\r\n"))
        ok(self.imap.append(folder, flags, f'"{self.days:02}-Jan-2024 12:00:00 +0000"', raw))
        ok(self.imap.select(folder))
        return self.object_id("*", "EMAILID")

    def object_id(self, number, item):
        return re.search(rf"{item} \((\w+)\)", ok(self.imap.fetch(number, f"({item})"))[0].decode())[1]

    def destroy(self, folder, number):
        ok(self.imap.select(folder))
        ok(self.imap.store(number, "+FLAGS", r"(\Deleted)"))
        ok(self.imap.expunge())

    def move(self, folder, number, target):
        ok(self.imap.select(folder))
        ok(self.imap.xatom("MOVE", number, target))


def state(client, **arguments):
    return client.call("Thread/get", ids=[], **arguments)["state"]


def changes(client, kind, since, **arguments):
    """The created, updated and destroyed ids of all pages."""
    found = {"created": set(), "updated": set(), "destroyed": set()}
    while True:
        page = client.call(f"{kind}/changes", sinceState=since, **arguments)
        assert page["oldState"] == since
        assert sum(len(page[name]) for name in found) <= arguments.get("maxChanges", 5000)
        for name, ids in found.items():
            ids.update(page[name])
        since = page["newState"]
        if not page["hasMoreChanges"]:
            return tuple(found.values())


@pytest.fixture(scope="module")
def filled(dev):
    user = User(dev, "filters")
    epoch, label = email.utils.formatdate(0), {"X-Label": "Urgent"}
    ids = {
        "a": user.append("INBOX", "Budget plan", r"(\Seen)", "plan", "The quarterly numbers", From="Zoe <a@x.example>"),
        "b": user.append("INBOX", "Re: Budget plan", r"(\Flagged Work)", "plan", "numbers quarterly", Cc="carol@x.net"),
        "c": user.append("Archive", "Café", r"(\Seen)", attachment=b"%PDF" * 400_000, To="Bob <bob@x.example>"),
        "d": user.append("INBOX", "Agenda", Bcc="dave@x.example", Date=epoch, **label),
    }
    boxes = user.jmap.mailboxes()
    return user, ids, boxes["inbox"]["id"], boxes["archive"]["id"]


def named(ids, client, **arguments):
    names = {email_id: name for name, email_id in ids.items()}
    return "".join(names[email_id] for email_id in client.call("Email/query", **arguments)["ids"])


def test_every_filter_condition_selects_its_emails_on_every_node(filled):
    user, ids, inbox, archive = filled
    cases = [
        (None, "dcba"),
        ({"inMailbox": inbox}, "dba"),
        ({"inMailbox": "Fnone"}, ""),
        ({"inMailboxOtherThan": [inbox]}, "c"),
        ({"before": "2024-01-02T12:00:00Z"}, "a"),
        ({"after": "2024-01-02T12:00:00Z"}, "dcb"),
        ({"minSize": 100_000}, "c"),
        ({"maxSize": 100_000}, "dba"),
        ({"hasKeyword": "$seen"}, "ca"),
        ({"hasKeyword": "work"}, "b"),
        ({"notKeyword": "$seen", "inMailbox": inbox}, "db"),
        ({"allInThreadHaveKeyword": "$seen"}, "c"),
        ({"someInThreadHaveKeyword": "$flagged"}, "ba"),
        ({"noneInThreadHaveKeyword": "$seen"}, "d"),
        ({"hasAttachment": True}, "c"),
        ({"hasAttachment": False}, "dba"),
        ({"from": "zoe"}, "a"),
        ({"to": "bob@x"}, "c"),
        ({"cc": "carol"}, "b"),
        ({"bcc": "dave"}, "d"),
        ({"subject": "CAFÉ"}, "c"),
        ({"body": "quarterly numbers"}, "ba"),
        ({"body": '"quarterly numbers"'}, "a"),
        ({"body": "budget"}, ""),
        ({"text": "budget carol numbers"}, "b"),
        ({"text": "hello", "inMailbox": archive}, "c"),
        ({"header": ["X-Label"]}, "d"),
        ({"header": ["x-label", "calm"]}, ""),
        ({"operator": "OR", "conditions": [{"subject": "agenda"}, {"inMailbox": archive}]}, "dc"),
        ({"operator": "NOT", "conditions": [{"text": "budget"}, {"minSize": 100_000}]}, "d"),
        ({"operator": "AND", "conditions": [{"inMailbox": inbox}, {"inMailbox": archive}]}, ""),
    ]
    for number, (condition, expected) in enumerate(cases):
        assert named(ids, user.nodes[number % NODES], filter=condition, sort=NEWEST) == expected, condition


def test_results_are_sorted_collapsed_and_paged(filled):
    user, ids, inbox, _ = filled
    for sort, expected in [
        ([{"property": "receivedAt"}], "abcd"),
        ([{"property": "subject"}, {"property": "receivedAt"}], "dabc"),
        ([{"property": "from", "isAscending": False}], "adcb"),
        ([{"property": "to"}], "cdba"),
        ([{"property": "hasKeyword", "keyword": "$seen", "isAscending": False}], "cadb"),
        ([{"property": "someInThreadHaveKeyword", "keyword": "$flagged", "isAscending": False}], "badc"),
        ([{"property": "allInThreadHaveKeyword", "keyword": "$seen"}], "dbac"),
    ]:
        assert named(ids, user.jmap, sort=sort) == expected, sort
    assert named(ids, user.jmap, sort=[{"property": "size"}], position=-1) == "c"
    assert named(ids, user.jmap, sort=[{"property": "sentAt"}], limit=1) == "d"

    query = {"filter": {"inMailbox": inbox}, "sort": NEWEST}
    page = user.jmap.call("Email/query", **query, collapseThreads=True, calculateTotal=True, position=1, limit=5)
    assert (page["ids"], page["position"], page["total"]) == ([ids["b"]], 1, 2)
    assert named(ids, user.jmap, **query, anchor=ids["a"], anchorOffset=-1) == "ba"
    assert user.jmap.error("Email/query", **query, anchor=ids["c"]) == "anchorNotFound"

    ok(user.imap.select("INBOX"))
    thread = user.object_id("1", "THREADID")
    found = user.jmap.call("Thread/get", ids=[thread, "Tnone"])
    assert (found["list"], found["notFound"]) == ([{"id": thread, "emailIds": [ids["a"], ids["b"]]}], ["Tnone"])
    assert len(user.jmap.call("Thread/get", ids=None)["list"]) == 3
    counts = user.jmap.mailboxes()["inbox"]
    assert [counts[name] for name in ("totalEmails", "unreadEmails", "totalThreads", "unreadThreads")] == [3, 2, 2, 2]


def test_a_query_that_is_invalid_or_too_large_gets_the_error_of_the_rfc(filled):
    client = filled[0].jmap
    for arguments, expected in [
        ({"filter": {"colour": "red"}}, "unsupportedFilter"),
        ({"filter": {"text": " ".join(f"w{n}" for n in range(33))}}, "unsupportedFilter"),
        ({"filter": {"text": "x" * 2000}}, "unsupportedFilter"),
        ({"filter": {"before": "yesterday"}}, "invalidArguments"),
        ({"filter": {"hasKeyword": "\\Seen"}}, "invalidArguments"),
        ({"filter": {"header": []}}, "invalidArguments"),
        ({"sort": [{"property": "colour"}]}, "unsupportedSort"),
        ({"sort": [{"property": "hasKeyword"}]}, "invalidArguments"),
        ({"limit": -1}, "invalidArguments"),
    ]:
        assert client.error("Email/query", **arguments) == expected, arguments
    assert client.error("Email/changes", sinceState="nonsense") == "cannotCalculateChanges"
    assert client.error("Email/changes", sinceState=state(client), maxChanges=0) == "invalidArguments"
    assert client.call("Email/query", position=2**53, limit=2**53)["ids"] == []


def test_every_node_reports_imap_changes_at_once_for_the_state_of_another(dev):
    user = User(dev, "changes")
    ok(user.imap.create("Project"))
    flagged, moved, destroyed = (user.append("INBOX", name, thread="one") for name in "abc")
    thread = user.object_id("*", "THREADID")
    in_folder = user.append("Project", "d")
    lost_thread = user.object_id("*", "THREADID")
    states = {state(client) for client in user.nodes}
    assert len(states) == 1
    since = states.pop()

    user.destroy("INBOX", "3")
    user.move("INBOX", "2", "Archive")
    ok(user.imap.store("1", "+FLAGS", r"(\Flagged)"))
    user.append("Sent", "short-lived")
    user.destroy("Sent", "1")
    ok(user.imap.delete("Project"))
    created = user.append("INBOX", "e")
    new_thread = user.object_id("*", "THREADID")

    for most, client in enumerate(user.nodes, start=1):
        assert changes(client, "Email", since, maxChanges=most) == ({created}, {flagged, moved}, {destroyed, in_folder})
        assert changes(client, "Thread", since, maxChanges=most) == ({new_thread}, {thread}, {lost_thread})
        assert changes(client, "Email", state(user.jmap)) == (set(), set(), set())


def test_query_changes_turn_the_old_results_into_the_new(dev):
    user = User(dev, "lists")
    for subject, thread in [("news", "a"), ("other", "b"), ("news", "b"), ("news", "c")]:
        user.append("INBOX", subject, thread=thread)
    inbox = user.jmap.mailboxes()["inbox"]["id"]
    queries = [
        {"filter": {"inMailbox": inbox}, "sort": NEWEST, "collapseThreads": True},
        {"filter": {"notKeyword": "$seen", "subject": "news"}, "sort": [{"property": "receivedAt"}]},
    ]
    before = [user.jmap.call("Email/query", **query) for query in queries]

    ok(user.imap.store("4", "+FLAGS", r"(\Seen)"))
    user.destroy("INBOX", "3")
    user.append("INBOX", "news", thread="a")

    for query, old, client in zip(queries, before, user.nodes[1:], strict=False):
        since = {"sinceQueryState": old["queryState"], **query}
        delta = client.call("Email/queryChanges", **since, calculateTotal=True)
        new = client.call("Email/query", **query)
        ids = [email_id for email_id in old["ids"] if email_id not in delta["removed"]]
        for added in delta["added"]:
            ids.insert(added["index"], added["id"])
        assert (ids, delta["total"], delta["newQueryState"]) == (new["ids"], len(ids), new["queryState"])
        assert ids != old["ids"]
        assert client.error("Email/queryChanges", **since, maxChanges=1) == "tooManyChanges"


def test_a_guest_sees_only_the_folders_shared_with_them_and_a_stranger_nothing(dev):
    owner, guest, stranger = (User(dev, name) for name in ("owner", "guest", "stranger"))
    shared = owner.append("Archive", "shared secret", thread="both")
    thread = owner.object_id("*", "THREADID")
    hidden = owner.append("INBOX", "hidden secret", thread="both")
    inbox, account = owner.jmap.mailboxes()["inbox"]["id"], {"accountId": owner.jmap.account}
    ok(owner.imap.setacl("Archive", guest.address, "lr"))
    ok(owner.imap.setacl("INBOX", guest.address, "l"))

    client = guest.nodes[1]
    assert client.call("Email/query", **account, filter={"text": "secret"})["ids"] == [shared]
    assert client.call("Email/query", **account, filter={"inMailbox": inbox}, calculateTotal=True)["total"] == 0
    assert client.call("Thread/get", **account, ids=[thread])["list"] == [{"id": thread, "emailIds": [shared]}]
    since = state(client, **account)
    later = owner.append("INBOX", "later")
    assert state(client, **account) == since
    assert client.error("Email/changes", **account, sinceState=state(owner.jmap)) == "cannotCalculateChanges"

    ok(owner.imap.setacl("INBOX", guest.address, "lr"))
    ok(owner.imap.deleteacl("Archive", guest.address))
    assert changes(guest.nodes[2], "Email", since, **account, maxChanges=1) == ({hidden, later}, set(), {shared})

    assert stranger.jmap.error("Email/query", **account) == "accountNotFound"
    assert stranger.jmap.call("Thread/get", ids=[thread])["notFound"] == [thread]
    assert stranger.jmap.call("Email/query", filter={"inMailbox": inbox})["ids"] == []
    assert stranger.jmap.error("Email/query", anchor=shared) == "anchorNotFound"


def test_a_state_outlives_the_node_that_issued_it(dev):
    """The last test, because the node stays down."""
    user = User(dev, "failover")
    destroyed = user.append("INBOX", "a")
    since = user.nodes[1].call("Email/query")["queryState"]
    user.destroy("INBOX", "1")
    created = user.append("INBOX", "b")
    dev.kill(1)
    for client in (user.nodes[0], *user.nodes[2:]):
        mail.wait_for(lambda client=client: client.request(("Email/query", {}))[0][0] != "error", what="a new leader")
        assert changes(client, "Email", since) == ({created}, set(), {destroyed})
