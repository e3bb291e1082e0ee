//! Converts a domain's legacy route between the admin API and the directory.

use std::net::IpAddr;

use quorumail_message::Domain;
use quorumail_model::LegacyRoute;
use quorumail_proto::admin;

/// Validates the route, and returns the extension of its domain's record.
pub fn to_extension(route: Option<admin::LegacyRoute>) -> Result<Vec<u8>, String> {
    if let Some(admin::LegacyRoute { host, port, .. }) = &route {
        let is_host = host.parse::<Domain>().is_ok() || host.parse::<IpAddr>().is_ok();
        if !is_host || !(1..=65535).contains(port) {
            return Err(format!("legacyRoute: {host:?} with port {port} is not a valid server"));
        }
    }
    Ok(admin::Domain { legacy_route: route, ..Default::default() }.to_extension())
}

/// The route as it was put.
pub fn to_proto(route: &LegacyRoute) -> admin::LegacyRoute {
    let LegacyRoute { host, port, require_tls, unknown_recipients, .. } = route.clone();
    admin::LegacyRoute { host, port: port.into(), require_tls, unknown_recipients }
}
