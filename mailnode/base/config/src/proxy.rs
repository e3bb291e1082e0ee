//! The `proxyProtocol` section.

use ipnet::IpNet;
use serde::{Deserialize, Deserializer, de::Error as _};

/// The PROXY protocol on the mail ports and the public HTTP ports.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ProxyProtocol {
    /// Networks whose hosts may send a PROXY header. Empty disables the protocol.
    #[serde(deserialize_with = "networks")]
    pub trusted_networks: Vec<IpNet>,
}

pub(crate) fn networks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<IpNet>, D::Error> {
    let parse = |text: &String| {
        text.parse().map_err(|_| {
            D::Error::custom(format!("{text:?} is not a network; expected CIDR notation, as in 10.0.0.0/24"))
        })
    };
    Vec::<String>::deserialize(deserializer)?.iter().map(parse).collect()
}
