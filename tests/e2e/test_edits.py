"""The console's forms: bad input, two editors, roles, approvals, tenants, and resources that others manage."""

import smtplib

import pytest

import mail
from console import ADMIN, AGENT, ALICE, BOB, DESK, PASSWORD, Console, eventually, form_of, mailbox, manifest
from test_console_access import TENANT, resources
from test_tickets import found, inbox, link, submit

GIT, SYNCED, FULL, TEAM = (f"{name}@example.org" for name in ["git", "synced", "full", "team"])


def labelled(resource, label, **metadata):
    resource["metadata"] |= {"labels": {label: "staff"}} | metadata
    return resource


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    due = {"quorumail.io/archive-on": "2026-01-01"}
    more = [
        labelled(mailbox(GIT, suspended=True), "kustomize.toolkit.fluxcd.io/name", annotations=due),
        labelled(mailbox(SYNCED), "quorumail.io/mail-directory"),
        mailbox(FULL, quota={"storage": "100Ki"}),
        manifest("MailingList", "team", {"address": TEAM}),
    ]
    spec = {"approvers": {"permissions": [ADMIN]}, "resetFacts": [["postalAddress", "phone"], ["memberNumber"]]}
    with Console(tmp_path_factory.mktemp("edits"), desk=spec, resources=resources() + more, nodes=1) as console:
        console.agent, console.admin = console.login(AGENT), console.login(ADMIN)
        yield console


def test_a_refused_form_keeps_what_was_typed_and_names_the_field(desk):
    away = {"autoReply.text": "<Away>", "autoReply.start": "2027-02-01T00:00", "autoReply.end": "2027-01-01T00:00"}
    for path, changes, label in [
        (f"/mailboxes/{BOB}/details", {"displayName": 'B "O" B', "quota": "lots"}, "Quota"),
        (f"/mailboxes/{BOB}/out-of-office", away, "Until"),
        (f"/mailboxes/{BOB}/senders", {"filters.deny": "a@b.test\n@"}, "Blocked senders"),
        (f"/mailboxes/{BOB}/shares", {"address": TENANT}, "Share with"),
        (f"/lists/{TEAM}/settings", {"subjectPrefix": "[Büro]"}, "Subject prefix"),
        (f"/lists/{TEAM}/roster", {"address": "typo@example.org"}, "Addresses"),
        ("/domains/example.org/settings", {"catchAll": "typo@example.org"}, "Mailbox for unknown addresses"),
        ("/access/staff", {"address": ADMIN}, "Mailboxes"),
        (f"/mover/?user={BOB}", {"address": ALICE}, "Address"),
        (f"/leaver/?user={BOB}", {"colleague": BOB}, "Hand over to"),
    ]:
        page = desk.admin.edit(path, changes)
        assert page.status == 422 and f"{label}:" in page.visible, page.visible
        assert changes.items() <= form_of(page).items() and page.text.count("aria-invalid") == 1
    assert desk.audit(".edit") == []


def test_the_second_editor_sees_the_change_of_the_first(desk):
    path = f"/mailboxes/{BOB}/details"
    stale = form_of(desk.agent.get(path))
    desk.admin.edit(path, {"quota": "2 GB"})
    assert desk.agent.post(path, stale | {"displayName": "Robert"}).status == 200
    second = desk.agent.post(path, stale | {"quota": "1.5gb"})
    assert 'changed to "2G"' in second.visible and form_of(second)["displayName"] == "Robert"
    desk.agent.post(path, form_of(second))
    assert form_of(desk.agent.get(path))["quota"] == "1500M"
    for quota in ["unlimited", "", "unlimited"]:
        desk.agent.edit(path, {"quota": quota})
        assert form_of(desk.agent.get(path))["quota"] == quota

    path = f"/approvals/new/permissions?address={ALICE}"
    stale = form_of(desk.agent.get(path))
    desk.admin.edit(path, {"aliases": ""})
    eventually(lambda: not form_of(desk.agent.get(path))["aliases"])
    assert "has just been changed" in desk.agent.post(path, stale | {"send_as": BOB}).visible


def test_staff_cannot_raise_their_own_rights_or_reach_other_tenants(desk):
    for owner, user in [(ADMIN, BOB), (DESK, BOB), (BOB, AGENT)]:
        assert desk.agent.edit(f"/mailboxes/{owner}/shares", {"address": user}).status == 422
    assert desk.agent.edit(f"/lists/{TEAM}/roster", {"address": AGENT}).status == 422
    assert desk.agent.edit(f"/mover/?user={BOB}", {"address": "boss@example.org"}).status == 422
    tenant = desk.login(TENANT)
    for path in [f"/mailboxes/{BOB}/details", f"/lists/{TEAM}/roster", f"/leaver/?user={BOB}"]:
        assert tenant.post(path, {"quota": "1 GB", "address": TENANT}).status == 404
    assert tenant.edit("/access/staff", {"address": BOB}).status == 422
    assert "Saved" in tenant.edit("/domains/club.example/settings", {"defaultQuota": "1 GB"}).visible


def test_a_share_waits_for_one_approval_and_ends_at_once(desk):
    def is_shared():
        return BOB in desk.run("mailbox", "shares", ALICE).stdout

    path = f"/mailboxes/{ALICE}/shares"
    share = {"address": BOB, "role": "Editor", "folder": "inbox", "sendAs": "on"}
    assert "asks the approvers" in desk.agent.edit(path, share).visible
    [invitation] = eventually(lambda: [each for each in inbox(desk, ADMIN) if "Approval needed" in each["Subject"]])
    assert not is_shared()
    assert desk.visitor().edit(link(invitation), {"decision": "approve"}).status == 200
    eventually(is_shared)
    desk.agent.post(path, {"remove": f'["{BOB}","INBOX",null]'})
    eventually(lambda: not is_shared())


def test_the_chosen_facts_verify_a_caller_but_not_to_the_agent_who_entered_them(desk):
    path = f"/mailboxes/{SYNCED}/identity"
    facts = {"phone": "030 5550123", "postalAddress": "Elm Street 1", "memberNumber": "M-4711"}
    desk.agent.edit(path, {f"identity.{name}": value for name, value in facts.items()})
    eventually(lambda: inbox(desk, SYNCED))
    assert "M-4711" not in desk.agent.get(path).text + str(desk.audit())

    def reset(session, *names):
        return session.post("/reset/", {"address": SYNCED, "method": "facts"} | {name: facts[name] for name in names})

    assert "A colleague must" in reset(desk.agent, *facts).visible
    sets = [["phone"], ["postalAddress"], ["postalAddress", "phone"], ["memberNumber"]]
    assert [reset(desk.admin, *names).status for names in sets] == [422, 422, 200, 200]


def test_what_git_or_a_directory_owns_is_only_shown(desk):
    for address, told, quota in [(GIT, 'storage: "3G"', ""), (SYNCED, "In the directory staff", "3G")]:
        path = f"/mailboxes/{address}/details"
        assert told in desk.agent.edit(path, {"displayName": "New", "quota": "3 GB"}).visible
        assert {"displayName": "", "quota": quota}.items() <= form_of(desk.agent.get(path)).items()
    assert len(eventually(lambda: found(desk, f"Archive {GIT}"))) == 1


def test_a_mailbox_that_has_refused_mail_is_full_until_its_quota_is_raised(desk):
    with mail.login(desk.dev.node(0)["imaps"], FULL, PASSWORD) as imap:
        assert imap.append("INBOX", None, None, b"Subject: x\r\n\r\n" + b"12345678\r\n" * 8500)[0] == "OK"
    with pytest.raises(smtplib.SMTPException):
        submit(desk, mail.message(BOB, FULL, "Large", size=40_000))
    eventually(lambda: "it is full" in desk.agent.get(f"/diagnose/?address={FULL}").visible, within=15)
    desk.agent.edit(f"/mailboxes/{FULL}/details", {"quota": "1 GB"})
    eventually(lambda: "it is full" not in desk.agent.get(f"/diagnose/?address={FULL}").visible)
