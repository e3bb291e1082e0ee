//! The folders that the user shares, and those that colleagues share with the user. These are IMAP's ACLs.

use askama::Template;
use quorumail_access::mailbox::{MailboxError, Rights, USERS_NAMESPACE};
use quorumail_store::StoreFlags;
use serde::Deserialize;

use super::forms::{Choice, choices, folder_label, own_folders};
use crate::portal::{
    Layout, PageError, PageResult, Submitted, Visit, done, format, render, render_with_status,
};

pub(super) const PATH: &str = "/account/sharing";
const TITLE: &str = "Sharing";
/// The roles of `Mailbox.spec.shares`: their rights (RFC 4314 2.1), and what those allow.
const ROLES: [(&str, &str); 4] = [
    ("lr", "Read"),
    ("lrswip", "Read, flag and add mail"),
    ("lrswipkxte", "Read, change and delete"),
    ("lrswipkxtea", "Read, change, delete and share"),
];
/// Folders that one form shares.
const MAX_FOLDERS: usize = 100;
/// Rows of each list.
const MAX_ROWS: usize = 1000;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Form {
    folder: String,
    colleague: String,
    rights: String,
    subfolders: bool,
}

#[derive(Template)]
#[template(path = "self_service/sharing.html")]
struct Page {
    layout: Layout,
    form: Form,
    folders: Vec<Choice>,
    roles: Vec<Choice>,
    granted: Vec<Row>,
    declared: Vec<Row>,
    received: Vec<Row>,
}

struct Row {
    /// The stored name.
    folder: String,
    label: String,
    colleague: String,
    access: String,
}

impl Row {
    fn new(folder: &str, colleague: String, rights: Rights) -> Self {
        let letters = rights.to_string();
        let access = match ROLES.iter().find(|(role, _)| *role == letters) {
            Some((_, label)) => (*label).to_owned(),
            None if rights.is_empty() => "No access to mail".to_owned(),
            None => format!("Custom rights ({letters})"),
        };
        let label = if folder.is_empty() { "All folders".to_owned() } else { folder_label(folder) };
        Self { folder: folder.to_owned(), label, colleague, access }
    }
}

async fn page(visit: &Visit, layout: Layout, form: Form) -> Result<Page, PageError> {
    let (groups, account, mailbox) = (&visit.portal.groups, &visit.user.account, visit.mailbox().await?);
    groups.directory_is_current().await?;
    let (own, all, directory) = (own_folders(&mailbox).await?, mailbox.folders().await?, groups.directory());
    let acl = directory.acl(account.id);
    let granted = own.iter().flat_map(|folder| {
        let entries = acl.iter().filter(|entry| entry.folder.0 == folder.id.0);
        entries.filter_map(|entry| {
            let colleague = directory.mailbox(entry.grantee)?;
            Some(Row::new(&folder.name, colleague.address.to_string(), entry.rights))
        })
    });
    let lapsed = directory.lapsed_shares(account);
    let declared = account.shares.iter().filter(|share| !lapsed.contains(&share.grantee)).map(|share| {
        let mut row = Row::new(&share.folder, share.grantee.to_string(), share.rights);
        row.access += if share.send_as { "; may send as you" } else { "" };
        row
    });
    let received = all.iter().filter_map(|folder| {
        let (owner, name) = folder.name.strip_prefix(USERS_NAMESPACE)?.split_once('/')?;
        Some(Row::new(name, owner.to_owned(), mailbox.rights_on(folder.id, &folder.name)))
    });
    Ok(Page {
        layout,
        folders: choices(own.iter().map(|folder| (&folder.name, folder_label(&folder.name))), &form.folder),
        roles: choices(ROLES, &form.rights),
        form,
        granted: granted.take(MAX_ROWS).collect(),
        declared: declared.take(MAX_ROWS).collect(),
        received: received.take(MAX_ROWS).collect(),
    })
}

pub(super) async fn show(visit: Visit) -> PageResult {
    Ok(render(&page(&visit, visit.layout(TITLE, PATH), Form::default()).await?))
}

pub(super) async fn grant(Submitted(visit, form): Submitted<Form>) -> PageResult {
    match share(&visit, &form).await {
        Ok(notice) => Ok(done(PATH, &notice)),
        Err(error) => {
            let layout = visit.layout(TITLE, PATH).with_error(error.text);
            Ok(render_with_status(error.status, &page(&visit, layout, form).await?))
        }
    }
}

async fn share(visit: &Visit, form: &Form) -> Result<String, PageError> {
    let role = ROLES.iter().find(|(role, _)| *role == form.rights).and_then(|(role, _)| role.parse().ok());
    let rights: Rights = role.ok_or_else(|| PageError::invalid("Choose what your colleague may do."))?;
    let (mailbox, colleague, below) =
        (visit.mailbox().await?, form.colleague.trim(), format!("{}/", form.folder));
    let mut folders = own_folders(&mailbox).await?;
    folders
        .retain(|folder| folder.name == form.folder || (form.subfolders && folder.name.starts_with(&below)));
    let Some(first) = folders.first() else { return Err(MailboxError::NonExistent.into()) };
    if folders.len() > MAX_FOLDERS {
        return Err(PageError::invalid(format!("Share at most {MAX_FOLDERS} folders at a time.")));
    }
    if mailbox.fixed_rights(&first.name, colleague).await? == Rights::ALL {
        return Err(PageError::invalid(format!("{colleague} already has all rights on this folder.")));
    }
    for folder in &folders {
        mailbox.set_acl(&folder.name, colleague, StoreFlags::Replace, rights).await?;
    }
    Ok(match folders.len() {
        1 => format!("Shared {} with {colleague}.", folder_label(&first.name)),
        number => format!("Shared {} with {colleague}.", format::count(number as u64, "folder")),
    })
}

pub(super) async fn revoke(Submitted(visit, form): Submitted<Form>) -> PageResult {
    let mailbox = visit.mailbox().await?;
    if !own_folders(&mailbox).await?.iter().any(|folder| folder.name == form.folder) {
        return Err(MailboxError::NonExistent.into());
    }
    mailbox.set_acl(&form.folder, &form.colleague, StoreFlags::Remove, Rights::ALL).await?;
    Ok(done(PATH, &format!("You no longer share {} with {}.", folder_label(&form.folder), form.colleague)))
}
