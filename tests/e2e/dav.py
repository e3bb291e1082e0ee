"""A small CalDAV and CardDAV client for tests, and the items that they store."""

import urllib.parse
from datetime import UTC, datetime, timedelta
from xml.etree import ElementTree
from xml.sax.saxutils import escape

import jmap
from console import PASSWORD
from mail import wait_for

NAMESPACES = 'xmlns:d="DAV:" xmlns:c="urn:ietf:params:xml:ns:caldav" xmlns:r="urn:ietf:params:xml:ns:carddav"'
# A Monday at 09:00 UTC, in the future, because nobody is invited to a past event.
MONDAY = datetime.now(UTC).replace(hour=9, minute=0, second=0, microsecond=0)
MONDAY += timedelta(days=14 - MONDAY.weekday())


def at(days=0, hours=0):
    """A time after MONDAY, as iCalendar writes it."""
    return f"{MONDAY + timedelta(days=days, hours=hours):%Y%m%dT%H%M%SZ}"


def entry(uid, *lines, day=0, hour=0, title=None):
    own = [f"UID:{uid}", f"DTSTAMP:{datetime.now(UTC):%Y%m%dT%H%M%SZ}", f"SUMMARY:{title or uid}"]
    return ["BEGIN:VEVENT", *own, f"DTSTART:{at(day, hour)}", f"DTEND:{at(day, hour + 1)}", *lines, "END:VEVENT"]


def calendar(*lines):
    return "\r\n".join(["BEGIN:VCALENDAR", "VERSION:2.0", "PRODID:-//Test//EN", *lines, "END:VCALENDAR", ""])


def event(uid, *lines, **options):
    return calendar(*entry(uid, *lines, **options))


def people(organizer, *attendees):
    return [f"ORGANIZER:mailto:{organizer}", *(f"ATTENDEE;PARTSTAT=NEEDS-ACTION:mailto:{one}" for one in attendees)]


def card(uid, *lines, name=None):
    own = ["VERSION:3.0", f"UID:{uid}", f"FN:{name or uid}", f"N:{name or uid};;;;"]
    return "\r\n".join(["BEGIN:VCARD", *own, *lines, "END:VCARD", ""])


def unfolded(text):
    return text.replace("\r\n ", "")


def resources(response):
    """By the last segment of each URL: the texts of its properties by their local names, or None for a 404."""
    assert response.status == 207, response
    found = {}
    for resource in ElementTree.fromstring(response.body).findall("{*}response"):
        name = urllib.parse.unquote(resource.findtext("{*}href").rstrip("/").rpartition("/")[2])
        lists = [one.find("{*}prop") for one in resource.findall("{*}propstat") if "200" in one.findtext("{*}status")]
        properties = {one.tag.rpartition("}")[2]: "".join(one.itertext()) for each in lists for one in each}
        found[name] = None if "404" in resource.findtext("{*}status", "") else properties
    return found


class Client(jmap.Client):
    """`calendar` and `book` are the paths of the user's default collections. It speaks JMAP as well."""

    def __init__(self, address, user, password=PASSWORD):
        super().__init__(address, user, password)
        self.user, self.calendars, self.books = user, f"/dav/calendars/{user}/", f"/dav/contacts/{user}/"
        self.calendar, self.book = f"{self.calendars}default/", f"{self.books}default/"

    def xml(self, method, path, root, content="", depth=1):
        body = f"<{root} {NAMESPACES}>{content}</{root}>".encode()
        return self.http(method, path, body, {"Depth": str(depth), "Content-Type": "application/xml"})

    def find(self, path, *properties, depth=1):
        names = "".join(f"<{name}/>" for name in properties or ["d:getetag"])
        return resources(self.xml("PROPFIND", path, "d:propfind", f"<d:prop>{names}</d:prop>", depth))

    def create(self, path, name=""):
        root = "c:mkcalendar" if "/calendars/" in path else "d:mkcol"
        content = f"<d:set><d:prop><d:displayname>{escape(name)}</d:displayname></d:prop></d:set>"
        return self.xml("MKCALENDAR" if "/calendars/" in path else "MKCOL", path, root, content).status

    def put(self, path, content, expect=(201, 204), **headers):
        body = content.encode() if isinstance(content, str) else content
        response = self.http("PUT", path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        assert response.status in (expect if isinstance(expect, tuple) else [expect]), response
        return response

    def get(self, path):
        """The content; None if there is none."""
        response = self.http("GET", path)
        assert response.status in (200, 404), response
        return response.body.decode() if response.status == 200 else None

    def contents(self, path):
        """The contents of all items by their names."""
        data = "c:calendar-data" if "/calendars/" in path else "r:address-data"
        found = resources(self.xml("REPORT", path, "d:sync-collection", f"<d:prop><{data}/></d:prop>"))
        return {name: properties[data[2:]] for name, properties in found.items()}

    def sync(self, path, token="", limit=None):
        """The ETags of the changed items, with None for deleted ones, and the next token."""
        content = f"<d:sync-token>{token}</d:sync-token><d:prop><d:getetag/></d:prop>"
        content += f"<d:limit><d:nresults>{limit}</d:nresults></d:limit>" if limit else ""
        response = self.xml("REPORT", path, "d:sync-collection", content)
        changes = {name: found and found["getetag"] for name, found in resources(response).items() if found != {}}
        return changes, ElementTree.fromstring(response.body).findtext("{*}sync-token")

    def query(self, path, start, end, component="VEVENT", data=""):
        """The items in a time range."""
        timed = f'<c:comp-filter name="{component}"><c:time-range start="{start}" end="{end}"/></c:comp-filter>'
        content = f'<d:prop><d:getetag/>{data}</d:prop><c:filter><c:comp-filter name="VCALENDAR">{timed}'
        return resources(self.xml("REPORT", path, "c:calendar-query", f"{content}</c:comp-filter></c:filter>"))

    def copy_of(self, uid):
        """The path and the unfolded content of an event in the default calendar; ("", "") without one."""
        found = ((name, unfolded(text)) for name, text in self.contents(self.calendar).items())
        return next(((self.calendar + name, text) for name, text in found if f"UID:{uid}\r" in text), ("", ""))

    def id_of(self, path):
        """The id that webmail's methods have for a collection."""
        return next(
            one["id"] for one in self.call("Collection/get")["list"] if urllib.parse.unquote(one["url"]) == path
        )

    def share(self, path, address, role):
        self.call("Collection/set", id=self.id_of(path), share={"email": address, "role": role})


def connect(dev, user, password=PASSWORD, node=0):
    """A client for one node, once that node serves calendars to this user."""
    client = Client(dev.node(node)["https"], user, password)
    wait_for(lambda: client.http("GET", client.calendars).status == 200, within=60, what="CalDAV")
    client.refresh()
    return client
