//! The service of `sharing.proto`: lists who has rights on whose folders, and restores users' ACLs.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use quorumail_access::groups::{self, DIRECTORY, Groups};
use quorumail_calendars::Audience;
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    ListGrantsRequest, ListGrantsResponse, ListedGrant, RestoreAclRequest, RestoreAclResponse,
    listed_grant::Source,
    sharing_server::{Sharing, SharingServer},
};
use quorumail_store::{
    AclChange, AclEntry, Directory, FolderInfo, Founding, MAILBOX_DATA_LEVEL, MailboxId, MailboxRecord, Op,
    Query, Reply, Share, UnknownRight,
};
use tonic::{Request, Response, Status};

use crate::{MAX_REQUEST, TIMEOUT, failed, mailbox, unreadable};

/// Most entries of one restore request.
const MAX_RESTORED: usize = 1000;
/// Mailboxes whose folders are read at a time.
const AT_ONCE: usize = 16;

/// The service of `sharing.proto`.
pub struct SharingService {
    groups: Arc<Groups>,
}

impl SharingService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> SharingServer<Self> {
        SharingServer::new(Self { groups }).max_decoding_message_size(MAX_REQUEST)
    }

    async fn folders(&self, mailbox: &MailboxRecord) -> Result<Vec<FolderInfo>, Status> {
        let (group, query) = (Groups::group(mailbox.partition), Query::Folders(mailbox.id));
        match self.groups.query(group, &query, TIMEOUT).await.map_err(unreadable)? {
            Reply::Folders(folders) => Ok(folders),
            _ => Err(Status::internal("the partition returned an unexpected response")),
        }
    }

    /// What `owner` grants: to everybody, or `only` to one user.
    async fn grants(
        &self,
        owner: Arc<MailboxRecord>,
        only: Option<Arc<MailboxRecord>>,
    ) -> Result<Vec<ListedGrant>, Status> {
        let (directory, folders) = (self.groups.directory(), self.folders(&owner).await?);
        let lapsed = directory.lapsed_shares(&owner);
        let shares = owner
            .shares
            .iter()
            .filter(|share| only.as_ref().is_none_or(|user| user.address == share.grantee));
        let declared = shares.map(|share| {
            let problem = match problem(&directory, &owner, share, &folders) {
                None if !share.selected && lapsed.contains(&share.grantee) => "made for an earlier mailbox",
                problem => problem.unwrap_or_default(),
            };
            let source = if share.selected { Source::Selector } else { Source::Address };
            ListedGrant {
                owner: owner.address.to_string(),
                grantee: share.grantee.to_string(),
                folder: share.folder.clone(),
                rights: share.rights.to_string(),
                send_as: share.send_as,
                source: source.into(),
                problem: problem.to_owned(),
            }
        });
        let acl = directory.acl(owner.id);
        let mut names =
            quorumail_calendars::acl_names(&self.groups, &owner).await.map_err(crate::collections::status)?;
        names.extend(folders.iter().map(|folder| (folder.id, folder.name.clone())));
        let granted = acl.iter().filter_map(|entry| {
            let grantee = if let Some(audience) = Audience::of(&directory, &owner, entry.grantee) {
                only.as_ref()
                    .is_none_or(|user| audience.includes(&directory, user))
                    .then(|| audience.to_string())
            } else {
                let user =
                    directory.mailbox(entry.grantee).filter(|user| directory.may_share(&owner, user))?;
                only.as_ref().is_none_or(|only| only.id == user.id).then(|| user.address.to_string())
            };
            Some(ListedGrant {
                owner: owner.address.to_string(),
                grantee: grantee?,
                folder: names.iter().find(|(number, _)| *number == entry.folder)?.1.clone(),
                rights: entry.rights.to_string(),
                source: Source::User.into(),
                ..ListedGrant::default()
            })
        });
        Ok(declared.chain(granted).collect())
    }
}

/// Why a share has no effect.
fn problem(
    directory: &Directory,
    owner: &MailboxRecord,
    share: &Share,
    folders: &[FolderInfo],
) -> Option<&'static str> {
    if !directory.login(&share.grantee).is_some_and(|user| directory.may_share(owner, &user)) {
        return Some("no such user");
    }
    (!folders.iter().any(|folder| share.covers(&folder.name))).then_some("no such folder")
}

#[async_impl]
impl Sharing for SharingService {
    async fn list_grants(
        &self,
        request: Request<ListGrantsRequest>,
    ) -> Result<Response<ListGrantsResponse>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let user = mailbox::record(&self.groups, &request.get_ref().address).await?;
        let mut reads = vec![self.grants(Arc::clone(&user), None)];
        for owner in quorumail_calendars::sharing_with(&self.groups.directory(), &user) {
            reads.push(self.grants(owner, Some(Arc::clone(&user))));
        }
        let grants = futures::stream::iter(reads).buffered(AT_ONCE).try_concat().await?;
        Ok(Response::new(ListGrantsResponse { grants }))
    }

    async fn restore_acl(
        &self,
        request: Request<RestoreAclRequest>,
    ) -> Result<Response<RestoreAclResponse>, Status> {
        let request = request.into_inner();
        if request.entries.len() > MAX_RESTORED {
            return Err(Status::invalid_argument(format!("a request has at most {MAX_RESTORED} entries")));
        }
        if self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Err(Status::unimplemented(format!("ACLs need format level {MAILBOX_DATA_LEVEL}")));
        }
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let owner = mailbox::record(&self.groups, &request.address).await?;
        let (directory, folders) = (self.groups.directory(), self.folders(&owner).await?);
        let is_same_cluster = directory.founding().unwrap_or(Founding(0)) == Founding(request.founding);
        let (mut entries, mut missing_folders, mut missing_grantees) =
            (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for entry in request.entries {
            let rights = entry
                .rights
                .parse()
                .map_err(|error: UnknownRight| Status::invalid_argument(error.to_string()))?;
            let is_same = |folder: &FolderInfo| folder.uid_validity.0 == entry.uid_validity;
            let folder = folders.iter().find(|folder| is_same(folder) && folder.name == entry.folder);
            let collection = entry
                .folder
                .strip_prefix('/')
                .and_then(|number| number.parse().ok())
                .map(quorumail_store::FolderId);
            let collection =
                collection.filter(|number| quorumail_store::mailbox_data::is_collection(*number));
            let Some(folder) = collection.or(folder.map(|folder| folder.id)) else {
                // A folder that was renamed has kept its ACL.
                if !(is_same_cluster && folders.iter().any(is_same)) {
                    missing_folders.insert(entry.folder);
                }
                continue;
            };
            let user = entry.grantee.parse().ok().and_then(|address| directory.login(&address));
            let is_meant =
                |id: MailboxId| !is_same_cluster || entry.grantee_id == 0 || entry.grantee_id == id.0;
            let user = user.filter(|user| directory.may_share(&owner, user)).map(|user| user.id);
            let audience =
                Audience::named(&directory, &owner, &entry.grantee).filter(|_| collection.is_some());
            match user.or(audience.map(|audience| audience.grantee())).filter(|id| is_meant(*id)) {
                Some(grantee) => entries.push(AclEntry { folder, grantee, rights }),
                // Deleted in this cluster, which ended its rights.
                None if is_same_cluster => {}
                None => drop(missing_grantees.insert(entry.grantee)),
            }
        }
        if !entries.is_empty() {
            let op = Op::ChangeAcl { mailbox: owner.id, change: AclChange::Restore(entries) };
            self.groups
                .propose(DIRECTORY, groups::random_command(), op, Bytes::new(), TIMEOUT)
                .await
                .map_err(failed)?;
        }
        Ok(Response::new(RestoreAclResponse {
            missing_folders: missing_folders.into_iter().collect(),
            missing_grantees: missing_grantees.into_iter().collect(),
        }))
    }
}
