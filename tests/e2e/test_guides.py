"""The guides, the welcome message and the feedback form."""

import re
from datetime import UTC, datetime

import pytest

from browser import Browser
from console import AGENT, ALICE, BOB, DESK, PASSWORD, Console, Session, eventually, manifest
from portal import sign_in, url
from test_routine import received

HOST = "post.example.org"
OWN_TEXT = "Grüße: see chapter 4 of the handbook."
COMMENT = "<script>alert(1)</script> Search is quick."


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    spec = {"nodes": 1, "partitions": 2, "hostname": HOST, "welcome": {"text": OWN_TEXT}}
    cluster = manifest("MailCluster", "mail", spec)
    with Console(tmp_path_factory.mktemp("guides"), resources=[cluster], nodes=1) as console:
        console.pages = url(console.dev)
        yield console


def test_the_guides_need_no_login_name_this_installation_and_have_no_dead_link(console):
    visitor = Session(console.pages)
    guides = set(re.findall(r'href="(/help/[^"]+)"', visitor.get("/help/").text))
    assert len(guides) == 11
    pages = {path: visitor.get(path, follow=False) for path in guides}
    assert {page.status for page in pages.values()} == {200}
    assert len({page.visible for page in pages.values()}) == len(guides)
    for name in ("apple", "android", "outlook", "thunderbird", "cannot-log-in", "phishing"):
        assert HOST in pages[f"/help/{name}"].visible, name
    links = {link for page in pages.values() for link in re.findall(r'href="(/[^"]*)"', page.text)}
    assert {link: status for link in links if (status := visitor.get(link).status) != 200} == {}
    assert visitor.get("/help/nothing").status == 404


def test_a_new_mailbox_gets_a_welcome_message_whose_links_work(console):
    [welcome] = eventually(lambda: received(console, BOB, "Welcome"))
    text = welcome.get_content()
    assert OWN_TEXT in text and BOB in text
    links = re.findall(rf"{re.escape(console.pages)}(/\S*)", text)
    assert "/help/" in links and {Session(console.pages).get(link).status for link in links} == {200}


def test_feedback_reaches_the_monthly_report_once_for_each_user(console):
    with Browser(console.pages) as browser:
        sign_in(browser, ALICE, PASSWORD, "/help/")

        def names_the_desk():
            browser.open("/help/")
            return DESK in browser.text

        eventually(names_the_desk)
        assert ALICE in browser.text
        for page in ("", "apple", "phishing", "feedback"):
            browser.open(f"/help/{page}")
            browser.audit_page()
            browser.screenshot(f"help-{page or 'index'}")
        for rating in ("Very dissatisfied", "Very satisfied"):
            browser.open("/help/feedback")
            browser.fill(rating)
            browser.fill("What should be better?", COMMENT)
            browser.click("Send feedback")
            assert "Thank you" in browser.text

    report = console.login(AGENT).get(f"/reports/{datetime.now(UTC):%Y-%m}")
    assert "1 of 1 user rated the service 4 or 5" in report.visible
    assert COMMENT in report.visible and "<script>alert" not in report.text and ALICE not in report.visible
