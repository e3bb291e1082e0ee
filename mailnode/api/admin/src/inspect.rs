//! What the directory holds for single addresses: for `quorumail diagnose`, and for the rights that stay in force
//! while a change awaits approval.

use std::sync::Arc;

use quorumail_access::{
    auth::Authenticator,
    groups::{self, Groups},
};
use quorumail_message::Address;
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    AddressState, GetAddressesRequest, GetAddressesResponse,
    address_state::Kind,
    inspect_server::{Inspect, InspectServer},
    mailing_list,
};
use quorumail_store::{Directory, Posting, Resolution};
use tonic::{Request, Response, Status};

use crate::{directory::settings, unreadable};

/// Addresses in one request.
const MAX_ADDRESSES: usize = 1000;

/// The service of `inspect.proto`.
pub struct InspectService {
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
}

impl InspectService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>, auth: Arc<Authenticator>) -> InspectServer<Self> {
        InspectServer::new(Self { groups, auth })
    }

    fn state(&self, directory: &Directory, address: &str) -> AddressState {
        let bare = |kind: Kind| AddressState { kind: kind.into(), ..AddressState::default() };
        let Ok(address) = address.parse::<Address>() else { return bare(Kind::Invalid) };
        match directory.resolve(&address) {
            Resolution::NotLocal => bare(Kind::NotLocal),
            Resolution::NoSuchUser => bare(Kind::Unknown),
            Resolution::List(list, _) => AddressState {
                owner: list.address.to_string(),
                partition: list.partition.0,
                posting: posting(list.posting).into(),
                ..bare(Kind::List)
            },
            Resolution::Mailbox(record) => {
                let is_owned = directory.owner(&address).or_else(|| directory.subaddress_owner(&address));
                let own = directory.user_forwarding(&record);
                AddressState {
                    owner: record.address.to_string(),
                    partition: record.partition.0,
                    mailbox: Some(settings(directory, &record)),
                    has_password: !record.password_hash.is_empty(),
                    user_forward_to: own.iter().flat_map(|own| &own.to).map(ToString::to_string).collect(),
                    user_keeps_forwarded: own.is_some_and(|own| own.keep_copy),
                    logins_throttled: self.auth.is_throttled(&record.address),
                    ..bare(if is_owned.is_some() { Kind::Mailbox } else { Kind::CatchAll })
                }
            }
        }
    }
}

#[async_impl]
impl Inspect for InspectService {
    async fn get_addresses(
        &self,
        request: Request<GetAddressesRequest>,
    ) -> Result<Response<GetAddressesResponse>, Status> {
        let GetAddressesRequest { addresses, current } = request.into_inner();
        if addresses.len() > MAX_ADDRESSES {
            return Err(Status::invalid_argument(format!("more than {MAX_ADDRESSES} addresses")));
        }
        if current {
            self.groups.directory_is_current().await.map_err(unreadable)?;
        }
        let directory = self.groups.directory();
        Ok(Response::new(GetAddressesResponse {
            addresses: addresses.iter().map(|address| self.state(&directory, address)).collect(),
            expects_accounts: directory.lacks_accounts(groups::now()),
        }))
    }
}

fn posting(posting: Posting) -> mailing_list::Posting {
    match posting {
        Posting::Members => mailing_list::Posting::Members,
        Posting::Moderated => mailing_list::Posting::Moderated,
        Posting::Anyone => mailing_list::Posting::Anyone,
        Posting::Owners => mailing_list::Posting::Owners,
    }
}
