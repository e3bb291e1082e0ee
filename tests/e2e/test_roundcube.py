"""What people do in Roundcube: filters, out-of-office, sharing, threads, sorting and the quota."""

import pytest

import mail
from console import ALICE, BOB, PASSWORD, documents, mailbox, manifest, passwords
from dev import Dev
from roundcube import Roundcube, User
from test_domain_auth import Dns

pytestmark = pytest.mark.long

CAROL = "carol@example.org"
SUBJECTS, SENDERS = "#messagelist span.subject a", "#messagelist tbody span.fromto"


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    resources = [manifest("MailDomain", "example-org", {"domain": "example.org"}), passwords()]
    resources += [mailbox(ALICE), mailbox(BOB), mailbox(CAROL, quota={"storage": "1Mi"})]
    dns, directory = Dns({}), tmp_path_factory.mktemp("dev")
    try:
        with Dev(directory, {"all.yaml": documents(resources)}, nodes=1, extra=["--dns-server", dns.address]) as dev:
            mail.wait_for(lambda: dev.status()["formatLevel"] >= 3, within=60, what="the format level")
            yield dev
    finally:
        dns.close()


@pytest.fixture(scope="module")
def webmail(dev, tmp_path_factory):
    with Roundcube(tmp_path_factory.mktemp("roundcube"), dev.node(0)) as roundcube, User(roundcube.url) as user:
        yield roundcube, user


@pytest.fixture
def user(webmail):
    roundcube, user = webmail
    yield user
    assert roundcube.errors() == []


def imap(dev, address):
    return mail.login(dev.node(0)["imaps"], address, PASSWORD)


def submit(dev, sender, recipient, subject):
    mail.submit(dev.node(0)["submission"], sender, PASSWORD, mail.message(sender, recipient, subject))


def wait_for_subjects(user, folder, subjects):
    def listed():
        user.visit("mail", mbox=folder)
        return user.texts(SUBJECTS) == subjects

    mail.wait_for(listed, within=60, every=0.5, what=f"{subjects} in {folder}")


def test_a_filter_files_mail_into_a_folder(dev, user):
    user.log_in(ALICE, PASSWORD)
    user.visit("settings", action="plugin.managesieve")
    user.element("#layout-content .header a.create").click()
    user.driver.switch_to.frame(user.element("#filter-box"))
    user.type("#_name", "Invoices")
    user.type("#rules .multi-input input", "invoice")
    user.choose("select[name='_action_mailbox[0]']", "Archive")
    user.element(".formbuttons button.submit").click()
    user.driver.switch_to.default_content()
    mail.wait_for(lambda: user.texts("#filterslist td") == ["Invoices"], within=60, what="the saved filter")

    submit(dev, BOB, ALICE, "Your Invoice 17")
    submit(dev, BOB, ALICE, "Lunch")
    wait_for_subjects(user, "Archive", ["Your Invoice 17"])
    wait_for_subjects(user, "INBOX", ["Lunch"])


def test_an_out_of_office_reply_reaches_the_sender(dev, user):
    user.log_in(BOB, PASSWORD)
    user.visit("settings", action="plugin.managesieve-vacation")
    user.type("#vacation_subject", "Away until März")
    user.type("#vacation_reason", "Please write to the office.")
    user.choose("#vacation_status", "on")
    user.element(".formbuttons button.submit").click()
    user.element("#messagestack .confirmation")

    submit(dev, CAROL, BOB, "A question")
    user.log_in(CAROL, PASSWORD)
    wait_for_subjects(user, "INBOX", ["Away until März"])


def test_a_shared_folder_is_read_by_a_colleague(dev, user):
    with imap(dev, ALICE) as client:
        client.create("Projects")
        client.append("Projects", None, None, mail.message(CAROL, ALICE, "The plan").as_bytes())
    user.log_in(ALICE, PASSWORD)
    user.visit("settings", action="edit-folder", mbox="Projects", framed=1)
    user.element("#acllist-footer a.create").click()
    user.type("#acluser", BOB)
    user.element(".ui-dialog button.mainaction").click()
    mail.wait_for(lambda: BOB in user.texts("#acltable td.user"), within=60, what="the saved rights")

    user.log_in(BOB, PASSWORD)
    user.visit("settings", action="folders")
    assert "Projects" in user.texts("#subscription-table a")
    wait_for_subjects(user, f"%23users/{ALICE}/Projects", ["The plan"])


def test_mail_is_shown_in_threads_and_sorted_by_name(dev, user):
    fields = [
        "From: Zentrale <a@example.org>\r\nSubject: Venue\r\nMessage-ID: <1@example.org>",
        "From: =?utf-8?q?=C3=89quipe?= <z@example.org>\r\nSubject: Catering\r\nMessage-ID: <2@example.org>",
        "From: Finance <m@example.org>\r\nSubject: Re: Venue\r\nReferences: <1@example.org>",
    ]
    with imap(dev, BOB) as client:
        client.create("Event")
        for header in fields:
            client.append("Event", None, None, f"{header}\r\n\r\nText\r\n".encode())
    user.log_in(BOB, PASSWORD)
    user.visit("mail", mbox="Event")

    def list_options(**options):
        user.element("#messagelist-header a.options").click()
        for name, value in options.items():
            user.choose(f".ui-dialog select[name={name}]", value)
        user.element(".ui-dialog button.mainaction").click()
        user.settle()

    list_options(sort_col="from", sort_ord="ASC")
    assert user.texts(SENDERS) == ["Équipe", "Finance", "Zentrale"]
    list_options(mode="threads")
    assert user.texts(SUBJECTS) == ["Catering", "Venue", "Re: Venue"]
    assert user.texts("#messagelist tr.thread span.subject a") == ["Venue", "Re: Venue"]


def test_the_quota_is_shown(dev, user):
    with imap(dev, CAROL) as client:
        client.append("Drafts", None, None, b"Subject: large\r\n\r\n" + (b"x" * 62 + b"\r\n") * 8192)
    user.log_in(CAROL, PASSWORD)
    assert user.texts("#quotadisplay .count") == ["50%"]
