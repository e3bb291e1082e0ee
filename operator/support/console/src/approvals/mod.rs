//! Approvals: the staff's pages and forms, and the page on which an approver decides.

mod decision;
mod forms;
mod requests;

use quorumail_crds::supportdesk::Role;

use crate::{Access, Route};

pub(crate) fn routes() -> Vec<Route> {
    let (viewer, agent) = (Access::Staff(Role::Viewer), Access::Staff(Role::Agent));
    vec![
        Route::get("/approvals/", viewer, requests::list),
        Route::get("/approvals/{id}", viewer, requests::show),
        Route::post("/approvals/{id}/resend", agent, requests::resend),
        Route::post("/approvals/{id}/withdraw", agent, requests::withdraw),
        Route::get("/approvals/new/mailbox", agent, forms::mailbox),
        Route::post("/approvals/new/mailbox", agent, forms::submit_mailbox),
        Route::get("/approvals/new/list", agent, forms::list),
        Route::post("/approvals/new/list", agent, forms::submit_list),
        Route::get("/approvals/new/permissions", agent, forms::permissions),
        Route::post("/approvals/new/permissions", agent, forms::submit_permissions),
        Route::get("/approve/", Access::Public, decision::without_link),
        Route::get("/approve/{token}", Access::Public, decision::show),
        Route::post("/approve/{token}", Access::Public, decision::decide),
    ]
}
