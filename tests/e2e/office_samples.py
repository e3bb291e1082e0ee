"""Files as office programs write them."""

import struct

INVITATION = """BEGIN:VCALENDAR
METHOD:REQUEST
VERSION:2.0
BEGIN:VTIMEZONE
TZID:W. Europe Standard Time
BEGIN:STANDARD
DTSTART:16010101T030000
TZOFFSETFROM:+0200
TZOFFSETTO:+0100
RRULE:FREQ=YEARLY;INTERVAL=1;BYDAY=-1SU;BYMONTH=10
END:STANDARD
BEGIN:DAYLIGHT
DTSTART:16010101T020000
TZOFFSETFROM:+0100
TZOFFSETTO:+0200
RRULE:FREQ=YEARLY;INTERVAL=1;BYDAY=-1SU;BYMONTH=3
END:DAYLIGHT
END:VTIMEZONE
BEGIN:VEVENT
ORGANIZER;CN=Bob Baker:mailto:bob@example.org
ATTENDEE;PARTSTAT=ACCEPTED:mailto:alice@example.org
SUMMARY:Budget <b>review
LOCATION:Room 4\\, Köln
DTSTART;TZID=W. Europe Standard Time:20270705T100000
DTEND;TZID=W. Europe Standard Time:20270705T113000
RRULE:FREQ=WEEKLY;INTERVAL=2;BYDAY=MO
END:VEVENT
END:VCALENDAR
"""


def winmail(html, name, content):
    """TNEF with an HTML body and one file. MS-OXTNEF 2.1.3."""

    def attribute(level, kind, value):
        return struct.pack("<BII", level, kind, len(value)) + value + struct.pack("<H", sum(value) % 65536)

    def one_property(tag, value):
        return struct.pack("<4I", 1, tag, 1, len(value)) + value + bytes(-len(value) % 4)

    return b"\x78\x9f\x3e\x22\x01\x00" + b"".join([
        attribute(1, 0x69003, one_property(0x10130102, html.encode("cp1252"))),
        attribute(2, 0x69002, bytes(14)),
        attribute(2, 0x18010, b"SHORT~1.TXT\0"),
        attribute(2, 0x6800F, content),
        attribute(2, 0x69005, one_property(0x3707001F, f"{name}\0".encode("utf-16-le"))),
    ])
