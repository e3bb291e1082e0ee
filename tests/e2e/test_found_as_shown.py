"""Mail is found as it is shown, over JMAP and IMAP, and JMAP also finds the text of attachments."""

import io
import zipfile
from email.message import EmailMessage

import pytest

import dev as dev_module
import jmap
import mail
from dev import Dev, people
from imap_wire import PASSWORD, metric
from office_samples import winmail
from release import RELEASES
from sites import ALICE, COLD, TIMEOUT

OUTLOOK = """<html xmlns:o="urn:schemas-microsoft-com:office:office"><style>p {color: red}</style>
<td align="center">Dear Mr M&uuml;ller, order&nbsp;<b>4711</b> for O’Brien has a new delivery
date.<o:p></o:p></td></html>"""


def letter(subject, html=None, files=(), **fields):
    message = EmailMessage()
    for name, value in {"From": "x@far.test", "To": ALICE, "Subject": subject, **fields}.items():
        message[name.replace("_", "-")] = value
    message.set_content(html or "", subtype="html" if html else "plain")
    for name, content in files:
        message.add_attachment(content, "application", "octet-stream", filename=name)
    return message


def document(entry, xml):
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr(entry, xml)
    return content.getvalue()


def docx(text):
    return document("word/document.xml", f"<w:document><w:p><w:r><w:t>{text}</w:t></w:r></w:p></w:document>")


def pdf(text):
    """Without a table of cross-references, which readers rebuild."""
    stream = f"BT /F 12 Tf 50 700 Td ({text}) Tj ET"
    objects = [
        "<< /Type /Catalog /Pages 2 0 R >>",
        "<< /Type /Pages /Kids [3 0 R] /Count 1 >>",
        "<< /Type /Page /Parent 2 0 R /Contents 4 0 R /Resources << /Font << /F 5 0 R >> >> >>",
        f"<< /Length {len(stream)} >>\nstream\n{stream}\nendstream",
        "<< /Type /Font /Subtype /Type1 /BaseFont /Helvetica /Encoding /WinAnsiEncoding >>",
    ]
    body = "".join(f"{number} 0 obj\n{text}\nendobj\n" for number, text in enumerate(objects, 1))
    return f"%PDF-1.4\n{body}trailer\n<< /Root 1 0 R /Size 6 >>\n%%EOF\n".encode()


class Alice:
    def __init__(self, dev):
        self.dev, self.jmap = dev, jmap.connect(dev, ALICE)

    def send(self, message):
        mail.send(self.dev.node(0)["smtp"], message)

    def emails(self, text, *properties):
        ids = self.jmap.call("Email/query", filter={"text": text})["ids"]
        return self.jmap.call("Email/get", ids=ids, properties=["subject", *properties])["list"]

    def finds(self, text):
        return sorted(email["subject"] for email in self.emails(text))

    def gaps(self):
        return self.jmap.call("Email/query", filter={"text": "anything"}).get("incomplete")

    def wait_for_files(self):
        mail.wait_for(lambda: not self.gaps(), TIMEOUT, 0.1, "the index of attachments")

    def snippet(self, text):
        ids = [email["id"] for email in self.emails(text)]
        return self.jmap.call("SearchSnippet/get", filter={"text": text}, emailIds=ids)["list"][0]["preview"]

    def imap_finds(self, text):
        with mail.login(self.dev.node(0)["imaps"], ALICE, PASSWORD) as client:
            client.select("INBOX", readonly=True)
            client.literal = text.encode()
            return bool(client.search("UTF-8", "BODY")[1][0])


@pytest.fixture(scope="module")
def alice(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("found"), {"people.yaml": people(["alice"])}) as dev:
        yield Alice(dev)


def test_html_is_found_by_its_words_and_not_by_its_markup(alice):
    alice.send(letter("html", OUTLOOK))
    for text in ["Müller", "order 4711", "O’Brien", "delivery date"]:
        assert alice.finds(f'"{text}"') == ["html"] and alice.imap_finds(text), text
    assert alice.finds("o'brien") == ["html"] and not alice.imap_finds("o'brien")
    for markup in ["center", "color", "office", "nbsp"]:
        assert alice.finds(markup) == [] and not alice.imap_finds(markup), markup
    assert alice.emails("4711", "preview")[0]["preview"].startswith("Dear Mr Müller, order 4711 for")


def test_attachments_are_found_and_named_and_a_bad_one_costs_only_its_own_words(alice):
    bomb = document("word/document.xml", b"<w:t>" + b"a" * (300 << 20))
    alice.send(letter("files", files=[
        ("broken.pdf", b"%PDF-1.4 nothing"),
        ("bomb.docx", bomb),
        ("offer.docx", docx("the pelican clause")),
        ("bill.pdf", pdf("one walrus, delivered")),
        ("notes.txt", "Zürich heron".encode("utf-16")),
    ]))
    wrapped = winmail("<p>inner <b>ibis</b></p>", "minutes.docx", docx("a flamingo"))
    alice.send(letter("wrapped", files=[("winmail.dat", wrapped)]))
    alice.wait_for_files()

    for text, snippet in [
        ('"pelican clause"', "offer.docx: the <mark>pelican clause</mark>"),
        ("walrus", "bill.pdf: one <mark>walrus</mark>, delivered"),
        ("zurich", "notes.txt: <mark>Zürich</mark> heron"),
        ("flamingo", "minutes.docx: a <mark>flamingo</mark>"),
    ]:
        assert alice.snippet(text) == snippet
        assert not alice.imap_finds(text.strip('"'))
    assert alice.finds('"clause pelican"') == [] and alice.finds("pelican walrus") == ["files"]
    assert alice.finds("ibis minutes.docx") == ["wrapped"] and alice.imap_finds("inner ibis")
    assert alice.emails("ibis", "preview")[0]["preview"] == "inner ibis"
    assert metric(alice.dev.node(0), 'quorumail_search_files_total{result="unreadable"}') == 1


def test_every_recipient_and_every_reference_counts(alice):
    alice.send(letter("question egret", Message_ID="<question@far.test>"))
    raw = ("From: Shop=?utf-8?Q?_K=C3=B6ln?= <shop@far.test>\r\nCc: a@far.test\r\nCc: b@far.test\r\n"
           "Subject: answer egret\r\nReferences: <ticket@far.test> <question@far.test>\r\n\r\n")
    with mail.login(alice.dev.node(0)["imaps"], ALICE, PASSWORD) as client:
        assert client.append("INBOX", None, None, raw.encode())[0] == "OK"

    answer, question = sorted(alice.emails("egret", "threadId", "from", "cc"), key=lambda email: email["subject"])
    assert answer["threadId"] == question["threadId"]
    assert [one["email"] for one in answer["cc"]] == ["a@far.test", "b@far.test"]
    assert answer["from"] == [{"name": "Shop Köln", "email": "shop@far.test"}]


@pytest.mark.long
def test_cold_mail_keeps_its_old_words_until_an_administrator_rebuilds_the_index(sites, monkeypatch):
    release = next(release for release in RELEASES if release.version == "0.5.0")
    with monkeypatch.context() as old:
        old.setattr(dev_module, "BIN", release.programs())
        site = sites.primary(coldStorage=COLD)
        alice = Alice(site)
        # So long that the index keeps its words, and not only a filter.
        alice.send(letter("old", "Stock < 5, " + OUTLOOK * 200, [("offer.docx", docx("pelican"))]))
        assert alice.finds("center") == ["old"]
        sites.bucket.backup(site)
        mail.wait_for(lambda: site.metrics("remote_bytes")[0] > 0, TIMEOUT, 0.5, "cold mail")
    site = sites.restart(site).wait_ready(TIMEOUT)
    alice = Alice(site)

    assert "Stock < 5" not in alice.emails("center", "preview")[0]["preview"]
    assert alice.gaps() == {"pendingAttachments": 0, "outdatedIndex": 1}
    assert site.command("search-index", "status") == [{"node": 0, "rebuilding": False, "outdatedMessages": 1}]
    assert site.metrics("remote_fetched_bytes_total") == [0]

    site.command("search-index", "rebuild")
    done = [{"node": 0, "rebuilding": False, "outdatedMessages": 0}]
    mail.wait_for(lambda: site.command("search-index", "status") == done, TIMEOUT, 0.5, "the rebuild")

    alice = Alice(sites.restart(site).wait_ready(TIMEOUT))
    assert alice.finds("center") == [] and alice.gaps() is None
    assert alice.emails("müller pelican", "preview")[0]["preview"].startswith("Stock < 5, Dear")
    assert alice.dev.metrics("remote_fetched_bytes_total") == [0]
