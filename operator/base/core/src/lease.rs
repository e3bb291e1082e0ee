//! Name and duration of the Lease that elects the active operator.

use std::time::Duration;

/// Name of the Lease of operators that look after all namespaces.
const LEASE_NAME: &str = "quorumail-operator";
/// How long a record counts after it was last seen to change.
pub const LEASE_DURATION: Duration = Duration::from_secs(15);

/// Name of the Lease of operators that look after this namespace alone, or after all when it is empty: those for different ones run beside
/// each other, also in one namespace.
pub fn lease_name(watched: &str) -> String {
    match watched {
        "" => LEASE_NAME.to_owned(),
        one => format!("{LEASE_NAME}-{one}"),
    }
}
