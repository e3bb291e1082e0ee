"""Uses the PyPI client caldav, and prints what it saw as JSON. Arguments: the URL, the user and the password."""

import json
import sys
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import caldav

url, user, password = sys.argv[1:]
berlin, seen = ZoneInfo("Europe/Berlin"), {}
with caldav.DAVClient(f"{url}/dav/", username=user, password=password, ssl_verify_cert=False) as client:
    principal = client.principal()
    choir = principal.make_calendar(name="Choir")
    seen["calendars"] = sorted(one.get_display_name() for one in principal.calendars())
    start = datetime(2031, 1, 7, 19, tzinfo=berlin)
    rehearsal = choir.save_event(
        uid="rehearsal", dtstart=start, dtend=start + timedelta(hours=2), summary="Rehearsal", rrule={"FREQ": "WEEKLY"}
    )
    objects = choir.objects()

    period = {"start": datetime(2031, 3, 24, tzinfo=UTC), "end": datetime(2031, 4, 7, tzinfo=UTC)}
    found = choir.search(**period, event=True, server_expand=True)
    seen["rehearsals"] = sorted(one.component["dtstart"].dt.astimezone(berlin).isoformat() for one in found)
    rehearsal.component["summary"] = "Singing"
    rehearsal.save()
    seen["byUid"] = str(choir.event_by_uid("rehearsal").component["summary"])

    task = choir.save_todo(summary="Print the scores")
    seen["openTasks"] = [[str(one.component["summary"]) for one in choir.todos()]]
    task.complete()
    seen["openTasks"].append(choir.todos())
    seen["changed"] = len(objects.sync()[0])
    seen["busy"] = choir.freebusy_request(period["start"], period["start"] + timedelta(days=7)).data.count("FBTYPE")
    choir.delete()
    seen["afterDeletion"] = [one.get_display_name() for one in principal.calendars()]
json.dump(seen, sys.stdout)
