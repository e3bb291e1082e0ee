"""Realistic mail for the webmail's tests and screenshots: a long thread, a newsletter, right-to-left text, files."""

import email.message
import email.policy
import email.utils
import imaplib
import socket
import struct
import time
import zlib

import mail
from console import ALICE, BOB, PASSWORD

ALICE_NAMED, BOB_NAMED = f"Alice <{ALICE}>", f"Bob <{BOB}>"
FACILITIES = "Facilities <facilities@example.org>"
HOUR = 3600

THREAD = "Office move: floor plan and dates"
NEWSLETTER = "This week: faster builds, quieter alerts"
HEBREW, ARABIC = "אישור הרשמה לכנס השנתי", "تأكيد موعد الاجتماع يوم الثلاثاء"
INVOICE = "Invoice 2041 for March"
PLAN = b"%PDF-1.4\n" + bytes(range(256)) * 700

REPLIES = [
    (FACILITIES, "The third floor is ours from the 14th. Please tell us by Friday how many desks each team needs."),
    (BOB_NAMED, "Twelve for engineering, and two spare ones for visitors if there is room."),
    (ALICE_NAMED, "Support needs eight, preferably away from the kitchen: we are on calls most of the day."),
    (FACILITIES, "Noted. The east wing is the quietest, and it has both small meeting rooms."),
    (BOB_NAMED, "Is the network ready by then? We would like to move the test rack on the same day."),
    (FACILITIES, "Cabling is finished on the 10th. The rack needs the goods lift, which we have booked."),
    (ALICE_NAMED, "Thank you. Could we see the plan before it is final?"),
]
LAST_REPLY = """Hello Alice,

Here is the floor plan, with support in the east wing as you asked. The dates are now fixed:

  Thursday 13th: pack your desk, crates arrive at 9:00
  Friday 14th: everybody works from home
  Monday 17th: breakfast on the third floor at 9:30

If anything on the plan looks wrong, tell me by Wednesday and I will pass it on.

Bob
"""
NEWSLETTER_HTML = """<body style="margin:0;background:#f4f1ea;font-family:Georgia,serif;color:#222">
<table width="100%" cellpadding="24"><tr><td align="center">
<table width="600" cellpadding="28" style="background:#fff;max-width:100%">
<tr><td style="background:#17403a;color:#fff;font-size:26px">The Weekly Build</td></tr>
<tr><td><h1 style="font-size:22px;margin-top:0">Faster builds, quieter alerts</h1>
<p>Caching the dependency layer cut our median build from eleven minutes to four. Here is what we changed, and what
did not help at all.</p>
<p><a href="https://news.example.com/builds" style="color:#17403a">Read the article</a></p>
<h2 style="font-size:18px">Also this week</h2>
<ul><li>Alerts that page only when users notice</li><li>A checklist for restoring backups</li></ul>
<img src="https://news.example.com/open.gif" width="1" height="1" alt=""></td></tr>
<tr><td style="font-size:12px;color:#666">You receive this because you subscribed at news.example.com.</td></tr>
</table></td></tr></table></body>"""
# Sender, subject, text, hours ago, flags.
OTHERS = [
    ("Calendar <calendar@example.org>", "Reminder: quarterly review at 14:00", "Room 2.04, with the team.", 1.5, ""),
    ("מזכירות הכנס <office@example.net>", HEBREW, "שלום, הרשמתך לכנס התקבלה. ההרצאה הראשונה תתחיל בשעה 9:30.", 27, ""),
    (BOB_NAMED, "Lunch on Thursday?", "The new place by the station has opened. Does 12:30 suit you?", 30, "\\Seen"),
    ("Travel Desk <travel@example.com>", "Your train tickets to Lyon", "Coach 7, seat 42.", 52, "\\Seen \\Flagged"),
    ("قسم المبيعات <sales@example.net>", ARABIC, "مرحباً، نؤكد موعد الاجتماع في الساعة العاشرة صباحاً.", 75, "\\Seen"),
    ("IT Support <it@example.org>", "Maintenance on Saturday", "The VPN is down from 6:00 to 7:00.", 99, "\\Seen"),
    ("Library <library@example.net>", "Your reservation is ready", "Collect it within a week.", 150, "\\Seen"),
]


def picture(width=96, height=64):
    """A PNG with a gradient."""

    def chunk(kind, data):
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    rows = (b"\0" + b"".join(bytes([70 + x, 130 + y, 220 - y]) for x in range(width)) for y in range(height))
    header = chunk(b"IHDR", struct.pack(">IIBBBBB", width, height, 8, 2, 0, 0, 0))
    return b"\x89PNG\r\n\x1a\n" + header + chunk(b"IDAT", zlib.compress(b"".join(rows))) + chunk(b"IEND", b"")


def letter(subject, text="Some text.", sender=BOB_NAMED, to=ALICE_NAMED, hours_ago=0, answers=None):
    message = email.message.EmailMessage(email.policy.SMTP)
    message["From"], message["To"], message["Subject"] = sender, to, subject
    message["Date"] = email.utils.formatdate(time.time() - hours_ago * HOUR)
    message["Message-ID"] = email.utils.make_msgid(domain="example.org")
    if answers:
        message["In-Reply-To"] = answers["Message-ID"]
        message["References"] = f"{answers['References'] or ''} {answers['Message-ID']}".strip()
    message.set_content(text)
    return message


def append(client, folder, message, flags=""):
    """Stores a message as if it had arrived at its Date."""
    arrived = imaplib.Time2Internaldate(message["Date"].datetime.timestamp())
    status, answer = client.append(f'"{folder}"', f"({flags})", arrived, message.as_bytes())
    assert status == "OK", answer


def fill_inbox(client):
    """Fills the mailbox of a logged-in IMAP client."""
    previous = None
    for number, (sender, text) in enumerate(REPLIES):
        is_own = sender == ALICE_NAMED
        to = ", ".join(each for each in (ALICE_NAMED, BOB_NAMED, FACILITIES) if each != sender)
        previous = letter(f"Re: {THREAD}" if previous else THREAD, text, sender, to, 96 - 11 * number, previous)
        append(client, "Sent" if is_own else "INBOX", previous, "\\Seen")
    last = letter(f"Re: {THREAD}", LAST_REPLY, to=f"{ALICE_NAMED}, {FACILITIES}", hours_ago=0.3, answers=previous)
    last.add_attachment(PLAN, maintype="application", subtype="pdf", filename="Floor plan.pdf")
    last.add_attachment(picture(), maintype="image", subtype="png", filename="East wing.png")
    append(client, "INBOX", last)

    text = "Caching the dependency layer cut our median build from eleven minutes to four."
    newsletter = letter(NEWSLETTER, text, "The Weekly Build <weekly@news.example.com>", hours_ago=3)
    newsletter.add_alternative(NEWSLETTER_HTML, subtype="html")
    append(client, "INBOX", newsletter)
    text = "Your invoice is attached. Payment is due within 30 days."
    invoice = letter(INVOICE, text, "Example Hosting <billing@example.com>", hours_ago=5)
    invoice.add_attachment(PLAN[:40_000], maintype="application", subtype="pdf", filename="invoice-2041.pdf")
    append(client, "INBOX", invoice, "\\Seen")
    for sender, subject, text, hours_ago, flags in OTHERS:
        append(client, "INBOX", letter(subject, text, sender, hours_ago=hours_ago), flags)
    for folder in ("Projects", "Projects/Office move", "Projects/Website", "Receipts"):
        assert client.create(f'"{folder}"')[0] == "OK"
    append(client, "Projects/Website", letter("Draft of the new home page", hours_ago=200))


def numbered(number, to=ALICE):
    """A message of about 2 KiB with the subject "Report NUMBER", and when it arrived: higher numbers are newer."""
    arrived = 1_600_000_000 + 60 * number
    head = (
        f"From: Team {number % 40} <team{number % 40}@example.com>\r\nTo: {to}\r\nSubject: Report {number}\r\n"
        f"Date: {email.utils.formatdate(arrived)}\r\nMessage-ID: <report-{number}@example.com>\r\n\r\n"
    )
    text = f"Report {number} is ready, and all figures are within the expected range.\r\n" * 25
    return (head + text).encode(), arrived


def append_many(address, user, folder, count, password=PASSWORD):
    """Stores the `numbered` messages from 1 to `count` with MULTIAPPEND. `address` is that of IMAP over TLS."""
    context = mail.no_verification()
    with context.wrap_socket(socket.create_connection(mail.split(address), timeout=300)) as connection:
        lines = connection.makefile("rb")

        def command(text):
            connection.sendall(b"a " + text + b"\r\n")
            answer = next(line for line in lines if line.startswith(b"a "))
            assert answer.startswith(b"a OK"), answer

        command(f'LOGIN "{user}" "{password}"'.encode())
        for first in range(1, count + 1, 50):
            messages = [numbered(number, user) for number in range(first, min(first + 50, count + 1))]
            parts = [f" {imaplib.Time2Internaldate(at)} {{{len(raw)}+}}\r\n".encode() + raw for raw, at in messages]
            command(f'APPEND "{folder}"'.encode() + b"".join(parts))
