//! Busy times: of one calendar (RFC 4791 7.10), and of colleagues through the outbox (RFC 6638 5).

use std::ops::Range;

use axum::{
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use quorumail_calendars::{Collection, Error, Kind, free_busy::Busy, now};
use quorumail_ical::{
    Component, Property,
    time::{self, DAY, Form},
};

use crate::{
    Call, Failure,
    properties::media_type,
    xml::{self, element},
};

const MAX_ATTENDEES: usize = 100;
const MAX_DAYS: i64 = 400;

fn periods(range: &Range<i64>, busy: &[Busy]) -> Component {
    let mut component = Component::new("VFREEBUSY");
    component.properties = [("DTSTAMP", now()), ("DTSTART", range.start), ("DTEND", range.end)]
        .map(|(name, time)| time::stamp(name, time))
        .into();
    component.properties.extend(busy.iter().map(|busy| {
        let period = [busy.start, busy.end].map(|time| time::format(time, Form::Utc)).join("/");
        Property::new("FREEBUSY", period)
            .with("FBTYPE", if busy.is_tentative { "BUSY-TENTATIVE" } else { "BUSY" })
    }));
    component
}

pub(crate) async fn query(calendar: &Collection, range: &Range<i64>) -> Result<Response, Failure> {
    let mut reply = Component::calendar();
    reply.children.push(periods(range, &calendar.busy(range).await?));
    Ok(([(header::CONTENT_TYPE, media_type(Kind::Calendar))], reply.to_string()).into_response())
}

pub(crate) async fn request(call: &Call) -> Result<Response, Failure> {
    let invalid = |text: String| Failure::forbidden("<c:valid-scheduling-message/>", text);
    let calendar = quorumail_ical::parse(&quorumail_ical::decode(&call.body)).map_err(Error::from)?;
    let request = calendar.children.iter().find(|child| child.name == "VFREEBUSY");
    let request = request.ok_or_else(|| {
        invalid("the outbox takes only a VFREEBUSY; the server sends invitations itself".to_owned())
    })?;
    let range = match ["DTSTART", "DTEND"].map(|name| time::parse(&request.text(name))) {
        [Some((start, _)), Some((end, _))]
            if (0..=MAX_DAYS * DAY).contains(&(end - start))
                && request.all("ATTENDEE").count() <= MAX_ATTENDEES =>
        {
            start..end
        }
        _ => return Err(invalid(format!("ask for at most {MAX_DAYS} days and {MAX_ATTENDEES} attendees"))),
    };
    let mut responses = String::new();
    for attendee in request.all("ATTENDEE") {
        let mut response = element("c:recipient", &xml::href(&attendee.value));
        match attendee.address().and_then(|address| call.account.colleague(&address)) {
            Some(colleague) => {
                let mut answer = periods(&range, &call.account.busy_times(colleague, &range).await?)
                    .with(attendee.clone());
                answer
                    .properties
                    .extend(["UID", "ORGANIZER"].into_iter().filter_map(|name| request.get(name).cloned()));
                let mut reply = Component::calendar().with(Property::new("METHOD", "REPLY"));
                reply.children.push(answer);
                response += &element("c:request-status", "2.0;Success");
                response += &element("c:calendar-data", &xml::escape(&reply.to_string()));
            }
            // The same for an address of another tenant as for one that does not exist.
            None => response += &element("c:request-status", "3.7;Invalid calendar user"),
        }
        responses += &element("c:response", &response);
    }
    Ok(xml::response(StatusCode::OK, xml::document("c:schedule-response", &responses)))
}
