//! Looks up the client of an incoming message in DNS block lists (RFC 5782), and adds their weights to its score.

use std::{net::SocketAddr, time::Duration};

use hickory_resolver::TokioResolver;
use quorumail_authentication::dns::{self, SetUpError};
use quorumail_events::Filtered;
use quorumail_opaque::Opaque;
use quorumail_screening::{
    Assessment,
    dnsbl::{self, List, Lookup},
};
use quorumail_store::QueueId;

use crate::{Envelope, Pipeline, probe};

/// For all lists together: they are queried concurrently.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct BlockLists {
    /// With a cache of its own, from which the names that SPF and DKIM look up cannot evict anything.
    resolver: Opaque<TokioResolver>,
    lists: Vec<WeightedList>,
}

struct WeightedList {
    list: List,
    /// Safe to show: it has no access key.
    name: String,
    weight: f64,
}

impl BlockLists {
    pub(crate) fn new(
        lists: &[quorumail_config::BlockList],
        servers: &[SocketAddr],
    ) -> Result<Self, SetUpError> {
        let weighted = |list: &quorumail_config::BlockList| WeightedList {
            list: List::new(list.zone.clone(), list.return_codes.clone()),
            name: list.name.clone().unwrap_or_else(|| dnsbl::public_name(&list.zone)),
            weight: list.weight,
        };
        Ok(Self {
            resolver: Opaque::new(dns::resolver(servers, true)?),
            lists: lists.iter().map(weighted).collect(),
        })
    }
}

impl Pipeline {
    /// Adds the weight of each list that has the client. A list that fails adds nothing.
    pub(crate) async fn check_block_lists(
        &self,
        id: QueueId,
        envelope: &Envelope,
        assessment: &mut Assessment,
    ) {
        let Some(BlockLists { resolver, lists }) = &self.limits.block_lists else { return };
        let is_probe =
            || envelope.recipients.iter().all(|to| probe::is_mailbox(&self.groups.directory(), to));
        if envelope.user.is_some() || !dnsbl::is_listable(envelope.remote) || is_probe() {
            return;
        }
        let lookups: Vec<_> =
            lists.iter().map(|entry| entry.list.look_up(resolver, envelope.remote, LOOKUP_TIMEOUT)).collect();
        for (WeightedList { name, weight, .. }, lookup) in
            lists.iter().zip(futures::future::join_all(lookups).await)
        {
            self.limits.metrics.looked_up(name, lookup.as_str());
            let (verdict, score, detail) = match lookup {
                Lookup::NotListed | Lookup::Skipped => continue,
                Lookup::Listed(code) => {
                    assessment.add_score(name, *weight);
                    ("listed", Some(*weight), format!("{name}: {code}"))
                }
                failure => ("error", None, format!("{name}: {}", failure.as_str())),
            };
            let (filter, verdict) = ("block-list".to_owned(), verdict.to_owned());
            Filtered { id: id.to_string(), filter, verdict, score, detail }.record();
        }
    }
}
