//! The page that lists the desk's staff, and the role that each route requires.

use std::time::Duration;

use askama::Template;
use quorumail_crds::supportdesk::Role;
use quorumail_desk::holders;

use super::{guard::Context, route::role_name};
use crate::{Access, Page, PageResult, Route, Staff, render};

/// The page must load while the cluster is down.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/access/", Access::Staff(Role::Viewer), show)]
}

struct Row {
    method: String,
    path: &'static str,
    who: &'static str,
    cluster_only: bool,
}

#[derive(Template)]
#[template(path = "shell/access.html")]
struct AccessPage {
    page: Page,
    /// Address and role.
    members: Vec<(String, &'static str)>,
    /// Staff and approvers whose mailbox was deleted.
    lapsed: Vec<String>,
    routes: Vec<Row>,
}

async fn show(staff: Staff, context: Context) -> PageResult {
    let lapsed = tokio::time::timeout(CLUSTER_TIMEOUT, holders::lapsed(&staff.desk)).await;
    let lapsed = lapsed.ok().and_then(Result::ok).unwrap_or_default();
    let members = staff.desk.spec().staff.iter().filter_map(|member| {
        let address = member.address.to_string();
        staff
            .desk
            .role_of(&address)
            .filter(|_| !lapsed.contains(&address))
            .map(|role| (address, role_name(role)))
    });
    let rows = context.console.rules.iter().map(|rule| Row {
        method: rule.method.to_string(),
        path: rule.path,
        who: match rule.access {
            Access::Public => "Everybody",
            Access::Token => "Bearer token",
            Access::Staff(role) | Access::ClusterStaff(role) => role_name(role),
        },
        cluster_only: rule.access.needs_cluster_scope(),
    });
    let mut routes: Vec<Row> = rows.collect();
    routes.sort_by_key(|row| row.path);
    render(AccessPage {
        page: staff.page.titled("Staff and roles"),
        members: members.collect(),
        lapsed,
        routes,
    })
}
