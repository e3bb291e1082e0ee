//! PROPFIND. RFC 4918 9.1. An infinite depth counts as 1.

use axum::response::Response;
use quorumail_calendars::Error;

use crate::{
    Call, Failure,
    listing::Listing,
    properties::{self, Wanted},
    resource::{self, Resource},
    xml,
};

pub(crate) async fn run(call: Call, path: String, resource: Resource) -> Result<Response, Failure> {
    let wanted = Wanted::of(xml::parse(&call.body)?.as_ref().map(|request| request.root_element()))?;
    let is_deep = call.header("depth") != Some("0");
    let mut own = wanted.render(&path, |name| properties::of(&call, &resource, name));
    match resource {
        Resource::Item(container, name) => {
            container.entries_named(std::slice::from_ref(&name)).await?.pop().ok_or(Error::NotFound)?;
            return Listing::new(call, path, container, wanted)
                .named(vec![name])
                .respond(String::new())
                .await;
        }
        Resource::Collection(container) if is_deep => {
            return Listing::new(call, path, container, wanted).respond(own).await;
        }
        _ if is_deep => {
            for (path, member) in resource::members(&call, &path, &resource).await? {
                own += &wanted.render(&path, |name| properties::of(&call, &member, name));
            }
        }
        _ => {}
    }
    Ok(xml::multistatus(&own))
}
