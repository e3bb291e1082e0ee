//! The list of all routes. Nothing is served that is not listed here.

use crate::Route;

pub(crate) fn all() -> Vec<Route> {
    let features = [
        // One line for each feature.
        crate::shell::routes(),
    ];
    features.into_iter().flatten().collect()
}
