"""Members, moderators and owners of lists and groups on the account pages."""

import contextlib
import email
import email.policy
import re
from urllib.parse import quote

import pytest

import mail
import portal
from browser import Browser
from console import PASSWORD, Console, Dns, documents, eventually, mailbox, manifest, passwords
from dev import Dev

DOMAIN = "list-pages.example"
NAMES = ["olga", "max", "ann", "ben", "team", "club", "sales", "big", "stale", "gone"]
OLGA, MAX, ANN, BEN, TEAM, CLUB, SALES, BIG, STALE, GONE = (f"{name}@{DOMAIN}" for name in NAMES)
STRANGER, GUEST = "stranger@elsewhere.example", "guest@outside.example"


def mailing_list(address, owner, members=(), moderators=(), **spec):
    roles = [(owner, "Owner"), *((one, "Moderator") for one in moderators), *((one, "Member") for one in members)]
    spec |= {"address": address, "members": [{"address": one, "role": role} for one, role in roles]}
    return manifest("MailingList", address.split("@")[0], spec)


def page(address):
    return f"/account/lists/{quote(address, safe='')}"


def inbox(dev, user):
    with mail.login(dev.node(0)["imaps"], user, PASSWORD) as session:
        return [body.decode() for _, _, body in mail.contents(session)["INBOX"][1].values()]


def received(dev, user, text):
    return [body for body in inbox(dev, user) if text in body]


def post(dev, author, to, subject, html=None):
    message = mail.message(author, to, subject, size=100)
    if html:
        message.set_content(html, subtype="html")
    mail.submit(dev.node(0)["submission"], author, PASSWORD, message)
    return message["X-Token"]


def held(session, address, subject):
    """The id of the held post with this subject."""
    return re.search(rf'/held/([^"]+)"><bdi dir="ltr">{subject}<', session.get(page(address)).text)[1]


@pytest.fixture(scope="module")
def dev(shared_cluster):
    resources = [
        manifest("MailDomain", "own", {"domain": DOMAIN}),
        passwords(),
        *map(mailbox, (OLGA, MAX, ANN, BEN)),
        mailing_list(TEAM, OLGA, [ANN], [MAX], subscription="Closed"),
        mailing_list(CLUB, OLGA, [ANN], [MAX], subscription="Approve", posting="Moderated"),
        mailing_list(SALES, OLGA, [ANN], type="Group", posting="Anyone"),
        mailing_list(STALE, OLGA, [GONE]),
        mailing_list(BIG, OLGA, [f"m{number:03}@outside.example" for number in range(120)], subscription="Open"),
    ]
    with shared_cluster.join(DOMAIN, {"all.yaml": documents(resources)}) as dev:
        eventually(lambda: dev.status()["formatLevel"] >= 6)
        yield dev


def test_an_owner_runs_a_list_in_the_browser(dev):
    token = post(dev, BEN, TEAM, "Lunch on <Friday>", html="<p>Bring &lt;b&gt;soup&lt;/b&gt;</p><img src='/x'>")
    with Browser(portal.url(dev)) as browser:
        portal.sign_in(browser, OLGA, next="/account/lists")
        browser.audit_page()
        browser.screenshot("account-lists")
        browser.click(TEAM)
        browser.fill("Addresses of new members", "pat@partner")
        browser.click("Add members")
        assert "Is this address complete?" in browser.text and not browser.all("input:checked")
        browser.audit_page()
        browser.click("Back to the list")
        browser.fill("Addresses of new members", BEN)
        browser.click("Add members")
        assert f"{BEN} is a member now." in browser.text and "Declared" in browser.text
        browser.audit_page()
        browser.screenshot("account-list")

        browser.click("Lunch on <Friday>")
        assert "Bring <b>soup</b>" in browser.text and not browser.all("main b, main img")
        browser.audit_page()
        browser.screenshot("account-held-post")
        browser.click("Approve")
        assert "No post is held." in browser.text
        eventually(lambda: received(dev, ANN, token) and received(dev, BEN, token))

        browser.click("Remove")
        assert f"{BEN} is no longer a member." in browser.text
        browser.fill("What you get", "A daily digest")
        browser.click("Save")
        assert [option.text for option in browser.all("option") if option.is_selected()] == ["A daily digest"]


def test_each_role_can_do_only_its_part(dev):
    olga, moderator, ann, ben = (portal.signed_in(dev, user) for user in (OLGA, MAX, ANN, BEN))
    rejected, discarded = post(dev, ANN, CLUB, "Rejected post"), post(dev, ANN, CLUB, "Discarded post")
    first, second = held(moderator, CLUB, "Rejected post"), held(moderator, CLUB, "Discarded post")
    assert "Rejected post" not in ann.get(page(CLUB)).visible
    assert ann.get(f"{page(CLUB)}/held/{first}").status == 403
    assert ann.post(page(CLUB), {"approve": first}).status == 403
    assert olga.get(f"{page(TEAM)}/held/{first}").status == 404
    assert moderator.post(page(CLUB), {"add": BEN}).status == 403
    assert "Members found" not in moderator.get(page(CLUB)).visible
    assert ben.get(page(SALES)).visible == ben.get(page(f"nothing@{DOMAIN}")).visible

    assert "The post is discarded." in moderator.post(page(CLUB), {"discard": second}).visible
    assert "The post is rejected." in moderator.post(page(CLUB), {"reject": first}).visible
    assert olga.post(page(CLUB), {"approve": first}).status == 404
    notices = eventually(lambda: received(dev, ANN, "was not distributed"))
    assert len(notices) == 1 and "Rejected post" in notices[0]
    assert not received(dev, ANN, f"X-Token: {rejected}") and not received(dev, ANN, f"X-Token: {discarded}")

    assert moderator.post(page(CLUB), {"admit": STRANGER}).status == 404
    assert "waits for a moderator" in ben.post(page(CLUB), {"join": "true"}).visible
    assert f"{BEN} is a member now." in moderator.post(page(CLUB), {"admit": BEN}).visible
    assert f"You have left {CLUB}." in ben.post(page(CLUB), {"leave": "true"}).visible
    assert "Ask to join" in ben.get(page(CLUB)).visible


def test_declared_members_stay_and_members_of_a_group_cannot_leave(dev):
    olga, ann = portal.signed_in(dev, OLGA), portal.signed_in(dev, ANN)
    assert [ann.post(page(SALES), form).status for form in ({"leave": "true"}, {"delivery": "nothing"})] == [403, 403]
    for form in ({"remove": ANN}, {"add": ANN}, {"add": TEAM}, {"add": f"nobody@{DOMAIN}"}, {"add": "<b>"}):
        assert olga.post(page(SALES), form).status == 422, form
    assert olga.post(page(SALES), {"add": MAX}).status == 200
    token = post(dev, BEN, SALES, "An order")
    eventually(lambda: received(dev, ANN, token) and received(dev, MAX, token))
    assert f"{MAX} is no longer a member." in olga.post(page(SALES), {"remove": MAX}).visible

    assert ann.post(page(TEAM), {"leave": "true"}).status == 200
    assert "Only they can join again." in olga.post(page(TEAM), {"add": ANN}).visible
    assert "You are a member now." in ann.post(page(TEAM), {"join": "true"}).visible


def test_an_owner_resumes_a_bouncing_address(dev):
    olga, bouncing = portal.signed_in(dev, OLGA), f"{page(STALE)}?bouncing=true"
    post(dev, OLGA, STALE, "Is anybody there?")
    eventually(lambda: f"{GONE} Bouncing" in olga.get(bouncing).visible)
    assert "Members found: 0" in olga.post(bouncing, {"resume": GONE}).visible


def test_members_are_paged_and_searched(dev):
    olga = portal.signed_in(dev, OLGA)

    def shown(query):
        return re.findall(r"m(\d+)@outside", olga.get(f"{page(BIG)}?{query}").visible)

    assert [len(shown(f"page={number}")) for number in (1, 2, 3, 99)] == [50, 50, 20, 20]
    assert shown("q=M11") == [str(number) for number in range(110, 120)]
    assert shown("bouncing=true") == []
    assert "Gefundene Mitglieder: 121" in olga.get(page(BIG), headers={"Accept-Language": "de"}).visible


@pytest.mark.long
def test_an_owner_adds_a_bounded_number_of_outside_members(dev):
    olga = portal.signed_in(dev, OLGA)
    for number in range(50):
        assert olga.post(page(BIG), {"add": f"n{number}@outside.example"}, follow=False).status == 303
        assert olga.post(page(BIG), {"remove": f"n{number}@outside.example"}, follow=False).status == 303
    assert olga.post(page(TEAM), {"add": GUEST}).status == 429
    assert olga.post(page(BIG), {"add": BEN}).status == 200
    assert olga.post(page(BIG), {"remove": BEN}).status == 200


@pytest.mark.long
def test_an_outside_member_waits_for_the_permissions_approvers(tmp_path):
    owner, approver, sales = "alice@example.org", "security@example.org", "sales@example.org"
    desk = {"approvers": {"permissions": [approver]}, "managedByGit": True}
    resources = [mailbox(approver), mailing_list(sales, owner, type="Group")]
    with Console(tmp_path, desk, resources, nodes=1) as console:
        session = portal.signed_in(console.dev, owner)
        eventually(lambda: session.get("/account/tickets/new").status == session.get(page(sales)).status == 200)

        def members():
            return console.json("list", "status", sales)[0]["members"]

        for guest, decision, count in [(STRANGER, "reject", 1), (GUEST, "approve", 2)]:
            assert f"{guest} Awaits approval" in session.post(page(sales), {"add": guest}).visible
            [letter] = eventually(lambda guest=guest: received(console.dev, approver, guest))
            assert members() == 1
            text = email.message_from_string(letter, policy=email.policy.default).get_body(["plain"]).get_content()
            link = re.search(r"https://\S+/approve/\S+", text)[0]
            assert console.visitor().post(link, {"decision": decision, "comment": "Checked."}).status == 200
            eventually(lambda: "Awaits approval" not in session.get(page(sales)).visible)
            assert members() == count
            eventually(lambda guest=guest: received(console.dev, owner, guest))
        requests = console.json("approval", "list", "--all")["requests"]
        assert [request["state"] for request in requests if request["address"] == sales] == ["applied", "rejected"]
        assert "is a member now" in session.post(page(sales), {"add": "bob@example.org"}).visible


@pytest.mark.long
def test_the_rights_of_an_owner_follow_the_account(dev):
    old, new, board = (f"{name}@{DOMAIN}" for name in ("pia", "pia.new", "board"))

    def apply(*accounts):
        dev.apply({"board.yaml": documents([*accounts, mailing_list(board, old, [ANN], subscription="Closed")])})

    def renamed(**spec):
        return mailbox(new, **spec) | {"metadata": {"name": "pia"}}

    apply(mailbox(old))
    apply(renamed(previousAddresses=[old]))
    pia = portal.signed_in(dev, new)
    assert pia.post(page(board), {"add": BEN}).status == 200
    apply(renamed(previousAddresses=[old], suspended=True))
    assert pia.post(page(board), {"remove": BEN}, follow=False).headers["Location"].startswith(portal.LOGIN)
    apply(renamed())
    apply(renamed(), mailbox(old) | {"metadata": {"name": "successor"}})
    assert portal.signed_in(dev, old).get(page(board)).status == 404


@pytest.mark.long
def test_no_right_crosses_the_border_of_a_tenant(tmp_path):
    owner, neighbour, claimed = "olga@home.example", "nina@tenant.example", "ceo@bank.example"
    news, joint = "news@home.example", "joint@home.example"
    cluster = {"nodes": 1, "partitions": 2, "allowedNamespaces": ["tenant", "claimant"]}
    cluster["allowedDomains"] = [{"namespace": "tenant", "domains": ["tenant.example"]}]
    resources = [manifest("MailCluster", "mail", cluster, "mail")]
    for namespace, address in [("mail", owner), ("tenant", neighbour), ("claimant", claimed)]:
        reference = {"clusterRef": {"name": "mail", "namespace": "mail"}}
        domain = {"domain": address.split("@")[1], "dkim": {"algorithms": ["Ed25519"]}} | reference
        resources += [manifest("MailDomain", "own", domain, namespace), passwords(namespace)]
        resources.append(mailbox(address, namespace, **reference))
    for each in (mailing_list(news, owner, subscription="Open"), mailing_list(joint, neighbour, [claimed])):
        resources.append(manifest("MailingList", each["metadata"]["name"], each["spec"], "mail"))
    with (
        contextlib.closing(Dns({})) as dns,
        Dev(tmp_path, {"all.yaml": documents(resources)}, extra=["--dns-server", dns.address]) as dev,
    ):
        olga, nina, ceo = (portal.signed_in(dev, user) for user in (owner, neighbour, claimed))
        eventually(lambda: olga.get(page(news)).status == nina.get(page(joint)).status == 200)
        for address in (neighbour, "nobody@tenant.example"):
            assert "belongs to another organization" in olga.post(page(news), {"add": address}).visible
        assert nina.post(page(news), {"join": "true"}).status == 404
        assert nina.post(page(joint), {"add": owner}).status == 403
        # The list means the real holder of an address whose domain a tenant has only claimed.
        assert ceo.post(page(joint), {"leave": "true"}).status == 404
