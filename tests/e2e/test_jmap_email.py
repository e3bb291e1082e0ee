"""JMAP emails, identities, submission and vacation (RFC 8621) against IMAP and SMTP (`quorumail dev`)."""

import email
import email.policy
import re
import smtplib
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

import jmap
import mail
import managesieve
from dev import BIN, Dev, people
from test_alerts import rot
from test_lists import PASSWORD, mailing_list, resource

NAMES = "alice bob carol dora team full mute printer away".split()
ALICE, BOB, CAROL, DORA, TEAM, FULL, MUTE, PRINTER, AWAY = (f"{name}@example.org" for name in NAMES)
RACER, PACKED = "racer@example.org", "packed@example.org"
MAILBOXES = {
    "racer": {},
    "packed": {"quota": {"messages": 2}},
    "carol": {
        "displayName": "Carol Müller",
        "aliases": ["cm@example.org"],
        "permissions": {"sendAs": ["pr@example.org"]},
    },
    "team": {
        "displayName": "The Team",
        "shares": [{"address": CAROL, "role": "Editor", "sendAs": True}, {"address": BOB, "role": "Reader"}],
    },
    "full": {"quota": {"messages": 1}},
    "mute": {"permissions": {"send": False}},
    "printer": {"sendingLimits": {"recipientsPerHour": 1}},
    "away": {"autoReply": {"subject": "From the resource", "text": "Away."}},
}


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    login = {"passwordSecretRef": {"name": "people", "key": "alice"}}
    own = [
        resource("Mailbox", name, {"address": f"{name}@example.org", **login, **spec})
        for name, spec in MAILBOXES.items()
    ]
    resources = {
        "cluster.yaml": resource("MailCluster", "dev", {"partitions": 4}),
        "people.yaml": people(["alice", "bob", "dora"]),
        "own.yaml": "\n---\n".join(own),
        "list.yaml": mailing_list("club", [ALICE, DORA]),
    }
    with Dev(tmp_path_factory.mktemp("jmap-email"), resources, nodes=3) as dev:
        carol = jmap.connect(dev, CAROL)
        mail.wait_for(lambda: carol.account_of(TEAM), within=60, what="the shares")
        yield dev


class User:
    """A JMAP client with the shortcuts of these tests. `box` maps roles to mailbox ids."""

    def __init__(self, dev, address, node=0):
        self.dev, self.address = dev, address
        self.client = jmap.connect(dev, address, node=node)
        self.call = self.client.call
        self.box = {role: mailbox["id"] for role, mailbox in self.client.mailboxes().items()}

    def imap(self):
        return mail.login(self.dev.node(1)["imaps"], self.address, PASSWORD)

    def create(self, method, item, **arguments):
        """The created object, or the SetError."""
        done = self.call(method, **{"emails" if method == "Email/import" else "create": {"k": item}}, **arguments)
        return (done["created"] or done["notCreated"])["k"]

    def update(self, method, key, patch, **arguments):
        """None, or the type of the SetError."""
        done = self.call(method, update={key: patch}, **arguments)
        return done["notUpdated"][key]["type"] if done["notUpdated"] else done["updated"][key]

    def get(self, key, **arguments):
        [found] = self.call("Email/get", ids=[key], **arguments)["list"]
        return found

    def add(self, raw, **fields):
        item = {"blobId": self.client.upload(raw), "mailboxIds": {self.box["inbox"]: True}, **fields}
        return self.create("Email/import", item)

    def draft(self, *to, **fields):
        """Its subject is unique, and is its X-Token."""
        token = uuid.uuid4().hex
        item = {
            "mailboxIds": {self.box["drafts"]: True},
            "keywords": {"$draft": True},
            "from": [{"email": self.address}],
            "to": [{"email": address} for address in to],
            "subject": token,
            "header:X-Token:asText": token,
            "bodyValues": {"1": {"value": "Hello"}},
            "textBody": [{"partId": "1"}],
        }
        return self.create("Email/set", item | fields) | {"token": token}

    def send(self, draft, envelope=None, **arguments):
        identity = self.call("Identity/get")["list"][0]["id"]
        item = {"identityId": identity, "emailId": draft["id"], "envelope": envelope}
        return self.create("EmailSubmission/set", item, **arguments)


def envelope(sender, *to, **parameters):
    return {"mailFrom": {"email": sender, "parameters": parameters}, "rcptTo": [{"email": address} for address in to]}


def ok(answer):
    assert answer[0] == "OK", answer
    return answer[1]


def inbox(dev, address, node=1):
    with mail.login(dev.node(node)["imaps"], address, PASSWORD) as client:
        if ok(client.select("INBOX", readonly=True)) == [b"0"]:
            return []
        parts = [part[1] for part in ok(client.fetch("1:*", "(BODY.PEEK[])")) if isinstance(part, tuple)]
    return [email.message_from_bytes(raw, policy=email.policy.default) for raw in parts]


def received(dev, address, token, node=1):
    return [message for message in inbox(dev, address, node) if message["X-Token"] == token]


def command(dev, *words):
    done = subprocess.run([BIN / "quorumail", "--dev", dev.directory / "data", *words], capture_output=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout.decode()


def test_imap_and_jmap_see_each_others_changes(dev):
    bob = User(dev, BOB)
    with bob.imap() as imap:
        ok(imap.append("INBOX", r"(\Flagged Work)", None, bytes(mail.message(ALICE, BOB, "both"))))
        ok(imap.select("INBOX"))
        key = re.search(r"EMAILID \((\w+)\)", ok(imap.fetch("*", "(EMAILID)"))[0].decode())[1]
        assert bob.get(key, properties=["keywords", "subject"]) == {
            "id": key,
            "subject": "both",
            "keywords": {"$flagged": True, "work": True},
        }

        both = {bob.box["archive"]: True, bob.box["trash"]: True}
        assert bob.update("Email/set", key, {"mailboxIds": both, "keywords/$seen": True, "keywords/work": None}) is None
        for folder, count in [("INBOX", 0), ("Trash", 1), ("Archive", 1)]:
            ok(imap.select(folder))
            assert len(ok(imap.search(None, "EMAILID", key, "SEEN FLAGGED UNKEYWORD Work"))[0].split()) == count, folder
        ok(imap.store("*", "+FLAGS", r"(\Deleted)"))
        ok(imap.expunge())
        assert bob.get(key)["mailboxIds"] == {bob.box["trash"]: True}

        for patch in [
            {"mailboxIds": {}},
            {f"mailboxIds/{bob.box['trash']}": None},
            {"subject": "x"},
            {"keywords/a b": True},
        ]:
            assert bob.update("Email/set", key, patch) == "invalidProperties", patch
        assert bob.client.error("Email/set", ifInState="stale", destroy=[key]) == "stateMismatch"
        assert User(dev, ALICE).call("Email/set", destroy=[key])["notDestroyed"][key]["type"] == "notFound"
        assert bob.call("Email/set", destroy=[key])["destroyed"] == [key]
        assert ok(imap.select("Trash")) == [b"0"]
    assert bob.call("Email/get", ids=[key])["notFound"] == [key]


def test_many_emails_change_with_a_few_commands(dev):
    dora = User(dev, DORA)
    blob, trash = dora.client.upload(b"Subject: many\r\n\r\nx\r\n"), {dora.box["trash"]: True}
    emails = {
        str(n): {"blobId": blob, "mailboxIds": trash, "receivedAt": f"2020-01-01T00:{n // 60:02}:{n % 60:02}Z"}
        for n in range(100)
    }
    keys = [created["id"] for created in dora.call("Email/import", emails=emails)["created"].values()]
    assert dora.create("Email/import", emails["0"])["type"] == "alreadyExists"
    patch = {"mailboxIds": {dora.box["archive"]: True}, "keywords": {"$seen": True}}
    assert len(dora.call("Email/set", update=dict.fromkeys(keys, patch))["updated"]) == 100
    with dora.imap() as imap:
        ok(imap.select("Archive"))
        lines = [line.decode() for line in ok(imap.fetch("1:*", "(FLAGS MODSEQ)"))]
    # Each command has one MODSEQ.
    assert sum("\\Seen" in line for line in lines) == 100
    assert len({re.search(r"MODSEQ \((\d+)\)", line)[1] for line in lines}) == 1


def test_concurrent_removals_from_two_mailboxes_leave_a_copy(dev):
    clients = [User(dev, DORA, node) for node in (0, 1)]
    dora = clients[0]
    boxes = [dora.box["drafts"], dora.box["trash"]]
    keys = [dora.add(b"Subject: %d\r\n\r\n" % n, mailboxIds=dict.fromkeys(boxes, True))["id"] for n in range(5)]
    with ThreadPoolExecutor(2) as pool:
        for key in keys:
            removals = [
                pool.submit(client.update, "Email/set", key, {f"mailboxIds/{box}": None})
                for client, box in zip(clients, boxes, strict=True)
            ]
            assert [removal.result() for removal in removals] != [None, None]
    assert dora.call("Email/get", ids=keys, properties=["mailboxIds"])["notFound"] == []


def at_once(dev, method, calls):
    """Sends the calls at the same time, over all nodes. Returns the name and the arguments of each response."""
    clients = [jmap.connect(dev, RACER, node=number % 3) for number in range(len(calls))]
    with ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(lambda client, call: client.request((method, call))[0], clients, calls))


def test_concurrent_removals_leave_a_copy_while_imap_clients_expunge(dev):
    user, answers = User(dev, RACER), []
    folders = {name: user.create("Mailbox/set", {"name": name})["id"] for name in "ab"}
    both = dict.fromkeys(folders.values(), True)
    created = user.call("Email/set", create={f"k{n}": {"mailboxIds": both, "subject": f"{n}"} for n in range(20)})
    keys = [one["id"] for one in created["created"].values()]

    def expunge(imap):
        while not answers:
            ok(imap.expunge())

    with ThreadPoolExecutor(2) as pool, user.imap() as a, user.imap() as b:
        for name, imap in (("a", a), ("b", b)):
            ok(imap.select(name))
        expunging = pool.map(expunge, (a, b))
        calls = [{"update": {key: {f"mailboxIds/{folder}": None} for key in keys}} for folder in both]
        answers += at_once(dev, "Email/set", calls)
        list(expunging)
    found = user.call("Email/get", ids=keys, properties=["mailboxIds"])["list"]
    assert [len(one["mailboxIds"]) for one in found] == [1] * 20
    assert sorted(key for _, done in answers for key in done["updated"] or ()) == sorted(keys)


def test_only_one_of_several_calls_with_the_same_state_succeeds(dev):
    user = User(dev, RACER)
    key, identity = user.draft(RACER)["id"], user.call("Identity/get")["list"][0]["id"]
    filed = {"blobId": key, "mailboxIds": {user.box["archive"]: True}}
    sent = [
        {"identityId": identity, "emailId": key, "envelope": envelope(RACER, f"racer+{n}@example.org")}
        for n in range(4)
    ]
    for method, arguments in [
        ("Email/set", lambda n: {"update": {key: {f"keywords/k{n}": True}}}),
        ("Email/set", lambda _: {"update": {key: {"keywords/same": True}}}),
        ("Email/import", lambda n: {"emails": {"k": filed | {"receivedAt": f"202{n}-01-01T00:00:00Z"}}}),
        ("Mailbox/set", lambda n: {"create": {"k": {"name": f"new{n}"}}}),
        ("Mailbox/set", lambda n: {"update": {user.box["junk"]: {"name": f"Junk{n}"}}}),
        ("Mailbox/set", lambda n: {"update": {user.box["sent"]: {"sortOrder": 20 + n}}}),
        ("Identity/set", lambda n: {"update": {identity: {"name": f"{n}"}}}),
        ("VacationResponse/set", lambda n: {"update": {"singleton": {"subject": f"{n}"}}}),
        ("EmailSubmission/set", lambda n: {"create": {"k": sent[n]}}),
    ]:
        get = method.split("/")[0] + "/get"
        state = user.call(get, ids=[])["state"]
        answers = at_once(dev, method, [{"ifInState": state, **arguments(n)} for n in range(4)])
        assert [done["type"] for name, done in answers if name == "error"] == ["stateMismatch"] * 3, answers
        [winner] = (done for name, done in answers if name == method)
        assert winner["created"] or winner["updated"], winner
        assert user.call(get, ids=[])["state"] == winner["newState"] != state


def test_concurrent_patches_of_one_object_all_take_effect(dev):
    user = User(dev, RACER)
    identity = user.call("Identity/get")["list"][0]["id"]
    for kind, key, names in [
        ("Identity", identity, ["name", "textSignature", "htmlSignature"]),
        ("VacationResponse", "singleton", ["subject", "textBody", "htmlBody"]),
    ]:
        at_once(dev, f"{kind}/set", [{"update": {key: {name: name}}} for name in names])
        [found] = user.call(f"{kind}/get", ids=[key])["list"]
        assert [found[name] for name in names] == names


def test_a_reply_that_names_only_its_parent_stays_in_the_thread(dev):
    user = User(dev, RACER)

    def reply(own, parent):
        return f"From: {RACER}\r\nMessage-ID: <{own}@chain>\r\nReferences: <{parent}@chain>\r\n\r\nx\r\n".encode()

    thread = user.add(b"Message-ID: <a@chain>\r\n\r\nx\r\n")["threadId"]
    mail.submit(dev.node(2)["submission"], RACER, PASSWORD, email.message_from_bytes(reply("b", "a")), RACER, [RACER])
    mail.wait_for(lambda: len(user.call("Thread/get", ids=[thread])["list"][0]["emailIds"]) == 2)
    with user.imap() as imap:
        ok(imap.append("INBOX", None, None, reply("c", "b")))
        assert user.add(reply("d", "c"))["threadId"] == thread
        ok(imap.select("INBOX"))
        assert b" ".join(ok(imap.fetch("1:*", "(THREADID)"))).count(thread.encode()) == 4
        assert len(ok(imap.search(None, "THREADID", thread))[0].split()) == 4


def test_a_full_mailbox_takes_copies_to_trash_up_to_twice_its_quota(dev):
    with mail.login(dev.node(0)["imaps"], PACKED, PASSWORD) as imap:
        for _ in range(2):
            ok(imap.append("INBOX", None, None, b"Subject: x\r\n\r\n"))
        ok(imap.select("INBOX"))
        assert b"OVERQUOTA" in imap.copy("1", "Archive")[1][0]
        assert b"OVERQUOTA" in imap.append("Trash", None, None, b"Subject: x\r\n\r\n")[1][0]
        ok(imap.copy("1", "Trash"))
        assert b"OVERQUOTA" in imap.copy("1:2", "Trash")[1][0]


def test_a_draft_is_valid_mime_and_no_value_injects_a_header(dev):
    alice = User(dev, ALICE)
    content = bytes(range(256)) * 6000
    files = [
        {"blobId": alice.client.upload(content), "type": "application/pdf", "name": "März\r\nX-Evil: 1.pdf"},
        {"blobId": alice.client.upload(b"pixels"), "type": "image/png", "cid": "logo", "disposition": "inline"},
    ]
    values = {"1": {"value": "Grüße\n"}, "2": {"value": '<img src="cid:logo">'}}
    draft = alice.draft(
        BOB, subject="Hi\r\nX-Evil: 1", bodyValues=values, htmlBody=[{"partId": "2"}], attachments=files
    )
    message = email.message_from_bytes(alice.client.download(draft["blobId"]).body, policy=email.policy.default)
    assert [
        part.get_content_subtype() for part in message.walk()
    ] == "mixed alternative plain related html png pdf".split()
    assert not any(part["X-Evil"] or part.defects for part in message.walk())
    assert [part.get_content() for part in message.iter_attachments()] == [content]

    found = alice.get(draft["id"], fetchTextBodyValues=True)
    assert (found["size"], found["threadId"], found["hasAttachment"]) == (draft["size"], draft["threadId"], True)
    assert [value["value"] for value in found["bodyValues"].values()] == ["Grüße\n"]
    pdf = found["attachments"][1] | {"partId": None}
    forward = alice.draft(BOB, attachments=[pdf, {"blobId": draft["blobId"], "type": "message/rfc822"}])
    copy, attached = alice.get(forward["id"])["attachments"]
    assert (copy["size"], alice.client.download(copy["blobId"]).body) == (len(content), content)
    parsed = alice.call("Email/parse", blobIds=[attached["blobId"], copy["blobId"], "absent"])
    assert (parsed["notParsable"], parsed["notFound"]) == ([copy["blobId"]], ["absent"])
    assert alice.client.download(parsed["parsed"][attached["blobId"]]["attachments"][0]["blobId"]).body == b"pixels"

    assert alice.draft("a@example.org>\r\nX-Evil: 1")["properties"] == ["to"]
    assert alice.draft(BOB, attachments=[pdf] * 20)["type"] == "tooLarge"
    assert User(dev, BOB).draft(ALICE, attachments=[pdf])["type"] == "blobNotFound"


def test_saving_an_unchanged_draft_does_not_lose_it(dev):
    alice = User(dev, ALICE)
    item = {
        "mailboxIds": {alice.box["drafts"]: True},
        "messageId": ["same@example.org"],
        "sentAt": "2030-01-01T00:00:00Z",
    }
    old = alice.create("Email/set", item)["id"]
    new = alice.create("Email/set", item, destroy=[old])["id"]
    assert alice.call("Email/get", ids=[old, new])["notFound"] == [old]


@pytest.mark.parametrize(
    ("raw", "expected", "text", "has_problem"),
    [
        (
            b"From: J\xfcrgen <j@x.org>\nSubject: K\xf6ln\nDate: never\n\nbare\nlines\n",
            {"from": [{"name": "Jürgen", "email": "j@x.org"}], "subject": "Köln", "sentAt": None},
            "bare\nlines\n",
            False,
        ),
        (
            b"To: undisclosed-recipients:;\r\nSubject: =?utf-8?Q?K=C3?= =?utf-8?Q?=B6ln?=\r\nMessage-ID: bare@x\r\n"
            b"Content-Type: multipart/mixed; boundary=absent\r\n\r\ntext",
            {"to": [], "cc": None, "subject": "Köln", "messageId": ["bare@x"]},
            "text",
            False,
        ),
        (
            b"Date: 1 Jan 99 10:00 EST\r\nContent-Type: text/plain; charset=iso-2022-jp\r\n\r\n\x1b$BF|K\\\x1b(B",
            {"sentAt": "1999-01-01T10:00:00-05:00", "preview": "日本"},
            "日本",
            False,
        ),
        (
            b"Content-Type: multipart/alternative; boundary=b\r\n\r\n--b\r\nContent-Type: text/html; charset=utf-8\r\n"
            b"Content-Transfer-Encoding: quoted-printable\r\n\r\n<p>cut=FF",
            {"hasAttachment": False},
            "<p>cut\ufffd",
            True,
        ),
        (b"X-Pad: " + b"x\r\n " * 20000 + b"x\r\nSubject: last\r\n\r\nbody", {"subject": "last"}, "body", False),
    ],
    ids=["latin-1", "no-boundary", "iso-2022", "truncated", "long-header"],
)
def test_odd_mime_is_readable(dev, raw, expected, text, has_problem):
    alice = User(dev, ALICE)
    found = alice.get(alice.add(raw)["id"], fetchTextBodyValues=True)
    assert {name: found[name] for name in expected} == expected
    [part] = found["textBody"]
    assert found["bodyValues"][part["partId"]] == {
        "value": text,
        "isEncodingProblem": has_problem,
        "isTruncated": False,
    }


def test_a_corrupt_message_does_not_hide_the_others(dev):
    alice, words = User(dev, ALICE), uuid.uuid4().hex.encode()
    with alice.imap() as imap:
        for text in (b"before", words, b"after"):
            ok(imap.append("Archive", None, None, b"Subject: neighbours\r\n\r\n" + text + b"\r\n"))
        ok(imap.select("Archive"))
        keys = re.findall(r"EMAILID \((\w+)\)", b" ".join(ok(imap.fetch("1:*", "(EMAILID)"))).decode())[-3:]
    assert alice.call("Email/get", ids=keys, properties=["size"])["notFound"] == []

    def replicas():
        journals = (dev.directory / "data").glob("node-*/data/journal/*")
        return {path.parent for path in journals if words in path.read_bytes()}

    mail.wait_for(lambda: len(replicas()) == 3, what="the message on every replica")
    repair = rot(dev, words)
    try:
        found = alice.call("Email/get", ids=keys, fetchTextBodyValues=True)
        snippets = alice.call("SearchSnippet/get", filter={"text": "after"}, emailIds=keys)["list"]
    finally:
        repair()
    assert ([one["preview"] for one in found["list"]], found["notFound"]) == (["before", "after"], [keys[1]])
    assert snippets[-1]["preview"] == "<mark>after</mark>"


def test_a_snippet_is_escaped_and_marks_the_terms(dev):
    alice = User(dev, ALICE)
    key = alice.add(b"Subject: <b>Invoice</b>\r\n\r\nYour INVOICE & <script>\r\n")["id"]
    found = alice.call("SearchSnippet/get", filter={"text": "invoice"}, emailIds=[key, "absent"])
    assert found["notFound"] == ["absent"]
    assert found["list"] == [
        {
            "emailId": key,
            "subject": "&lt;b&gt;<mark>Invoice</mark>&lt;/b&gt;",
            "preview": "Your <mark>INVOICE</mark> &amp; &lt;script&gt;",
        }
    ]


def test_rights_and_quotas_are_set_errors(dev):
    carol, bob, full = User(dev, CAROL), User(dev, BOB), User(dev, FULL)
    team = carol.client.account_of(TEAM)
    shared = {role: mailbox["id"] for role, mailbox in carol.client.mailboxes(team).items()}
    own = carol.add(b"Subject: for the team\r\n\r\nx\r\n", keywords={"$flagged": True})["id"]
    key = carol.create(
        "Email/copy",
        {"id": own, "mailboxIds": {shared["inbox"]: True}},
        fromAccountId=carol.client.account,
        accountId=team,
        onSuccessDestroyOriginal=True,
    )["id"]
    assert carol.call("Email/get", ids=[own])["notFound"] == [own]
    assert bob.get(key, accountId=team)["keywords"] == {"$flagged": True}
    archive = {"mailboxIds": {shared["archive"]: True}}
    for patch in [archive, {"keywords": {}}]:
        assert bob.update("Email/set", key, patch, accountId=team) == "forbidden"
    assert bob.call("Email/set", accountId=team, destroy=[key])["notDestroyed"][key]["type"] == "forbidden"
    assert carol.update("Email/set", key, archive, accountId=team) is None

    only = full.add(b"Subject: one\r\n\r\n")["id"]
    assert full.add(b"Subject: two\r\n\r\n")["type"] == "overQuota"
    assert (
        full.update("Email/set", only, {"mailboxIds": {full.box["junk"]: True, full.box["trash"]: True}}) == "overQuota"
    )
    assert full.get(only)["mailboxIds"] == {full.box["inbox"]: True}
    assert full.update("Email/set", only, {"mailboxIds": {full.box["trash"]: True}}) is None


def test_identities_follow_the_resources_and_keep_signatures(dev):
    carol, elsewhere = User(dev, CAROL), User(dev, CAROL, node=2)
    before = carol.call("Identity/get")
    assert [(one["name"], one["email"]) for one in before["list"]] == [
        ("Carol Müller", CAROL),
        ("Carol Müller", "cm@example.org"),
        ("Carol Müller", "pr@example.org"),
        ("The Team", TEAM),
    ]
    own = before["list"][0]["id"]
    assert carol.update("Identity/set", own, {"textSignature": "-- \nC"}) is None
    assert carol.update("Identity/set", own, {"email": BOB}) == "invalidProperties"
    assert carol.create("Identity/set", {"email": BOB})["type"] == "forbiddenFrom"
    added = carol.create("Identity/set", {"email": "carol+shop@example.org"})["id"]
    changes = elsewhere.call("Identity/changes", sinceState=before["state"])
    assert (changes["created"], changes["updated"]) == ([added], [own])
    assert elsewhere.call("Identity/get", ids=[own])["list"][0]["textSignature"] == "-- \nC"
    done = carol.call("Identity/set", destroy=[own, added])
    assert (done["destroyed"], done["notDestroyed"][own]["type"]) == ([added], "forbidden")


def test_a_submission_is_signed_loses_bcc_and_its_recipients_are_suggested(dev):
    carol = User(dev, CAROL)
    state = carol.call("EmailSubmission/get")["state"]
    draft = carol.draft(DORA, bcc=[{"name": "Bobby Tables", "email": BOB}])
    filed = {"mailboxIds": {carol.box["sent"]: True}, "keywords/$draft": None}
    sent = carol.send(draft, onSuccessUpdateEmail={"#k": filed})
    assert sent["undoStatus"] == "final"
    for address in (DORA, BOB):
        [message] = mail.wait_for(lambda address=address: received(dev, address, draft["token"]))
        assert message["Bcc"] is None and " d=example.org;" in message["DKIM-Signature"]
    kept = carol.get(draft["id"])
    assert (kept["mailboxIds"], kept["keywords"], kept["bcc"][0]["email"]) == (filed["mailboxIds"], {}, BOB)
    assert carol.call("EmailSubmission/changes", sinceState=state)["created"] == [sent["id"]]
    assert carol.update("EmailSubmission/set", sent["id"], {"undoStatus": "canceled"}) == "cannotUnsend"

    def suggested(text):
        return [one["email"] for one in carol.call("Contact/suggest", text=text)["list"]]

    assert (suggested("tab"), suggested("the team"), suggested("nobody")) == ([BOB], [TEAM], [])
    assert set(suggested("example")[:2]) == {BOB, DORA}


@pytest.mark.parametrize("hold", [{}, {"HOLDFOR": "600"}], ids=["at-once", "held"])
@pytest.mark.parametrize(
    ("user", "sender", "author", "to", "kind"),
    [
        (BOB, ALICE, BOB, DORA, "forbiddenMailFrom"),
        (BOB, BOB, ALICE, DORA, "forbiddenFrom"),
        (BOB, BOB, BOB, "nobody@example.org", "invalidRecipients"),
        (BOB, BOB, BOB, "club@example.org", "forbiddenToSend"),
        (MUTE, MUTE, MUTE, DORA, "forbiddenToSend"),
    ],
)
def test_a_submission_is_refused_as_smtp_refuses_it(dev, user, sender, author, to, kind, hold):
    client = User(dev, user)
    draft = client.draft(to, **{"from": [{"email": author}]})
    refusal = client.send(draft, envelope(sender, to, **hold), onSuccessDestroyEmail=["#k"])
    assert refusal["type"] == kind
    assert client.get(draft["id"])["subject"] == draft["token"]
    assert client.call("EmailSubmission/query", filter={"emailIds": [draft["id"]]})["ids"] == []
    with pytest.raises(smtplib.SMTPException) as smtp:
        mail.submit(dev.node(0)["submission"], user, PASSWORD, mail.message(author, to, "refused"), sender=sender)
    # SMTP refuses the login of a user who may not send.
    assert user == MUTE or refusal["description"].removeprefix(f"{to}: ") in str(smtp.value)


def test_a_submission_with_a_huge_header_is_refused(dev):
    alice = User(dev, ALICE)
    raw = f"From: {ALICE}\r\nTo: {BOB}".encode() + b",\r\n a@b" * 80_000 + b"\r\n\r\nx\r\n"
    assert alice.send(alice.add(raw, mailboxIds={alice.box["drafts"]: True}))["type"] == "invalidEmail"


def test_concurrent_identical_submissions_become_one(dev):
    clients = [User(dev, DORA, node) for node in (0, 1, 2)]
    draft, later = clients[0].draft(ALICE), envelope(DORA, ALICE, HOLDFOR="3600")
    with ThreadPoolExecutor(3) as pool:
        [key] = set(pool.map(lambda client: client.send(draft, later)["id"], clients))
    assert clients[1].call("EmailSubmission/query", filter={"emailIds": [draft["id"]]})["ids"] == [key]
    assert clients[2].update("EmailSubmission/set", key, {"undoStatus": "canceled"}) is None


def test_the_sending_limit_holds_a_submission(dev):
    printer = User(dev, PRINTER)
    sent = printer.send(printer.draft(ALICE, BOB))
    assert sent["id"][1:] in command(dev, "queue", "list", "--class", "held", "-o", "json")


def test_the_users_vacation_wins_over_the_resource_and_works_beside_sieve(dev):
    away = User(dev, AWAY)

    def ask(sender):
        """Sends a message, and returns a function that lists the replies to it."""
        message = mail.message(sender, AWAY, "there?")
        mail.submit(dev.node(2)["submission"], sender, PASSWORD, message)
        return lambda: [one for one in inbox(dev, sender) if one["In-Reply-To"] == message["Message-ID"]]

    assert away.call("VacationResponse/get")["list"][0]["subject"] == "From the resource"
    assert away.update("VacationResponse/set", "singleton", {"toDate": "soon"}) == "invalidProperties"
    assert away.update("VacationResponse/set", "singleton", {"isEnabled": False}) is None
    silent = ask(BOB)
    with managesieve.login(dev.node(1)["managesieve"], AWAY, PASSWORD) as sieve:
        sieve.ok('PUTSCRIPT "own"', 'require "fileinto"; fileinto "Archive";')
        sieve.ok('SETACTIVE "own"')
    mine = {"isEnabled": True, "subject": "Gone fishing", "textBody": None, "htmlBody": "<b>Back soon</b>"}
    assert away.update("VacationResponse/set", "singleton", mine) is None
    [reply] = mail.wait_for(ask(BOB), what="the reply")
    assert (reply["Subject"], reply.get_body(["plain"]).get_content().strip()) == ("Gone fishing", "Back soon")
    assert "<b>Back soon</b>" in reply.get_body(["html"]).get_content()
    assert silent() == []
    with away.imap() as imap:
        assert ok(imap.select("Archive")) == [b"1"]

    # Without a resource's reply or a script, only the user's setting takes delivery off its fast path.
    assert User(dev, TEAM).update("VacationResponse/set", "singleton", {"isEnabled": True, "subject": "Closed"}) is None
    mail.submit(dev.node(2)["submission"], BOB, PASSWORD, mail.message(BOB, TEAM, "open?"))
    mail.wait_for(lambda: "Closed" in [one["Subject"] for one in inbox(dev, BOB)], what="the team's reply")


def test_held_mail_can_be_cancelled_and_a_push_stream_goes_on_after_the_mailbox_has_moved(dev):
    dora, listener = User(dev, DORA), jmap.connect(dev, DORA, node=2)
    draft, later = dora.draft(BOB), envelope(DORA, BOB, HOLDFOR="3600")
    before = dora.send(draft, later)["id"]
    with listener.events() as events:
        command(dev, "mailbox", "move", DORA)
        assert dora.send(draft, later)["id"] == before
        after = dora.send(dora.draft(BOB), later)["id"]
        events.until(listener.account, "Email", dora.call("Email/get", ids=[])["state"])
    for held in (before, after):
        assert held[1:] in command(dev, "queue", "list", "-o", "json")
        assert dora.update("EmailSubmission/set", held, {"undoStatus": "canceled"}) is None
        assert dora.call("EmailSubmission/get", ids=[held])["list"][0]["undoStatus"] == "canceled"
        assert held[1:] not in command(dev, "queue", "list", "-o", "json")


def test_held_mail_survives_its_node_and_can_be_cancelled_on_another(dev):
    def queued():
        return command(dev, "queue", "list", "-o", "json")

    alice, elsewhere = User(dev, ALICE), User(dev, ALICE, node=1)
    regretted, wanted = alice.draft(BOB), alice.draft(BOB)
    later = envelope(ALICE, BOB, "club@example.org", HOLDFOR="3600")
    pending = alice.send(regretted, later)
    assert (pending["undoStatus"], alice.send(regretted, later)["id"]) == ("pending", pending["id"])
    released = alice.send(wanted, envelope(ALICE, BOB, "club@example.org", HOLDFOR="2"))
    dev.kill(0)

    # The list takes posts only from members who have logged in.
    for address in (BOB, DORA):
        mail.wait_for(lambda address=address: received(dev, address, wanted["token"]), within=90, what="the release")
    mail.wait_for(lambda: pending["id"][1:] in queued(), what="the held message")
    mail.wait_for(lambda: elsewhere.update("EmailSubmission/set", pending["id"], {"undoStatus": "canceled"}) is None)
    found = elsewhere.call("EmailSubmission/get", ids=[pending["id"], released["id"]])["list"]
    assert [one["undoStatus"] for one in found] == ["canceled", "final"]
    mail.wait_for(lambda: all(one["id"][1:] not in queued() for one in found), what="an empty queue")
    for address in (BOB, DORA):
        assert [len(received(dev, address, draft["token"])) for draft in (regretted, wanted)] == [0, 1]
