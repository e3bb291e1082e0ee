"""`make screenshots`: takes the screenshots of the user guides at /help/, and those of users' pages in docs/."""

import base64
import sys
import tempfile
from pathlib import Path

import dav
import mail
from composer import Composer
from console import ALICE, BOB, PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import ROOT, Dev
from webmail import Webmail
from webmail_samples import THREAD, fill_inbox, letter

GUIDES, DOCS = Path("mailnode/api/web/templates/help/images"), Path("docs/images")
# The guides state the proportions of their pictures, so that the text does not move while they load.
WINDOW, NARROW, PHONE = (1120, 700), (760, 560), (375, 640)
RESOURCES = [
    manifest("MailCluster", "mail", {"partitions": 2, "nodes": 1, "hostname": "mail.example.org"}),
    manifest("MailDomain", "example-org", {"domain": "example.org"}),
    passwords(),
    mailbox(ALICE, displayName="Alice", quota={"storage": "2Gi"}),
    mailbox(BOB, displayName="Bob"),
]
SCAM = "Your mailbox will be closed today"
# Title, day of the week, and hours after that of `dav.MONDAY`.
EVENTS = [
    ("Planning", 0, 0), ("Interview", 0, 4), ("Quarterly review", 1, 1), ("Call with the movers", 2, 0),
    ("Website workshop", 2, 5), ("Lunch with Bob", 3, 3), ("Pack the desks", 3, 6), ("Release", 4, 1),
]
SETTLE = "document.fonts.ready.then(() => requestAnimationFrame(() => requestAnimationFrame(arguments[0])))"


def save(page: Webmail, path: Path) -> None:
    """The guides are part of the mailnode, so theirs are WebP, which is smaller."""
    page.driver.execute_cdp_cmd("Input.dispatchMouseEvent", {"type": "mouseMoved", "x": 0, "y": 0})
    page.driver.execute_async_script(SETTLE)
    options = {"format": "webp", "quality": 75} if path.suffix == ".webp" else {}
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(base64.b64decode(page.driver.execute_cdp_cmd("Page.captureScreenshot", options)["data"]))


def show_mail(page: Webmail, size: tuple[int, int], subject: str | None = None) -> None:
    page.open("/help/")
    page.resize(*size)
    page.open("/mail/")
    page.wait_for_list()
    if subject:
        page.open_conversation(subject)


def of_mail(page: Webmail, root: Path) -> None:
    show_mail(page, PHONE)
    save(page, root / GUIDES / "phone.webp")
    show_mail(page, (1280, 800), THREAD)
    save(page, root / DOCS / "webmail.png")
    show_mail(page, WINDOW, THREAD)
    page.press("Message actions")
    save(page, root / GUIDES / "read.webp")

    show_mail(page, NARROW)
    page.press("Search options")
    page.wait_for_text("Received since")
    page.fill("Sender", "Bob")
    page.fill("Words in the subject", "floor plan")
    page.fill("With attachments")
    save(page, root / GUIDES / "search.webp")

    show_mail(page, WINDOW)
    page.press("New message")
    composer = Composer(page)
    composer.write(BOB, "Lunch on Thursday", "12:30 suits me. Shall I book a table?")
    composer.wait_for("Draft saved")
    page.press("More options")
    save(page, root / GUIDES / "write.webp")
    page.press("Discard draft")
    composer.wait_until_closed()


def of_warning(dev: Dev, page: Webmail, root: Path) -> None:
    scam = letter(SCAM, "Sign in within two hours to keep your mail.", "IT Support <it@examp1e.org>", ALICE)
    mail.send(dev.node(0)["smtp"], scam, "it@examp1e.org", [ALICE])
    show_mail(page, (760, 400), SCAM)
    page.wait_for_text("looks like another one")
    save(page, root / GUIDES / "warning.webp")


def of_calendar(dev: Dev, page: Webmail, root: Path) -> None:
    alice = dav.connect(dev, ALICE)
    for number, (title, day, hour) in enumerate(EVENTS):
        alice.put(f"{alice.calendar}{number}.ics", dav.event(str(number), day=day, hour=hour, title=title))
    page.resize(1280, 800)
    page.open(f"/mail/#app=calendar&view=week&date={dav.MONDAY:%Y-%m-%d}")
    page.until(lambda: len(page.all(".week-column .chip")) == len(EVENTS), "the events")
    save(page, root / DOCS / "calendar.png")


def of_account(page: Webmail, root: Path) -> None:
    page.resize(1280, 800)
    page.open("/account/")
    save(page, root / DOCS / "account.png")
    page.resize(*WINDOW)
    page.open("/account/filters/new?from=weekly@news.example.com")
    page.fill("Name", "Newsletters")
    save(page, root / GUIDES / "filter.webp")


def take(directory: Path, root: Path) -> None:
    """Runs a node in `directory`, and writes the pictures to their paths below `root`."""
    with Dev(directory, {"all.yaml": documents(RESOURCES)}) as dev:
        eventually(lambda: dev.status()["formatLevel"] >= 4)
        with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as imap:
            fill_inbox(imap)
        with Webmail(f"https://{dev.node(0)['https']}") as page, page.preferring("en-GB"):
            page.color_scheme("light")
            page.sign_in(ALICE)
            of_mail(page, root)
            of_warning(dev, page, root)
            of_calendar(dev, page, root)
            of_account(page, root)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="quorumail-screenshots-") as scratch:
        take(Path(scratch), Path(sys.argv[1]) if sys.argv[1:] else ROOT)
