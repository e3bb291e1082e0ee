//! The pages of routine work: the weekly check and the monthly reports.

mod checks;
mod reports;

use quorumail_desk::Role;

use crate::{Access, Route};

pub(crate) fn routes() -> Vec<Route> {
    let viewer = Access::Staff(Role::Viewer);
    vec![
        Route::get("/checks/", viewer, checks::current),
        Route::post("/checks/", Access::Staff(Role::Agent), checks::sign_off),
        Route::get("/checks/log", Access::ClusterStaff(Role::Viewer), checks::node_log),
        Route::get("/checks/history", viewer, checks::history),
        Route::get("/checks/{number}", viewer, checks::show),
        Route::get("/reports/", viewer, reports::list),
        Route::get("/reports/{month}", viewer, reports::show),
        Route::get("/reports/{month}/download", viewer, reports::file),
    ]
}
