//! Lists, fetches, stores and submits the mail of a desk's own mailbox.
//!
//! A message is identified by its size and a digest of its start, because its folder and UID change when a user moves
//! it or a restore renumbers the folder.

use std::{collections::HashSet, time::Duration};

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups, INBOX, WHOLE_READ_COPIES};
use quorumail_consensus::GroupId;
use quorumail_message::Address;
use quorumail_pipeline::{Origin, Pipeline, Rejection};
use quorumail_proto::admin::{
    AppendDeskMailRequest, DeskMessage, FetchDeskMailRequest, FetchDeskMailResponse, InboxPosition,
    ListDeskMailRequest, ListDeskMailResponse, SubmitDeskMailRequest, SubmitDeskMailResponse,
    list_desk_mail_response::Entry,
};
use quorumail_store::{
    Applied, CommandId, Flag, FolderChanges, FolderInfo, FoundMessage, MailboxId, ModSeq, Octets, Op, Query,
    QueueId, Refusal, Reply, Uid,
};
use tonic::Status;

use super::{parse_id, space, unexpected};
use crate::{TIMEOUT, failed, mailbox, unreadable};

/// Holds what the desk stores itself.
const FOLDER: &str = "Tickets";
/// Bytes at the start of a message that its digest covers. They include the id of its Received field.
const DIGESTED_BYTES: u32 = 16 << 10;
/// Messages in one list.
const MAX_LISTED: u32 = 200;
/// Messages whose sizes are compared in one step of a search.
const SEARCH_PAGE: u32 = 5000;
/// For a message to reach a majority.
const APPEND_TIMEOUT: Duration = Duration::from_secs(25);
const BEGINNING: (ModSeq, Uid) = (ModSeq(0), Uid(0));

fn digest(size: u32, content: &[u8]) -> Vec<u8> {
    let start = &content[..content.len().min(DIGESTED_BYTES as usize)];
    let mut hasher = blake3::Hasher::new_derive_key("quorumail desk v1 message");
    hasher.update(&size.to_be_bytes()).update(start).finalize().as_bytes()[..16].to_vec()
}

/// Reads one mailbox.
struct Reader<'a> {
    groups: &'a Groups,
    group: GroupId,
    mailbox: MailboxId,
}

impl<'a> Reader<'a> {
    async fn open(groups: &'a Groups, address: &str) -> Result<Self, Status> {
        let record = mailbox::record(groups, address).await?;
        Ok(Self { groups, group: Groups::group(record.partition), mailbox: record.id })
    }

    async fn query(&self, query: Query) -> Result<Reply, Status> {
        self.groups.query(self.group, &query, TIMEOUT).await.map_err(unreadable)
    }

    async fn folder(&self, name: &str) -> Result<Option<FolderInfo>, Status> {
        match self.query(Query::Folder { mailbox: self.mailbox, name: name.to_owned() }).await? {
            Reply::Folder(folder) => Ok(folder),
            _ => Err(unexpected()),
        }
    }

    async fn changes(
        &self,
        folder: &FolderInfo,
        after: (ModSeq, Uid),
        limit: u32,
    ) -> Result<Option<FolderChanges>, Status> {
        let (mailbox, since, uids_from) = (self.mailbox, folder.highest_mod_seq, folder.uid_next);
        match self
            .query(Query::Changes { mailbox, folder: folder.id, since, after, uids_from, limit })
            .await?
        {
            Reply::Changes(changes) => Ok(changes),
            _ => Err(unexpected()),
        }
    }

    /// Those of the messages that still exist.
    async fn messages(
        &self,
        folder: &FolderInfo,
        mut uids: &[Uid],
        octets: Octets,
    ) -> Result<Vec<FoundMessage>, Status> {
        let mut found = Vec::new();
        while !uids.is_empty() {
            let query = Query::Messages {
                mailbox: self.mailbox,
                folder: folder.id,
                uids: uids.to_vec(),
                octets,
                digests: Vec::new(),
                max_bytes: 1 << 20,
            };
            let Reply::Messages(page) = self.query(query).await? else { return Err(unexpected()) };
            uids = uids.get(page.len()..).filter(|_| !page.is_empty()).ok_or_else(unexpected)?;
            found.extend(page.into_iter().flatten());
        }
        Ok(found)
    }

    /// The first of these messages that is the wanted one.
    async fn matching(
        &self,
        folder: &FolderInfo,
        uids: &[Uid],
        wanted: &DeskMessage,
    ) -> Result<Option<Uid>, Status> {
        for uids in uids.chunks(MAX_LISTED as usize) {
            let starts = self.messages(folder, uids, Octets::Prefix(DIGESTED_BYTES)).await?;
            if let Some(found) = starts.iter().find(|it| digest(it.meta.size, &it.octets) == wanted.digest) {
                return Ok(Some(found.meta.uid));
            }
        }
        Ok(None)
    }

    /// Where the message is: as a rule where it was, or else anywhere in the mailbox.
    async fn locate(&self, wanted: &DeskMessage) -> Result<Option<(FolderInfo, Uid)>, Status> {
        if let Some(folder) = self.folder(&wanted.folder).await?
            && let Some(uid) = self.matching(&folder, &[Uid(wanted.uid)], wanted).await?
        {
            return Ok(Some((folder, uid)));
        }
        let Reply::Folders(folders) = self.query(Query::Folders(self.mailbox)).await? else {
            return Err(unexpected());
        };
        for folder in folders.into_iter().filter(|folder| folder.messages > 0) {
            let mut next = Some(BEGINNING);
            while let Some(after) = next {
                let Some(page) = self.changes(&folder, after, SEARCH_PAGE).await? else { break };
                let same_size = page.changed.iter().filter(|meta| meta.size == wanted.size);
                let uids: Vec<Uid> = same_size.map(|meta| meta.uid).collect();
                if let Some(uid) = self.matching(&folder, &uids, wanted).await? {
                    return Ok(Some((folder, uid)));
                }
                next = page.more;
            }
        }
        Ok(None)
    }
}

pub(super) async fn list(
    groups: &Groups,
    request: ListDeskMailRequest,
) -> Result<ListDeskMailResponse, Status> {
    let reader = Reader::open(groups, &request.desk).await?;
    let Some(inbox) = reader.folder(INBOX).await? else { return Ok(ListDeskMailResponse::default()) };
    let uid_validity = inbox.uid_validity.0;
    let after = request.after.filter(|after| after.uid_validity == uid_validity);
    let after = after.map_or(BEGINNING, |after| (ModSeq(after.mod_seq), Uid(after.uid)));
    let changes = reader.changes(&inbox, after, request.limit.min(MAX_LISTED)).await?;
    let changed = changes.map(|changes| changes.changed).unwrap_or_default();
    let uids: Vec<Uid> = changed.iter().map(|meta| meta.uid).collect();
    let starts = reader.messages(&inbox, &uids, Octets::Prefix(DIGESTED_BYTES)).await?;
    // The position is that of the list: a message may have changed again since.
    let mut listed: Vec<_> = changed.iter().map(|meta| (meta.mod_seq, meta.uid)).collect();
    listed.sort_unstable();
    let entries = listed.into_iter().filter_map(|(mod_seq, uid)| {
        let FoundMessage { meta, octets, .. } = starts.iter().find(|found| found.meta.uid == uid)?;
        let message = DeskMessage {
            folder: INBOX.to_owned(),
            uid: uid.0,
            size: meta.size,
            digest: digest(meta.size, octets),
            received_at: meta.internal_date.0,
        };
        let position = InboxPosition { uid_validity, mod_seq: mod_seq.0, uid: uid.0 };
        Some(Entry { position: Some(position), message: Some(message) })
    });
    Ok(ListDeskMailResponse { entries: entries.collect() })
}

pub(super) async fn fetch(
    groups: &Groups,
    request: FetchDeskMailRequest,
) -> Result<FetchDeskMailResponse, Status> {
    let wanted = request.message.ok_or_else(|| Status::invalid_argument("the message is missing"))?;
    let gone = || Status::not_found(format!("the message is no longer in the mailbox {}", request.desk));
    let reader = Reader::open(groups, &request.desk).await?;
    let (folder, uid) = reader.locate(&wanted).await?.ok_or_else(gone)?;
    let memory = groups.memory().load(wanted.size as usize, WHOLE_READ_COPIES).await;
    let _memory = memory.map_err(|_| Status::unavailable("this node has no memory left for the message"))?;
    let found = reader.messages(&folder, &[uid], Octets::Whole).await?.pop();
    let found = found.ok_or_else(|| Status::unavailable("the message was moved while it was read"))?;
    Ok(FetchDeskMailResponse { content: found.octets.into() })
}

pub(super) async fn append(
    pipeline: &Pipeline,
    request: AppendDeskMailRequest,
) -> Result<DeskMessage, Status> {
    let (groups, id) = (&pipeline.groups, CommandId(parse_id(&request.id)?));
    let record = mailbox::record(groups, &request.desk).await?;
    let (group, mailbox) = (Groups::group(record.partition), record.id);
    mailbox::require_room(groups, &pipeline.disk, group)?;
    if (Reader { groups, group, mailbox }).folder(FOLDER).await?.is_none() {
        let create = Op::CreateFolder { mailbox, folder: FOLDER.to_owned(), special_use: None };
        match groups.propose(group, groups::random_command(), create, Bytes::new(), TIMEOUT).await {
            Ok(_) | Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => {}
            Err(failure) => return Err(failed(failure)),
        }
    }
    let size = u32::try_from(request.content.len()).expect("requests are far below 4 GiB");
    let (digest, now) = (digest(size, &request.content), groups::now());
    let op = Op::Append {
        mailbox,
        folder: FOLDER.to_owned(),
        flags: [Flag("\\Seen".to_owned())].into_iter().collect(),
        internal_date: now,
        quota: record.quota,
    };
    match groups.propose(group, id, op, request.content.into(), APPEND_TIMEOUT).await.map_err(failed)? {
        Applied::Appended { uid, .. } => {
            Ok(DeskMessage { folder: FOLDER.to_owned(), uid: uid.0, size, digest, received_at: now.0 })
        }
        _ => Err(unexpected()),
    }
}

pub(super) async fn submit(
    pipeline: &Pipeline,
    request: SubmitDeskMailRequest,
) -> Result<SubmitDeskMailResponse, Status> {
    let refused = |refusal, permanent| Ok(SubmitDeskMailResponse { refusal, permanent });
    let (_, group) = space(&pipeline.groups, &request.desk)?;
    let id = QueueId(parse_id(&request.id)?);
    let account = mailbox::record(&pipeline.groups, &request.desk).await?.address.clone();
    if let Err(rejection) = pipeline.check_sender(Some(&account), Some(&account), Origin::Submission) {
        // An administrator can lift a suspension.
        return refused(rejection.to_string(), false);
    }
    let (mut recipients, mut known) = (Vec::new(), HashSet::new());
    for text in &request.recipients {
        match Address::parse_foreign(text) {
            Ok(address) if known.insert(address.key()) => recipients.push(address),
            Ok(_) => {}
            Err(error) => return refused(format!("553 5.1.3 {text:?}: {error}"), true),
        }
    }
    if recipients.is_empty() {
        return refused("554 5.5.1 the message has no recipient".to_owned(), true);
    }
    match pipeline.submit_once((group, id), account, recipients, request.content.into()).await {
        Ok(_) => Ok(SubmitDeskMailResponse::default()),
        Err(rejection @ Rejection { code, .. }) => refused(rejection.to_string(), code >= 500),
    }
}
