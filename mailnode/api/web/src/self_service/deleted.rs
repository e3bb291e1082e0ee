//! Deleted mail that the cluster still keeps, and bringing it back.

use std::{collections::VecDeque, time::Duration};

use askama::Template;
use bytes::Bytes;
use quorumail_access::groups::{self, Groups};
use quorumail_store::{Applied, DeletedMessage, MAX_UNDELETED, Op, Query, Reply};

use super::{
    forms::{Fields, folder_label},
    heading::{self, Heading},
};
use crate::portal::{Layout, PageError, PageResult, Submitted, Visit, done, format, render};

pub(super) const PATH: &str = "/account/deleted";
const PAGE_SIZE: usize = 50;
/// The most messages that the store returns for one query.
const SCAN_SIZE: u32 = 1000;
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Template)]
#[template(path = "self_service/deleted.html")]
struct Page {
    layout: Layout,
    total: String,
    rows: Vec<Row>,
    /// The number below which the next page starts.
    older: Option<u64>,
}

struct Row {
    id: String,
    heading: Heading,
    folder: String,
    deleted: String,
    size: String,
}

/// Up to `limit` messages with higher numbers than `after`, and how many are kept in all.
async fn read(
    visit: &Visit,
    after: u64,
    limit: u32,
    prefix: u32,
) -> Result<(Vec<DeletedMessage>, u64), PageError> {
    let account = &visit.user.account;
    let query = Query::Deleted { mailbox: account.id, after, limit, prefix };
    match visit.portal.groups.query(Groups::group(account.partition), &query, TIMEOUT).await? {
        Reply::Deleted(messages, kept) => Ok((messages, kept.messages)),
        _ => Err(PageError::unavailable()),
    }
}

/// The highest numbers between `after` and `before`: a page of them, ascending.
async fn last_numbers(visit: &Visit, mut after: u64, before: u64) -> Result<VecDeque<u64>, PageError> {
    let mut numbers = VecDeque::new();
    loop {
        let (messages, _) = read(visit, after, SCAN_SIZE, 0).await?;
        numbers.extend(messages.iter().map(|message| message.number).filter(|number| *number < before));
        numbers.drain(..numbers.len().saturating_sub(PAGE_SIZE));
        match messages.last() {
            Some(last) if last.number < before && messages.len() == SCAN_SIZE as usize => after = last.number,
            _ => return Ok(numbers),
        }
    }
}

pub(super) async fn show(visit: Visit, query: Fields) -> PageResult {
    let before = query.get("before").parse().unwrap_or(u64::MAX);
    let (oldest, total) = read(&visit, 0, 1, 0).await?;
    let first = oldest.first().map_or(0, |message| message.number);
    // The store lists oldest first. Only restored messages leave gaps in the numbers, so the page is close to `end`.
    let (end, mut span) = (before.min(first + total), PAGE_SIZE as u64 + 1);
    let numbers = loop {
        let after = end.saturating_sub(span);
        let numbers = last_numbers(&visit, after, before).await?;
        if numbers.len() == PAGE_SIZE || after < first.max(1) {
            break numbers;
        }
        span = span.saturating_mul(16);
    };
    let mut messages = Vec::new();
    // The store ends a page early at a message that it must fetch from the backup repository.
    while let Some(next) = numbers.get(messages.len()) {
        let left = numbers.len() - messages.len();
        let (page, _) = read(&visit, next - 1, left as u32, heading::PREFIX_BYTES).await?;
        if page.is_empty() {
            break;
        }
        messages.extend(page);
    }
    let rows = messages.iter().rev().map(|message| Row {
        id: format!("{}-{}", visit.user.account.id, message.number),
        heading: Heading::of(&message.start),
        folder: folder_label(&message.folder),
        deleted: format::time(message.deleted_at),
        size: format::bytes(message.size.into()),
    });
    Ok(render(&Page {
        layout: visit.layout("Deleted mail", PATH),
        total: format::count(total, "message"),
        rows: rows.collect(),
        older: numbers.front().copied().filter(|lowest| *lowest > first),
    }))
}

pub(super) async fn restore(Submitted(visit, form): Submitted<Fields>) -> PageResult {
    let account = &visit.user.account;
    let missing =
        || PageError::not_found("These messages are not among your deleted mail. They may be back already.");
    let own = format!("{}-", account.id);
    let name = if form.has("all") { "shown" } else { "message" };
    let numbers = form.all(name).take(MAX_UNDELETED).map(|id| id.strip_prefix(&own)?.parse().ok());
    let numbers: Vec<u64> = numbers.collect::<Option<_>>().ok_or_else(missing)?;
    if numbers.is_empty() {
        return Ok(done(PATH, "Nothing was selected. Select the messages that you want back."));
    }
    let op = Op::Undelete { mailbox: account.id, numbers, below: String::new(), quota: account.quota };
    let group = Groups::group(account.partition);
    match visit.portal.groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await? {
        Applied::Undeleted { messages: 0 } => Err(missing()),
        Applied::Undeleted { messages } => {
            let place = if messages == 1 { "the folder that it was" } else { "the folders that they were" };
            Ok(done(
                PATH,
                &format!("Restored {} to {place} deleted from.", format::count(messages, "message")),
            ))
        }
        _ => Err(PageError::unavailable()),
    }
}
