//! The service of `collections.proto`.

use std::sync::Arc;

use quorumail_access::groups::Groups;
use quorumail_calendars::{
    Account, Collection, Error, Kind, Properties,
    import::{Outcome, Source},
};
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    CollectionList, ExportItemsRequest, ExportedItems, ImportItemsRequest, ImportedItems, ItemChange,
    ItemCollection, ItemResult, ListCollectionsRequest,
    collections_server::{Collections, CollectionsServer},
};
use tonic::{Request, Response, Status};

use crate::{MAX_REQUEST, mailbox};

const MAX_CHANGES: usize = 200;

/// The service of `collections.proto`.
pub struct CollectionService {
    groups: Arc<Groups>,
}

impl CollectionService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> CollectionsServer<Self> {
        CollectionsServer::new(Self { groups }).max_decoding_message_size(MAX_REQUEST)
    }

    async fn account(&self, name: &str) -> Result<Account, Status> {
        let account = Account::new(&self.groups, mailbox::target(&self.groups, name).await?);
        account.map_err(|_| {
            Status::unavailable("calendars and contacts need every mailnode to run this version")
        })
    }
}

pub(crate) fn status(error: Error) -> Status {
    match error {
        Error::Unavailable => Status::unavailable(error.to_string()),
        Error::NotFound => Status::not_found("there is no such calendar or address book"),
        Error::Full(_) => Status::failed_precondition(error.to_string()),
        _ => Status::invalid_argument(error.to_string()),
    }
}

fn named(collection: &ItemCollection) -> (Kind, &str) {
    let kind = if collection.is_address_book { Kind::Contacts } else { Kind::Calendar };
    (kind, if collection.id.is_empty() { kind.default_id() } else { &collection.id })
}

#[async_impl]
impl Collections for CollectionService {
    async fn list_collections(
        &self,
        request: Request<ListCollectionsRequest>,
    ) -> Result<Response<CollectionList>, Status> {
        let user = mailbox::target(&self.groups, &request.get_ref().mailbox).await?;
        self.groups.directory_is_current().await.map_err(|_| status(Error::Unavailable))?;
        // A mailbox has none until every mailnode supports them.
        let Ok(account) = Account::new(&self.groups, user) else {
            return Ok(Response::new(CollectionList::default()));
        };
        let describe = |collection: Collection| ItemCollection {
            is_address_book: collection.kind == Kind::Contacts,
            name: collection.name().to_owned(),
            items: collection.usage().0,
            bytes: collection.usage().1,
            color: collection.properties.color,
            id: collection.id,
        };
        let collections = account.collections_of(&account.user).await.map_err(status)?;
        Ok(Response::new(CollectionList { collections: collections.into_iter().map(describe).collect() }))
    }

    async fn export_items(
        &self,
        request: Request<ExportItemsRequest>,
    ) -> Result<Response<ExportedItems>, Status> {
        let ExportItemsRequest { mailbox, collection, after } = request.into_inner();
        let (account, wanted) = (self.account(&mailbox).await?, collection.unwrap_or_default());
        let (kind, id) = named(&wanted);
        let collection = account.open(&account.user, kind, id).await.map_err(status)?;
        let (entries, more) = collection.entries(after.as_deref()).await.map_err(status)?;
        let (batch, rest) = entries.split_at(Collection::batch_length(&entries));
        let contents =
            collection.read(batch).await.map_err(status)?.into_iter().map(|item| item.content).collect();
        let next = batch.last().filter(|_| more || !rest.is_empty()).map(|last| last.name.clone());
        Ok(Response::new(ExportedItems { contents, next }))
    }

    async fn import_items(
        &self,
        request: Request<ImportItemsRequest>,
    ) -> Result<Response<ImportedItems>, Status> {
        let ImportItemsRequest { mailbox, collection, changes } = request.into_inner();
        if changes.len() > MAX_CHANGES {
            return Err(Status::invalid_argument(format!("a request has at most {MAX_CHANGES} changes")));
        }
        let (account, wanted, mut properties) =
            (self.account(&mailbox).await?, collection.unwrap_or_default(), Properties::default());
        (properties.name, properties.color) = (wanted.name.clone(), wanted.color.clone());
        let (kind, id) = named(&wanted);
        let collection = account.open_or_create(kind, id, &properties).await.map_err(status)?;
        let source = |ItemChange { content, name, etag }| {
            if name.is_empty() { Source::New(content) } else { Source::Update { name, etag, content } }
        };
        let result = |outcome: Outcome| {
            let is_changed = matches!(outcome, Outcome::Changed(_));
            match outcome {
                Outcome::Changed(Some(entry)) | Outcome::Same(entry) => {
                    ItemResult { is_changed, name: entry.name, etag: entry.etag, problem: String::new() }
                }
                Outcome::Changed(None) | Outcome::Kept => ItemResult { is_changed, ..ItemResult::default() },
                Outcome::Refused(problem) => ItemResult { problem, ..ItemResult::default() },
            }
        };
        let outcomes = collection.import(changes.into_iter().map(source).collect()).await.map_err(status)?;
        Ok(Response::new(ImportedItems { results: outcomes.into_iter().map(result).collect() }))
    }
}
