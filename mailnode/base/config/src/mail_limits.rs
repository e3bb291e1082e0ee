//! Block lists, greylisting and rate limits in the `filters` section, and `smtp.sendingLimits`.

use std::{net::Ipv4Addr, num::NonZeroU32, time::Duration};

use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Deserializer, de::Error as _};

use crate::{duration, proxy::networks};

/// A DNS block list, or an allow list if its weight is negative.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BlockList {
    /// May contain an access key: never printed.
    pub zone: String,
    /// Stands for the list in headers, metrics and logs.
    #[serde(default)]
    pub name: Option<String>,
    /// Added to the spam score if the client is listed.
    pub weight: f64,
    /// The answers that count as a listing; empty means all.
    #[serde(default, deserialize_with = "return_codes")]
    pub return_codes: Vec<Ipv4Net>,
}

impl std::fmt::Debug for BlockList {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockList")
            .field("name", &self.name)
            .field("weight", &self.weight)
            .finish_non_exhaustive()
    }
}

/// Greylisting on port 25.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Greylisting {
    /// A retry passes no earlier than this after the first attempt.
    #[serde(deserialize_with = "duration")]
    pub delay: Duration,
    /// A client that has passed is remembered for this long after its last message.
    #[serde(deserialize_with = "duration")]
    pub remember: Duration,
    /// Never greylisted.
    #[serde(default, deserialize_with = "networks")]
    pub exempt_networks: Vec<IpNet>,
}

/// Limits for each client network on port 25.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RateLimits {
    /// MAIL commands per period.
    #[serde(default)]
    pub messages: Option<NonZeroU32>,
    /// RCPT commands per period.
    #[serde(default)]
    pub recipients: Option<NonZeroU32>,
    /// The time in which an exhausted limit refills completely.
    #[serde(deserialize_with = "duration")]
    pub period: Duration,
    /// Never limited.
    #[serde(default, deserialize_with = "networks")]
    pub exempt_networks: Vec<IpNet>,
}

/// Limits for each account that submits mail.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct SendingLimits {
    /// Mail beyond it is held. A mailbox can override it.
    pub recipients_per_hour: Option<NonZeroU32>,
}

/// Reads a return code of a block list: an address or a network within 127.0.0.0/8.
pub fn parse_return_code(text: &str) -> Option<Ipv4Net> {
    let codes = text.parse().ok().or_else(|| text.parse::<Ipv4Addr>().ok().map(Ipv4Net::from))?;
    codes.addr().is_loopback().then_some(codes)
}

fn return_codes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Ipv4Net>, D::Error> {
    let parse = |text: &String| {
        let expected = "is not a return code; expected something like 127.0.0.2 or 127.0.0.4/30";
        parse_return_code(text).ok_or_else(|| D::Error::custom(format!("{text:?} {expected}")))
    };
    Vec::<String>::deserialize(deserializer)?.iter().map(parse).collect()
}
